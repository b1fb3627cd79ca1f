//! Mutants: deliberate defects that the simulation must detect.
//!
//! This module lists them and provides the switch. Each mutant breaks one rule of the product, at the place that
//! enforces the rule. The simulation runs each mutant until an invariant is violated; a mutant that survives shows that
//! the simulation is too weak. Without the feature `mutants`, [`is_active`] is a constant and the compiler removes all
//! mutant code. With it, a mutant is active on one thread while its [`Guard`] lives.

/// A deliberate defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Votes and acknowledgements are sent before the log has persisted them.
    PromiseBeforeLog,
    /// Log frames are written but not synced.
    LogUnsynced,
    /// The term and the vote are not persisted.
    HardStateForgotten,
    /// Recovery accepts frames without verifying their checksums.
    FramesUnverified,
    /// A corrupt frame that was acknowledged is treated as a torn write, and the log is truncated there.
    DamageTakenForTorn,
    /// A leader serves reads without confirming that it is still the leader.
    ReadsUnasked,
    /// A retried request takes effect again.
    RetriesRepeated,
    /// The log is compacted past entries that are applied but not flushed.
    FloorPastFlush,
    /// The state is flushed past the commit index that the log has persisted.
    CommitUnsettled,
    /// A configuration change takes effect before its commit is durable.
    ConfigurationUnsettled,
    /// A received snapshot is installed without verification.
    SnapshotUnverified,
    /// A snapshot replaces the state, but the log is not reset.
    LogKeptAtInstall,
    /// A proposal with an unknown outcome is reported as rejected.
    LossTakenForRefusal,
    /// A data directory that has lost its log gets a new log under the old member id.
    IdReused,
    /// A member uses its own clock when it applies an entry.
    ApplyReadsClock,
    /// A joint configuration is never left.
    JointForgotten,
    /// A member that finds it has lost acknowledged data does not record the reason for its quarantine.
    QuarantineUnnoted,
    /// A leader commits with a simple majority, even if it is all in one region.
    CommitInOneRegion,
    /// A command that disables the two-region rule takes effect as soon as it is proposed.
    WaiverBeforeMajority,
    /// A pending command that disables the two-region rule takes effect even if applying it would fail.
    WaiverUnforeseen,
    /// A leader hands over to the preferred region as soon as it can, without waiting.
    PreferenceImpatient,
    /// A file is renamed to its final name without being synced.
    FileUnsynced,
    /// A depot gives a pack its final name without syncing it.
    PackUnsynced,
    /// A depot reports a pack as stored without syncing its directory.
    PackNameUnsynced,
    /// A depot gives a receipt to the agent, but does not report it to the coordinator.
    ReceiptKeptBack,
    /// An agent commits a snapshot whose packs no depot has signed for.
    CommitUnsigned,
    /// An agent drops a snapshot from its spool as soon as one depot has all of it.
    DeliveredToOne,
    /// An agent treats the packs of all but its newest snapshot as leftovers of failed backups.
    PacksTakenForStrays,
    /// A join token is accepted however often it has been used.
    TokenSpentAgain,
    /// A fenced writer commits.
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
    //! The stub for builds without mutants.

    use super::Mutant;

    /// Always `false`: this build has no mutants.
    pub const fn is_active(_mutant: Mutant) -> bool {
        false
    }
}

#[cfg(feature = "mutants")]
mod switch {
    //! The thread-local switch.

    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether `mutant` is active on this thread.
    pub fn is_active(mutant: Mutant) -> bool {
        ACTIVE.get() == Some(mutant)
    }

    /// Keeps a mutant active on this thread until it is dropped.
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
