//! Non-linearizable histories, each showing how a known kind of bug appears to clients.

use super::{HistoryBuilder, add, append, claim, holds, list, on, read, set, write};
use crate::oracle::checker::{Steps, Verdict, check};
use crate::oracle::spec::{
    AppendList, Claim, ClaimAction, ClaimAnswer, Claimant, Counter, CounterAction, CounterAnswer, Keyed, ListAction,
    ListAnswer, ObjectKey, Register, RegisterAnswer,
};

const WRITTEN: RegisterAnswer = RegisterAnswer::Written;

#[test]
fn a_stale_read_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(1, write(2), WRITTEN);
    builder.perform(2, read(), holds(1));
    builder.assert_violation(3);
}

#[test]
fn a_read_that_misses_a_finished_write_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(2, read(), RegisterAnswer::Holds(None));
    builder.assert_violation(2);
}

#[test]
fn a_lost_update_is_found() {
    let mut builder = HistoryBuilder::of(AppendList);
    let (first, second) = (builder.start(1, append(1)), builder.start(2, append(2)));
    builder.complete(first, ListAnswer::Appended);
    builder.complete(second, ListAnswer::Appended);
    builder.perform(3, on(ListAction::Read), list(&[2]));
    builder.assert_violation(3);
}

#[test]
fn a_duplicate_apply_is_found() {
    let mut builder = HistoryBuilder::of(AppendList);
    builder.perform(1, append(1), ListAnswer::Appended);
    builder.perform(2, on(ListAction::Read), list(&[1, 1]));
    builder.assert_violation(2);
}

#[test]
fn an_addition_that_counts_twice_is_found() {
    let mut builder = HistoryBuilder::of(Counter);
    let retried = builder.start(1, add(5));
    builder.time_out(retried);
    builder.perform(2, on(CounterAction::Read), CounterAnswer::Sum(10));
    builder.assert_violation(2);
}

#[test]
fn an_addition_that_does_not_count_is_found() {
    let mut builder = HistoryBuilder::of(Counter);
    builder.perform(1, add(5), CounterAnswer::Added);
    builder.perform(2, on(CounterAction::Read), CounterAnswer::Sum(0));
    builder.assert_violation(2);
}

#[test]
fn a_value_that_was_never_written_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(2, read(), holds(7));
    builder.assert_violation(2);
}

#[test]
fn reads_that_go_back_in_time_are_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    let slow = builder.start(1, write(2));
    builder.perform(2, read(), holds(2));
    builder.perform(3, read(), holds(1));
    builder.complete(slow, WRITTEN);
    builder.assert_violation(4);
}

#[test]
fn a_compare_and_set_that_succeeds_twice_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    let (first, second) = (builder.start(1, set(1, 2)), builder.start(2, set(1, 3)));
    builder.complete(first, RegisterAnswer::Set);
    builder.complete(second, RegisterAnswer::Set);
    builder.assert_violation(3);
}

#[test]
fn a_spurious_compare_and_set_failure_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(1, set(1, 2), RegisterAnswer::Differs);
    builder.assert_violation(2);
}

#[test]
fn two_claims_that_win_are_found() {
    let mut builder = HistoryBuilder::of(Claim);
    let (first, second) = (builder.start(1, claim(1)), builder.start(2, claim(2)));
    builder.complete(second, ClaimAnswer::Won);
    builder.complete(first, ClaimAnswer::Won);
    builder.assert_violation(2);
}

#[test]
fn a_change_of_owner_is_found() {
    let mut builder = HistoryBuilder::of(Claim);
    let _unanswered = builder.start(1, claim(1));
    let _unanswered = builder.start(2, claim(2));
    builder.perform(3, on(ClaimAction::ReadOwner), ClaimAnswer::Owner(Some(Claimant(1))));
    builder.perform(3, on(ClaimAction::ReadOwner), ClaimAnswer::Owner(Some(Claimant(2))));
    builder.assert_violation(4);
}

#[test]
fn a_failed_claim_on_an_unowned_name_is_found() {
    let mut builder = HistoryBuilder::of(Claim);
    builder.perform(1, claim(1), ClaimAnswer::Taken(Claimant(2)));
    builder.assert_violation(1);
}

#[test]
fn a_write_that_is_seen_before_its_invocation_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(2, read(), holds(1));
    builder.perform(1, write(1), WRITTEN);
    // The counterexample shrinks to just the read: the write was invoked after the read returned, so it can't explain
    // the value.
    builder.assert_violation(1);
}

#[test]
fn a_lost_write_that_is_seen_before_its_invocation_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(2, read(), holds(1));
    let late = builder.start(1, write(1));
    builder.time_out(late);
    builder.assert_violation(1);
}

#[test]
fn a_lost_write_that_appears_and_disappears_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    let lost = builder.start(1, write(2));
    builder.time_out(lost);
    builder.perform(2, read(), holds(2));
    builder.perform(2, read(), holds(1));
    builder.assert_violation(4);
}

#[test]
fn a_lost_write_that_takes_effect_twice_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    let lost = builder.start(1, write(1));
    builder.time_out(lost);
    builder.perform(2, read(), holds(1));
    builder.perform(2, write(2), WRITTEN);
    builder.perform(2, read(), holds(1));
    builder.assert_violation(4);
}

#[test]
fn two_readers_who_see_appends_in_different_orders_are_found() {
    let mut builder = HistoryBuilder::of(AppendList);
    let _unanswered = builder.start(1, append(1));
    let _unanswered = builder.start(2, append(2));
    let (one, other) = (builder.start(3, on(ListAction::Read)), builder.start(4, on(ListAction::Read)));
    builder.complete(one, list(&[1, 2]));
    builder.complete(other, list(&[2, 1]));
    builder.assert_violation(4);
}

#[test]
fn a_response_of_the_wrong_type_is_found() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, read(), WRITTEN);
    builder.assert_violation(1);
}

#[test]
fn exhausting_the_step_budget_gives_an_unknown_result() {
    let mut builder = HistoryBuilder::of(Register);
    builder.perform(1, write(1), WRITTEN);
    builder.perform(1, write(2), WRITTEN);
    let verdict = check(&Register, &builder.recorder.finish(), Steps(1));
    assert!(matches!(verdict, Verdict::Unknown { steps: Steps(1), .. }), "{verdict}");
    assert!(!verdict.is_linearizable());
}

#[test]
fn a_violation_takes_precedence_over_an_exhausted_budget() {
    let mut builder = HistoryBuilder::of(Register);
    for value in 0..100 {
        builder.perform(1, write(value), WRITTEN);
    }
    let later = Keyed { key: ObjectKey::new("b"), ..read() };
    builder.perform(1, later, holds(1));
    let verdict = check(&Register, &builder.recorder.finish(), Steps(10));
    assert!(matches!(&verdict, Verdict::Violation { key, .. } if key.to_string() == "b"), "{verdict}");
}

#[test]
fn a_search_with_many_lost_operations_stops_at_the_budget() {
    let mut builder = HistoryBuilder::of(Counter);
    for power in 0..60 {
        let lost = builder.start(1, add(1 << power));
        builder.time_out(lost);
    }
    // Any subset of the 60 unanswered additions may have taken effect. No subset adds up to this value, and there are
    // too many subsets to try.
    builder.perform(2, on(CounterAction::Read), CounterAnswer::Sum(u64::MAX));
    let verdict = check(&Counter, &builder.recorder.finish(), Steps(10_000));
    assert!(matches!(&verdict, Verdict::Unknown { steps, .. } if steps.0 < 20_000), "{verdict}");
}
