//! Tests the human-readable timeline of a violation.

use super::{HistoryBuilder, holds, on, read, write};
use crate::oracle::checker::Verdict;
use crate::oracle::spec::{AppendList, Keyed, ListAction, ListAnswer, ObjectKey, Register, RegisterAnswer, Value};

const WRITTEN: RegisterAnswer = RegisterAnswer::Written;

#[test]
fn a_timeline_omits_unrelated_operations() {
    let mut builder = HistoryBuilder::of(Register);
    let elsewhere = |input: Keyed<_>| Keyed { key: ObjectKey::new("b"), ..input };
    builder.perform(1, elsewhere(write(9)), WRITTEN);
    builder.perform(1, read(), RegisterAnswer::Holds(None));
    builder.perform(1, write(1), WRITTEN);
    let lost = builder.start(12, write(2));
    builder.time_out(lost);
    let slow = builder.start(1, read());
    builder.perform(3, read(), holds(2));
    builder.complete(slow, holds(1));
    builder.perform(3, read(), holds(1));
    builder.perform(3, write(3), WRITTEN);
    let drawn = [
        "a: no order explains 4 operations",
        "  client  1  |-|             write 1 (5 to 6 us)",
        "  client 12      |--------?  write 2 (7 us, no answer)",
        "  client  3        |-|       read: 2 (10 to 11 us)",
        "  client  3            |-|   read: 1 (13 to 14 us) <- no order explains this answer",
    ];
    let text = builder.verdict().to_string();
    assert_eq!(text.lines().collect::<Vec<_>>(), drawn, "{text}");
}

#[test]
fn a_timeline_has_a_bounded_size() {
    let mut builder = HistoryBuilder::of(AppendList);
    for value in 0..100 {
        builder.perform(1, on(ListAction::Append(Value(value))), ListAnswer::Appended);
    }
    let values = (0..100).rev().map(Value).collect();
    builder.perform(2, on(ListAction::Read), ListAnswer::Holds(values));
    let Verdict::Violation { operations, timeline, .. } = builder.verdict() else { panic!("the list is backwards") };
    assert_eq!(operations, 101);
    assert_eq!(timeline.lines().count(), 31, "{timeline}");
    assert!(timeline.starts_with("  71 earlier operations are not shown\n"), "{timeline}");
    assert!(timeline.lines().all(|line| line.len() < 320), "{timeline}");
}
