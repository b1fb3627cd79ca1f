//! A cluster stays available as long as one up-to-date member can reach a quorum.

use strongroom_chaos_tests::world::{MS, Plan, World};
use strongroom_coordinator::member::MemberConfig;

/// The seeds to run for each combination of partition topology and initial leader: one seed by default, or the first
/// six of `STRONGROOM_SEEDS`.
fn seeds() -> impl Iterator<Item = u64> {
    crate::simulation::seeds().take(if std::env::var_os("STRONGROOM_SEEDS").is_some() { 6 } else { 1 })
}

/// Asserts that writes succeed under a partition, given as pairs of hosts that can't reach each other.
fn assert_available(hosts: usize, cut: &[(usize, usize)]) {
    for leader in 0..hosts {
        for seed in seeds() {
            let plan = Plan { hosts, ..Plan::calm(seed, 40_000 * MS) };
            let run = World::new(plan).run_cut(leader, cut);
            assert!(run.is_ok(), "seed {seed}, leader {leader}: {run:?}");
        }
    }
}

#[test]
fn slow_three_members_with_one_cut_link_stay_available() {
    assert_available(3, &[(0, 2)]);
    assert_available(3, &[(1, 2)]);
}

#[test]
fn slow_two_halves_bridged_by_one_member_stay_available() {
    assert_available(5, &[(0, 3), (0, 4), (1, 3), (1, 4)]);
}

#[test]
fn slow_a_chain_topology_stays_available() {
    assert_available(5, &[(0, 2), (0, 3), (0, 4), (1, 3), (1, 4), (2, 4)]);
}

#[test]
fn slow_a_star_topology_stays_available() {
    let spokes = [0, 1, 3, 4];
    let apart: Vec<(usize, usize)> =
        spokes.iter().flat_map(|one| spokes.iter().map(|other| (*one, *other))).filter(|(a, b)| a < b).collect();
    assert_available(5, &apart);
}

#[test]
fn slow_a_majority_partition_stays_available() {
    assert_available(5, &[(0, 1), (0, 2), (0, 3), (4, 1), (4, 2), (4, 3)]);
}

#[test]
fn a_cluster_without_a_quorum_is_unavailable() {
    let plan = Plan::calm(1, 40_000 * MS);
    let broken = World::new(plan).run_cut(0, &[(0, 1), (0, 2), (1, 2)]).unwrap_err();
    assert_eq!(broken.invariant, "progress");
}

#[test]
fn slow_losing_one_of_two_regions_blocks_writes_until_the_rule_is_disabled() {
    for leader in 0..5 {
        for seed in seeds() {
            let plan = Plan { hosts: 5, regions: vec![0, 0, 0, 1, 1], ..Plan::calm(seed, 60_000 * MS) };
            let run = World::new(plan).run_waived(leader, &[3, 4]);
            assert!(run.is_ok(), "seed {seed}, leader {leader}: {run:?}");
        }
    }
}

#[test]
fn slow_a_three_region_cluster_stays_available_without_one_region() {
    for leader in 0..3 {
        for seed in seeds() {
            let plan = Plan { regions: vec![0, 1, 2], ..Plan::calm(seed, 40_000 * MS) };
            let run = World::new(plan).run_cut(leader, &[(0, 2), (1, 2)]);
            assert!(run.is_ok(), "seed {seed}, leader {leader}: {run:?}");
        }
    }
}

#[test]
fn slow_a_leader_with_a_full_backlog_accepts_only_a_valid_rule_change() {
    for leader in 0..5 {
        for seed in seeds() {
            let calm = Plan::calm(seed, 80_000 * MS);
            let member = MemberConfig { uncommitted_bytes_max: 800, ..calm.member };
            let plan = Plan { hosts: 5, regions: vec![0, 0, 0, 1, 1], member, ..calm };
            let run = World::new(plan).run_waived_when_full(leader, &[3, 4]);
            assert!(run.is_ok(), "seed {seed}, leader {leader}: {run:?}");
        }
    }
}

#[test]
fn slow_a_restarted_region_does_not_expose_entries_stored_only_there() {
    for leader in 0..2 {
        for seed in seeds() {
            let calm = Plan::calm(seed, 60_000 * MS);
            // Never flush the state store. A restarted leader then does not know the current commit rule until it has
            // committed a Raft log entry.
            let (ticks, much) = (u32::MAX, u64::MAX);
            let member =
                MemberConfig { flush_ticks_max: ticks, flush_rows_max: 10_000, flush_entries_max: much, ..calm.member };
            let plan = Plan { regions: vec![0, 0, 1], member, ..calm };
            let run = World::new(plan).run_restarted(leader, &[2]);
            assert!(run.is_ok(), "seed {seed}, leader {leader}: {run:?}");
        }
    }
}
