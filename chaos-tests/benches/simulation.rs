//! Measures the speed of the simulation: `cargo bench -p strongroom-chaos-tests --bench simulation`.
//!
//! Prints one line for each kind of run. `-- --json FILE` writes the duration of each fault-free run.

#![expect(clippy::print_stdout, reason = "the figures are what this program is for")]
#![expect(clippy::expect_used, reason = "a bench that can't go on ends")]
#![expect(clippy::disallowed_methods, reason = "it measures the machine's own time")]

use std::time::Instant;

use strongroom_chaos_tests::world::{MS, Plan, World};

/// Virtual duration of a fault-free run.
const FAULT_FREE_DURATION: u64 = 300_000 * MS;
/// Number of repetitions of the same fault-free run, from which the median is taken.
const FAULT_FREE_RUNS: usize = 5;
/// Number of seeds for the runs with faults.
const SEEDS: u64 = 100;

fn main() {
    let calm = || measure("calm, 300 s, 3 members, 3 clients", [Plan::modest(1, FAULT_FREE_DURATION)].into_iter());
    let calm_ms: Vec<u128> = (0..FAULT_FREE_RUNS).map(|_| calm()).collect();
    measure("rough, 100 seeds of 20 s and their healing", (0..SEEDS).map(Plan::from_seed));
    let arguments: Vec<String> = std::env::args().collect();
    if let Some(file) = arguments.iter().position(|it| it == "--json").and_then(|at| arguments.get(at + 1)) {
        let text = format!("{{\"virtual_ms\":{},\"calm_ms\":{calm_ms:?}}}\n", FAULT_FREE_DURATION / MS);
        std::fs::write(file, text).expect("the file can be written");
    }
}

/// Runs the plans and returns the elapsed milliseconds. Panics if a run violates an invariant.
fn measure(name: &str, plans: impl Iterator<Item = Plan>) -> u128 {
    let begun = Instant::now();
    let (mut virtual_ms, mut events) = (0, 0);
    for plan in plans {
        let report = World::new(plan).run().expect("no invariant breaks");
        virtual_ms += report.elapsed / MS;
        events += report.events;
    }
    let took = begun.elapsed();
    let pace = u128::from(virtual_ms) / took.as_millis().max(1);
    println!("{name}: {virtual_ms} virtual ms in {} ms ({pace} times as fast), {events} events", took.as_millis());
    took.as_millis()
}
