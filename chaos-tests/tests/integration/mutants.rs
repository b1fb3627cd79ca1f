//! Mutation tests: check that the simulation detects bugs, because otherwise a passing simulation proves nothing.
//!
//! A *mutant* is a deliberate bug that breaks one rule of the product (`strongroom_platform::mutant`). Each mutant has
//! *plans*: simulation settings that are tuned to expose it. The plans run with successive seeds until an invariant is
//! violated, a member panics, or the cluster fails to recover. Every mutant must be detected in this way.
//!
//! The same plans must pass with the mutant disabled, which rules out false positives.

use strongroom_chaos_tests::invariants::InvariantViolation;
use strongroom_chaos_tests::sites;
use strongroom_chaos_tests::world::{Plan, World};
use strongroom_platform::mutant::{Guard, Mutant};

/// The number of seeds to try before concluding that the simulation can't detect a mutant (a deliberately injected
/// bug).
const SEEDS_MAX: u64 = 1_500;
/// Number of seeds that are run with the mutant disabled, as a control.
const CONTROL_SEEDS: u64 = 5;

/// Whether the mutant affects agents and depots rather than the coordinator.
const fn is_for_sites(mutant: Mutant) -> bool {
    use Mutant::{
        CommitUnsigned, DeliveredToOne, FileUnsynced, PackNameUnsynced, PackUnsynced, PacksTakenForStrays,
        ReceiptKeptBack,
    };
    matches!(
        mutant,
        FileUnsynced
            | PackUnsynced
            | PackNameUnsynced
            | ReceiptKeptBack
            | CommitUnsigned
            | DeliveredToOne
            | PacksTakenForStrays
    )
}

/// Runs the simulation plan that is tuned to expose `mutant`, and returns the invariant violation, if any. A panic
/// counts as a violation.
fn broken(mutant: Mutant, seed: u64) -> Option<InvariantViolation> {
    let run = std::panic::catch_unwind(|| {
        if matches!(mutant, Mutant::ReadFenceIgnored | Mutant::UploadFenceIgnored | Mutant::HoldsIgnored) {
            return sites::regions::run(sites::regions::Plan::with_retention(seed)).map(drop);
        }
        if is_for_sites(mutant) {
            return sites::run(sites::Plan::against(mutant, seed)).map(drop);
        }
        World::new(Plan::against(mutant, seed)).run().map(drop)
    });
    run.unwrap_or_else(|_| Err(InvariantViolation::new("panic", "something panicked".to_owned()))).err()
}

/// Simulates successive seeds with `mutant` enabled, and describes the first invariant violation. Returns `None` if the
/// mutant goes undetected.
fn killed(mutant: Mutant) -> Option<String> {
    for seed in 0..CONTROL_SEEDS {
        assert_eq!(broken(mutant, seed), None, "seed {seed} without {mutant:?}");
    }
    let _active = Guard::of(mutant);
    let killed = (0..SEEDS_MAX).find_map(|seed| Some((seed, broken(mutant, seed)?)));
    killed.map(|(seed, broken)| format!("killed by seed {seed}: {broken}"))
}

macro_rules! killed {
    ($($name:ident => $mutant:ident,)*) => {
        $(
            #[test]
            fn $name() {
                let killed = killed(Mutant::$mutant);
                println!("{:?}: {killed:?}", Mutant::$mutant);
                assert!(killed.is_some(), "{:?} survived {SEEDS_MAX} seeds", Mutant::$mutant);
            }
        )*

        #[test]
        fn slow_no_mutant_is_left_out() {
            let tried = [$(Mutant::$mutant),*];
            assert!(Mutant::ALL.iter().all(|mutant| tried.contains(mutant)), "{tried:?}");
        }
    };
}

killed! {
    slow_acknowledging_before_persisting_the_log_is_found => PromiseBeforeLog,
    slow_a_log_that_is_not_synced_is_found => LogUnsynced,
    slow_a_term_and_vote_that_are_not_written_are_found => HardStateForgotten,
    slow_frames_that_are_not_verified_are_found => FramesUnverified,
    slow_corruption_treated_as_a_torn_write_is_found => DamageTakenForTorn,
    slow_reads_without_leadership_confirmation_are_found => ReadsUnasked,
    slow_retries_that_take_effect_again_are_found => RetriesRepeated,
    slow_compaction_past_the_flushed_index_is_found => FloorPastFlush,
    slow_a_flush_past_the_known_commit_is_found => CommitUnsettled,
    slow_a_configuration_before_its_commit_is_durable_is_found => ConfigurationUnsettled,
    slow_a_snapshot_that_is_not_verified_is_found => SnapshotUnverified,
    slow_a_log_kept_after_snapshot_installation_is_found => LogKeptAtInstall,
    slow_a_lost_proposal_reported_as_rejected_is_found => LossTakenForRefusal,
    slow_an_id_that_is_used_again_is_found => IdReused,
    slow_an_apply_that_reads_a_clock_is_found => ApplyReadsClock,
    slow_a_joint_configuration_that_is_never_left_is_found => JointForgotten,
    slow_an_unrecorded_quarantine_is_found => QuarantineUnnoted,
    slow_a_commit_within_one_region_is_found => CommitInOneRegion,
    slow_a_rule_change_effective_before_a_majority_has_it_is_found => WaiverBeforeMajority,
    slow_an_invalid_rule_change_that_takes_effect_is_found => WaiverUnforeseen,
    slow_a_premature_leadership_transfer_is_found => PreferenceImpatient,
    slow_a_file_renamed_before_fsync_is_found => FileUnsynced,
    slow_a_pack_renamed_before_fsync_is_found => PackUnsynced,
    slow_an_unsynced_pack_directory_is_found => PackNameUnsynced,
    slow_an_unregistered_receipt_is_found => ReceiptKeptBack,
    slow_a_commit_without_receipts_is_found => CommitUnsigned,
    slow_a_snapshot_dropped_from_the_spool_after_one_copy_is_found => DeliveredToOne,
    slow_needed_packs_deleted_as_leftovers_are_found => PacksTakenForStrays,
    slow_a_token_that_is_spent_again_is_found => TokenSpentAgain,
    slow_a_fenced_writer_that_commits_is_found => FenceIgnored,
    slow_protection_with_only_one_copy_is_found => OneCopyEnough,
    slow_a_deletion_during_a_read_is_found => ReadFenceIgnored,
    slow_a_deletion_during_an_upload_is_found => UploadFenceIgnored,
    slow_an_ignored_hold_is_found => HoldsIgnored,
}
