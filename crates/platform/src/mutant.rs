//! Mutants: deliberate defects that test whether the simulation can detect bugs.
//!
//! This module lists the mutants and lets a test activate them. Each mutant breaks one rule of the product, in the code
//! that normally enforces the rule. The simulation runs with the mutant active until an invariant is violated. If no
//! violation is found, the simulation is too weak.
//!
//! With the Cargo feature `mutants`, a mutant is active on one thread while its [`Guard`] lives. Without the feature,
//! [`is_active`] is always `false`, and the compiler removes all mutant code.

/// A deliberate defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A member sends Raft votes and acknowledgements before its Raft log has persisted them.
    PromiseBeforeLog,
    /// Frames of the Raft log are written but not synced.
    LogUnsynced,
    /// A member does not persist its Raft term and vote.
    HardStateForgotten,
    /// Recovery of the Raft log accepts frames without verifying their checksums.
    FramesUnverified,
    /// A corrupt Raft log frame is treated as a torn write even though it was acknowledged, and the log is truncated at
    /// that frame.
    DamageTakenForTorn,
    /// A leader serves reads without confirming that it is still the leader.
    ReadsUnasked,
    /// A retried request takes effect again.
    RetriesRepeated,
    /// Compaction removes Raft log entries whose effects are applied but not yet flushed to the state store on disk.
    FloorPastFlush,
    /// The state store is flushed with the effects of entries beyond the commit index that the Raft log has persisted.
    CommitUnsettled,
    /// A Raft membership change takes effect before its commit is durable.
    ConfigurationUnsettled,
    /// A received Raft snapshot is installed without verification.
    SnapshotUnverified,
    /// A Raft snapshot replaces a member's state, but the Raft log is not reset.
    LogKeptAtInstall,
    /// A Raft proposal with an unknown outcome is reported as rejected.
    LossTakenForRefusal,
    /// A member that has lost its Raft log starts a new log under its old member id.
    IdReused,
    /// A member uses its own clock when it applies a Raft log entry.
    ApplyReadsClock,
    /// A Raft membership change never leaves the joint configuration of old and new voters.
    JointForgotten,
    /// A member quarantines itself because it has lost acknowledged data, but does not record the reason.
    QuarantineUnnoted,
    /// A leader commits a Raft log entry with a simple majority, even if all voters of that majority are in one region.
    CommitInOneRegion,
    /// The rule that a commit needs voters in two regions is lifted as soon as the command to disable it is proposed.
    WaiverBeforeMajority,
    /// The rule that a commit needs voters in two regions is lifted by a pending command, even if applying that command
    /// would fail.
    WaiverUnforeseen,
    /// A leader transfers leadership to a member in the preferred region at the first opportunity, without the usual
    /// delay.
    PreferenceImpatient,
    /// A file is renamed to its final name without being synced.
    FileUnsynced,
    /// A depot gives a pack its final name without syncing it.
    PackUnsynced,
    /// A depot reports a pack as stored without syncing its directory.
    PackNameUnsynced,
    /// A depot gives a receipt to the agent, but does not report it to the coordinator.
    ReceiptKeptBack,
    /// An agent commits a snapshot without any depot's receipt for its packs.
    CommitUnsigned,
    /// An agent drops a snapshot from its spool as soon as one depot has all of it.
    DeliveredToOne,
    /// An agent recognises only the packs of its newest snapshot, and treats the packs of older snapshots as leftovers
    /// of failed backups.
    PacksTakenForStrays,
    /// A join token is accepted however often it has been used.
    TokenSpentAgain,
    /// An agent can still commit a snapshot after it has been fenced.
    FenceIgnored,
    /// One copy of a pack is enough, whatever the backup policy requires.
    OneCopyEnough,
    /// Garbage collection does not wait for reads in progress.
    ReadFenceIgnored,
    /// Garbage collection treats the packs of uploads in progress as orphans.
    UploadFenceIgnored,
    /// Holds are stored, but do not prevent deletion.
    HoldsIgnored,
}

impl Mutant {
    /// All mutants.
    pub const ALL: &'static [Self] = &[
        Self::PromiseBeforeLog,
        Self::LogUnsynced,
        Self::HardStateForgotten,
        Self::FramesUnverified,
        Self::DamageTakenForTorn,
        Self::ReadsUnasked,
        Self::RetriesRepeated,
        Self::FloorPastFlush,
        Self::CommitUnsettled,
        Self::ConfigurationUnsettled,
        Self::SnapshotUnverified,
        Self::LogKeptAtInstall,
        Self::LossTakenForRefusal,
        Self::IdReused,
        Self::ApplyReadsClock,
        Self::JointForgotten,
        Self::QuarantineUnnoted,
        Self::CommitInOneRegion,
        Self::WaiverBeforeMajority,
        Self::WaiverUnforeseen,
        Self::PreferenceImpatient,
        Self::FileUnsynced,
        Self::PackUnsynced,
        Self::PackNameUnsynced,
        Self::ReceiptKeptBack,
        Self::CommitUnsigned,
        Self::DeliveredToOne,
        Self::PacksTakenForStrays,
        Self::TokenSpentAgain,
        Self::FenceIgnored,
        Self::OneCopyEnough,
        Self::ReadFenceIgnored,
        Self::UploadFenceIgnored,
        Self::HoldsIgnored,
    ];
}

#[cfg(not(feature = "mutants"))]
mod switch {
    //! The stub for builds without the `mutants` feature, in which no deliberate defect can be activated.

    use super::Mutant;

    /// Always `false`: this build has no mutants.
    pub const fn is_active(_mutant: Mutant) -> bool {
        false
    }
}

#[cfg(feature = "mutants")]
mod switch {
    //! Tracks which mutant (deliberate defect) is active on the current thread.

    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether `mutant` is active on this thread.
    pub fn is_active(mutant: Mutant) -> bool {
        ACTIVE.get() == Some(mutant)
    }

    /// A guard that keeps a mutant (deliberate defect) active on this thread until the guard is dropped.
    #[derive(Debug)]
    pub struct Guard(());

    impl Guard {
        /// Activates `mutant` on this thread.
        pub fn of(mutant: Mutant) -> Self {
            ACTIVE.set(Some(mutant));
            Self(())
        }
    }

    impl Drop for Guard {
        fn drop(&mut self) {
            ACTIVE.set(None);
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_mutant_lives_as_long_as_its_guard() {
            let guard = Guard::of(Mutant::LogUnsynced);
            assert!(is_active(Mutant::LogUnsynced) && !is_active(Mutant::ReadsUnasked));
            drop(guard);
            assert!(!is_active(Mutant::LogUnsynced));
        }
    }
}

pub use switch::*;
