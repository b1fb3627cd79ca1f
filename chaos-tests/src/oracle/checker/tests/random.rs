//! Compares the checker with the naive checker on thousands of small random histories.

use super::generator::{Coin, Object, PlainList, SeededRng, Workload, mutate, record, run};
use super::naive;
use crate::oracle::checker::call::Call;
use crate::oracle::checker::shrink::shrink;
use crate::oracle::checker::{Steps, Verdict, check, parts};
use crate::oracle::spec::{AppendList, Claim, Counter, Register, Spec};
use crate::oracle::{Operation, Outcome};

type OperationOf<S> = Operation<<S as Spec>::Input, <S as Spec>::Output>;

const SEEDS: u64 = 1_500;

/// Returns a workload small enough for the naive checker.
fn small_workload(rng: &mut SeededRng) -> Workload {
    Workload {
        clients: 2 + rng.index(3),
        operations: 2 + rng.index(5),
        in_flight_max: 4,
        keys: 1 + rng.index(2),
        lost_percent: rng.below(40),
    }
}

/// Compares the real checker with the brute-force checker on original and mutated histories. The mutated histories must
/// include many linearizable ones and many violations.
fn assert_matches_naive_checker<W, S>(world: &W, spec: &S)
where
    W: Object,
    S: Spec<Key = W::Key, Input = W::Input, Output = W::Output>,
{
    let (mut right, mut wrong) = (0_u64, 0_u64);
    for seed in 0..SEEDS {
        let mut rng = SeededRng::from_seed(seed);
        let mut reports = run(world, small_workload(&mut rng), &mut rng);
        let verdict = check(spec, &record::<W>(&reports), Steps::PER_KEY);
        assert!(verdict.is_linearizable(), "seed {seed}: {verdict}");
        for spoilt in 1..=3 {
            mutate(world, &mut reports, &mut rng);
            let history = record::<W>(&reports);
            let verdict = check(spec, &history, Steps::PER_KEY);
            let is_right = naive::is_linearizable(world, history.operations());
            let is_agreed = match &verdict {
                Verdict::Linearizable { .. } => is_right,
                Verdict::Violation { key, .. } => {
                    let least = shrunk(spec, key, history.operations());
                    assert!(!naive::is_linearizable(world, &least), "seed {seed}: shrunk until right, {verdict}");
                    !is_right
                }
                Verdict::Unknown { .. } => false,
            };
            assert!(is_agreed, "seed {seed}, spoilt {spoilt} times: naive says {is_right}, but {verdict}");
            if is_right { right += 1 } else { wrong += 1 }
        }
    }
    println!("seeds 0 to {}: {right} right, {wrong} wrong", SEEDS - 1);
    assert!(right > SEEDS / 2 && wrong > SEEDS / 4, "{right} right, {wrong} wrong");
}

/// Shrinks a non-linearizable history, and returns the remaining operations. Responses that came after the end of the
/// shrunk history are omitted.
fn shrunk<S>(spec: &S, key: &S::Key, operations: &[OperationOf<S>]) -> Vec<OperationOf<S>>
where
    S: Spec<Input: Clone, Output: Clone>,
{
    let calls = parts(spec, operations).remove(key).unwrap();
    let least = shrink(spec, key, calls, Steps::PER_KEY.0);
    let as_left = |call: &Call<'_, S::Input, S::Output>| Operation {
        outcome: if call.answer.is_some() { call.operation.outcome.clone() } else { Outcome::Indeterminate },
        ..call.operation.clone()
    };
    least.iter().map(as_left).collect()
}

#[test]
fn register_results_match_the_naive_checker() {
    assert_matches_naive_checker(&Register, &Register);
}

#[test]
fn counter_results_match_the_naive_checker() {
    assert_matches_naive_checker(&Counter, &Counter);
}

#[test]
fn list_results_match_the_naive_checker() {
    assert_matches_naive_checker(&PlainList, &AppendList);
}

#[test]
fn claim_results_match_the_naive_checker() {
    assert_matches_naive_checker(&Claim, &Claim);
}

#[test]
fn results_for_lost_operations_with_several_outcomes_match_the_naive_checker() {
    assert_matches_naive_checker(&Coin, &Coin);
}
