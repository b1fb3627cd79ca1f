//! Keeps the module paths and names of earlier releases working. Most refer to items that have moved to other crates.

pub mod engine;

pub use crate::{cached_policies as promises, uploader as courier};
pub use strongroom_backup::{backup, integrity, profile, repository, view};
pub use strongroom_connector::{comparison, fingerprint, live, target};
pub use strongroom_connector_files as files;
pub use strongroom_connector_postgres as postgres;
pub use strongroom_connector_sqlite as sqlite;
pub use strongroom_sample as sample;

/// Moved to [`strongroom_connector::source`].
pub mod source {
    pub use strongroom_connector::source::{
        ConsistentView as Cut, SourceClass as CutClass, SourceMetadata as CutFacts, *,
    };
}

/// Moved to [`strongroom_backup::capture`].
pub mod capture {
    pub use strongroom_backup::capture::{Counters as Tally, *};
}

/// Moved to [`strongroom_backup::cache`].
pub mod cache {
    pub use strongroom_backup::cache::{
        SnapshotCache as Image, SnapshotCacheError as ImageError, SnapshotCacheUpdate as ImageUpdate,
        SnapshotCacheWriter as ImageWriter, *,
    };

    /// Moved to [`strongroom_backup::cache::snapshot_cache`].
    pub mod image {
        pub use strongroom_backup::cache::snapshot_cache::*;

        pub use super::{Image, ImageError, ImageUpdate, ImageWriter};
    }
}

/// Moved to [`strongroom_backup::checkpoint`].
pub mod ledger {
    pub use strongroom_backup::checkpoint::{
        Checkpoint as Ledger, CheckpointClass as LedgerClass, CheckpointError as LedgerError,
        CheckpointStore as LedgerStore, *,
    };
}

/// Moved to [`strongroom_backup::upload`].
pub mod shipment {
    pub use strongroom_backup::upload::{Encryption as Sealing, PackUpload as Shipment, UploadTotals as Shipped, *};
}

/// Moved to [`strongroom_backup::rate_limit`].
pub mod pace {
    pub use strongroom_backup::rate_limit::{RateLimiter as Pace, *};
}

/// Moved to [`strongroom_backup::restore`].
pub mod restore {
    pub use strongroom_backup::restore::{
        ClassVerification as ClassVerdict, Verification as Verdict, VerificationJob as VerdictJob, *,
    };
}

/// Moved to [`strongroom_backup::partial`].
pub mod partial {
    pub use strongroom_backup::partial::{CachedSession as Asker, RestoreRequest as Intention, *};
    pub use strongroom_connector::row;
}
