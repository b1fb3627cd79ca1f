//! The paths and functions of earlier releases. The product does not use them.

mod comparison;

pub use crate::capture::{checkpoint, drift, inspection, repository, scan, source_test, summary, upload};
pub use crate::repair::partial;
pub use crate::snapshot::{
    cache, caveats, change_log as changes, definitions, entity, erasure, export, identity, integrity, masking, names,
    rate_limit, recovery_set, replay, secrets, view,
};

/// Moved to [`crate::capture::anomaly`] and [`crate::capture::comparison`].
pub mod anomaly {
    pub use crate::capture::anomaly::*;
    pub use crate::capture::comparison::{Anomaly, AnomalyKind, Comparison, MANIFEST_KEY, plural};
}

/// Moved to [`crate::repair::changeset`].
pub mod changeset {
    pub use crate::repair::changeset::*;
    pub use crate::snapshot::key_changes::KeyChanges;
    pub use crate::snapshot::row_merge::changed_fields;
}

/// Moved to [`crate::snapshot::profile`].
pub mod profile {
    pub use crate::capture::profiled_source::ProfiledSource;
    pub use crate::snapshot::profile::*;
}

/// Moved to [`crate::capture::backup`].
pub mod backup {
    use strongroom_connector::source::Finding;

    use crate::capture::anomaly::Detection;
    pub use crate::capture::backup::{backup as backup_with_journal, *};
    pub use crate::capture::chain::{Chain, NewChain};
    use crate::capture::comparison::Comparison;
    use crate::capture::scan::ScanMode;
    pub use crate::snapshot::cache::disk_code;

    /// Takes a snapshot.
    pub fn backup(job: &BackupJob<'_>) -> Result<BackupOutcome, BackupError> {
        backup_telling(job, &|_| {})
    }

    /// Takes a snapshot, and reports the findings before any row is read.
    pub fn backup_telling(job: &BackupJob<'_>, tell: &dyn Fn(&[Finding])) -> Result<BackupOutcome, BackupError> {
        backup_with(job, &Detection::default(), ScanMode::Auto, tell).map(|(outcome, _)| outcome)
    }

    /// Takes a snapshot without a journal, and compares it with the previous one.
    pub fn backup_with(
        job: &BackupJob<'_>,
        detection: &Detection,
        mode: ScanMode,
        tell: &dyn Fn(&[Finding]),
    ) -> Result<(BackupOutcome, Comparison), BackupError> {
        backup_with_journal(job, detection, mode, None, tell)
    }
}

/// Moved to [`crate::snapshot::restore`].
pub mod restore {
    use strongroom_connector::journal::Journals;

    pub use crate::snapshot::restore::{restore as restore_journaled, *};
    use crate::snapshot::view::ObjectStore;

    /// Restores a snapshot without the journals for an undo.
    pub fn restore<S: ObjectStore>(job: &RestoreJob<'_, S>) -> Result<RestoreOutcome, RestoreError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        restore_journaled(job, Journals::default())
    }
}
