//! Gives the errors of this crate their stable codes.

use crate::capture::backup::BackupError;
use crate::capture::checkpoint::CheckpointError;
use crate::repair::partial::PartialError;
use crate::snapshot::cache::recent::RecentError;
use crate::snapshot::integrity::IntegrityError;
use crate::snapshot::profile::ProfileError;
use crate::snapshot::restore::RestoreError;
use crate::snapshot::view::ViewError;

strongroom_model::coded!(
    BackupError,
    RecentError,
    CheckpointError,
    IntegrityError,
    PartialError,
    ProfileError,
    RestoreError,
    ViewError
);
