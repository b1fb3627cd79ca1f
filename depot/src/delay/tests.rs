//! Tests of the rules by which deletions wait.

use super::*;

const DELAY_MS: u64 = 7 * DAY_MS;

fn files(names: &[&str]) -> BTreeMap<String, u64> {
    names.iter().map(|name| ((*name).to_owned(), 10)).collect()
}

fn due(ledger: &mut Ledger, names: &[&str], now_ms: u64) -> Vec<String> {
    ledger.admit(Scope::Garbage, &files(names), now_ms, DELAY_MS).due.into_iter().collect()
}

#[test]
fn each_file_waits_from_its_own_order() {
    let mut ledger = Ledger::default();
    assert!(due(&mut ledger, &["a"], 0).is_empty());
    assert!(due(&mut ledger, &["a", "b"], DELAY_MS - 1).is_empty());
    let admission = ledger.admit(Scope::Garbage, &files(&["a", "b"]), DELAY_MS, DELAY_MS);
    assert_eq!((admission.due, admission.wait_ms), (["a".to_owned()].into(), Some(DELAY_MS - 1)));
}

#[test]
fn an_order_that_ended_or_was_withdrawn_waits_again_in_full() {
    let mut ledger = Ledger::default();
    due(&mut ledger, &["a", "b"], 0);
    due(&mut ledger, &["b"], DAY_MS);
    assert_eq!(due(&mut ledger, &["a", "b"], DELAY_MS), ["b"]);
    ledger.restart(2 * DELAY_MS);
    assert!(due(&mut ledger, &["a", "b"], 3 * DELAY_MS - 1).is_empty());
}

#[test]
fn a_lost_clock_neither_shortens_the_wait_nor_makes_it_endless() {
    let mut ledger = Ledger::default();
    due(&mut ledger, &["a"], 100 * DAY_MS);
    ledger.limit_to(0);
    assert!(due(&mut ledger, &["a"], DELAY_MS - 1).is_empty());
    assert_eq!(due(&mut ledger, &["a"], DELAY_MS), ["a"]);
}

#[test]
fn an_alarm_lasts_a_day_and_the_saved_ledger_keeps_it() {
    let mut ledger = Ledger::default();
    due(&mut ledger, &["a"], 0);
    assert!(ledger.raise_alarm(Scope::Garbage, 0) && !ledger.raise_alarm(Scope::Garbage, 0));
    let saved: Ledger = serde_json::from_str(&serde_json::to_string(&ledger).unwrap()).unwrap();
    let alarms = |now_ms| saved.summaries(now_ms, DELAY_MS).map(|it| it.is_alarming).collect::<Vec<_>>();
    assert_eq!((alarms(DAY_MS - 1), alarms(DAY_MS), alarms(DELAY_MS)), (vec![true], vec![false], vec![]));
}
