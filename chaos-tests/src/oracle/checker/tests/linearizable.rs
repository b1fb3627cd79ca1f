//! Linearizable histories that may look like violations.

use super::{HistoryBuilder, add, append, claim, holds, list, on, read, set, write};
use crate::oracle::spec::{
    AppendList, Claim, ClaimAction, ClaimAnswer, Claimant, Counter, CounterAction, CounterAnswer, Keyed, ListAction,
    ListAnswer, ObjectKey, Register, RegisterAnswer,
};

const WRITTEN: RegisterAnswer = RegisterAnswer::Written;

#[test]
fn an_empty_history_is_linearizable() {
    HistoryBuilder::of(Register).assert_linearizable();
}

#[test]
fn a_lost_write_may_take_effect_late() {
    let mut builder = HistoryBuilder::of(Register);
    let lost = builder.start(1, write(1));
    builder.time_out(lost);
    builder.perform(1, write(2), WRITTEN);
    builder.perform(2, read(), holds(2));
    builder.perform(2, read(), holds(1));
    builder.assert_linearizable();
}

#[test]
fn a_lost_write_may_never_take_effect() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    let lost = builder.start(1, write(2));
    builder.time_out(lost);
    builder.perform(2, read(), holds(1));
    builder.assert_linearizable();
}

#[test]
fn equal_lost_writes_may_take_effect_one_after_another() {
    let mut builder = HistoryBuilder::of(Register);
    for client in 1..=2 {
        let lost = builder.start(client, write(1));
        builder.time_out(lost);
    }
    builder.perform(3, read(), holds(1));
    builder.perform(3, write(2), WRITTEN);
    builder.perform(3, read(), holds(1));
    builder.assert_linearizable();
}

#[test]
fn overlapping_reads_may_see_old_and_new() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    let slow = builder.start(1, write(2));
    let (one, other) = (builder.start(2, read()), builder.start(3, read()));
    builder.complete(one, holds(2));
    builder.complete(other, holds(1));
    builder.complete(slow, WRITTEN);
    builder.assert_linearizable();
}

#[test]
fn a_write_may_be_seen_before_its_answer() {
    let mut builder = HistoryBuilder::of(Register);
    let slow = builder.start(1, write(1));
    builder.perform(2, read(), holds(1));
    builder.complete(slow, WRITTEN);
    builder.assert_linearizable();
}

#[test]
fn overlapping_writes_may_take_effect_in_reverse_response_order() {
    let mut builder = HistoryBuilder::of(Register);
    let (first, second) = (builder.start(1, write(1)), builder.start(2, write(2)));
    builder.complete(first, WRITTEN);
    builder.complete(second, WRITTEN);
    builder.perform(3, read(), holds(1));
    builder.assert_linearizable();
}

#[test]
fn a_compare_and_set_may_succeed_on_a_lost_write() {
    let mut builder = HistoryBuilder::of(Register);
    let lost = builder.start(1, write(1));
    builder.time_out(lost);
    builder.perform(2, set(1, 2), RegisterAnswer::Set);
    builder.perform(2, set(1, 3), RegisterAnswer::Differs);
    builder.assert_linearizable();
}

#[test]
fn a_lost_compare_and_set_may_have_succeeded_or_failed() {
    for seen in [1, 2] {
        let mut builder = HistoryBuilder::of(Register);
        builder.perform(1, write(1), WRITTEN);
        let lost = builder.start(1, set(1, 2));
        builder.time_out(lost);
        builder.perform(2, read(), holds(seen));
        builder.assert_linearizable();
    }
}

#[test]
fn a_lost_addition_may_count_between_two_reads() {
    let mut builder = HistoryBuilder::of(Counter);
    let lost = builder.start(1, add(5));
    builder.time_out(lost);
    builder.perform(2, on(CounterAction::Read), CounterAnswer::Sum(0));
    builder.perform(2, on(CounterAction::Read), CounterAnswer::Sum(5));
    builder.assert_linearizable();
}

#[test]
fn appends_in_flight_may_take_either_order() {
    for order in [[1, 2], [2, 1]] {
        let mut builder = HistoryBuilder::of(AppendList);
        let (first, second) = (builder.start(1, append(1)), builder.start(2, append(2)));
        builder.complete(first, ListAnswer::Appended);
        builder.complete(second, ListAnswer::Appended);
        builder.perform(3, on(ListAction::Read), list(&order));
        builder.assert_linearizable();
    }
}

#[test]
fn a_lost_claim_may_have_won() {
    let mut builder = HistoryBuilder::of(Claim);
    let lost = builder.start(1, claim(1));
    builder.time_out(lost);
    builder.perform(2, on(ClaimAction::ReadOwner), ClaimAnswer::Owner(None));
    builder.perform(2, claim(2), ClaimAnswer::Taken(Claimant(1)));
    builder.assert_linearizable();
}

#[test]
fn keys_are_independent() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(1, Keyed { key: ObjectKey::new("b"), ..read() }, RegisterAnswer::Holds(None));
    builder.assert_linearizable();
}
