//! Runs members as local processes under load while they are killed, paused, partitioned, added, removed or given wrong
//! clocks. Every history of client operations must be linearizable.
//!
//! A failure prints its seed; set `STRONGROOM_PROCESS_SEED` to run the same plan again.
#![expect(clippy::unwrap_used, clippy::panic, reason = "the helpers of tests are tests too")]
#![expect(clippy::print_stdout, reason = "a run says what its clients saw")]

use std::collections::BTreeMap;

use strongroom_chaos_tests::processes::clients::OperationCounters;
use strongroom_chaos_tests::processes::clocks;
use strongroom_chaos_tests::processes::cluster::Cluster;
use strongroom_chaos_tests::processes::plan::{FaultCategory, InjectionCounts, PlanError, carry_out};

mod uploads;

/// Minimum number of acknowledged writes per run, because a cluster that makes no progress proves nothing.
const WRITTEN_MIN: u64 = 100;

/// Bootstraps a cluster and runs a scenario on it.
fn run_on_cluster<T>(
    default_seed: u64,
    play: impl AsyncFnOnce(&mut Cluster, u64) -> Result<T, PlanError>,
    counters_of: impl FnOnce(&T) -> OperationCounters,
) -> T {
    let seed = std::env::var("STRONGROOM_PROCESS_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(default_seed);
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let played = runtime.block_on(async {
        let mut cluster = Cluster::found(folder.path().to_owned()).await?;
        play(&mut cluster, seed).await
    });
    match played {
        Ok(played) => {
            let counters = counters_of(&played);
            println!("seed {seed}: {counters:?}");
            assert!(counters.written >= WRITTEN_MIN && counters.read > 0, "seed {seed}: {counters:?}");
            played
        }
        Err(error) => {
            let folder = folder.keep();
            panic!("seed {seed}, members in {}: {error} ({error:?})", folder.display());
        }
    }
}

/// Runs the plan for a category of faults. Each fault in `kinds` must be injected, and each in `at_the_leader` must hit
/// the leader.
fn play(theme: FaultCategory, default_seed: u64, kinds: &[&str], at_the_leader: &[&str]) {
    let played = run_on_cluster(
        default_seed,
        async |cluster, seed| carry_out(cluster, theme, seed).await,
        |played| played.tally,
    );
    println!("struck: {:?}", played.struck);
    let struck: BTreeMap<&str, InjectionCounts> = played.struck;
    let hits = |kind: &&str| struck.get(kind).copied().unwrap_or_default();
    let spared: Vec<_> = kinds.iter().filter(|kind| hits(kind).all == 0).collect();
    let leader_spared: Vec<_> = at_the_leader.iter().filter(|kind| hits(kind).leader == 0).collect();
    assert!(spared.is_empty() && leader_spared.is_empty(), "{spared:?} struck nobody, {leader_spared:?} no leader");
}

#[test]
fn kills_and_a_partition_lose_no_acknowledged_write() {
    play(FaultCategory::KillsAndPartition, 6, &["kill", "isolate"], &["kill", "isolate"]);
}

#[test]
fn slow_members_that_are_killed_and_stopped_lose_nothing_that_was_acknowledged() {
    play(FaultCategory::Processes, 1, &["kill", "pause"], &["kill", "pause"]);
}

#[test]
fn slow_histories_stay_linearizable_under_one_way_and_full_partitions() {
    let kinds = ["isolate", "bridge", "unreachable"];
    play(FaultCategory::Links, 2, &kinds, &kinds);
}

#[test]
fn slow_a_cluster_grows_to_five_and_loses_its_leader_and_a_disk_under_load() {
    play(FaultCategory::Members, 3, &["add", "remove", "replace"], &["remove"]);
}

#[test]
fn slow_a_cluster_survives_all_faults_and_a_leader_paused_for_a_minute() {
    let at_the_leader = ["standstill", "kill", "pause", "isolate", "mute", "deaf", "bridge", "unreachable", "remove"];
    play(FaultCategory::All, 4, &["add", "replace"], &at_the_leader);
}

#[test]
fn slow_a_cluster_tolerates_clocks_that_are_off_by_years() {
    run_on_cluster(5, async |cluster, seed| clocks::play(cluster, seed).await, |counters| *counters);
}
