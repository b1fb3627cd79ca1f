//! Gives the errors of this crate their stable codes.

use crate::backup::BackupError;
use crate::cache::recent::RecentError;
use crate::checkpoint::CheckpointError;
use crate::integrity::IntegrityError;
use crate::partial::PartialError;
use crate::profile::ProfileError;
use crate::restore::RestoreError;
use crate::view::ViewError;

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
