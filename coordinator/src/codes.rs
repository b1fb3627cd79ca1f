//! Maps this crate's errors to their stable codes.

use std::error::Error;

use strongroom_core::error::Code;
use strongroom_model::failure::Coded;
use strongroom_platform::disk::DiskError;

use crate::daemon::DaemonError;
use crate::member::OpenError;
use crate::recovery::backup::BackupError;
use crate::server::LocalError;
use crate::state::Unreadable;

strongroom_model::coded!(DaemonError);

impl Coded for LocalError {
    fn stable_code(&self) -> Code {
        match self {
            Self::NoSpace => Code::NoSpace,
            Self::Open(OpenError::InUse) => Code::Busy,
            Self::Rejected(_) | Self::TooLong | Self::Unknown => Code::Internal,
            _ => code_of_cause(self),
        }
    }
}

impl Coded for Unreadable {
    fn stable_code(&self) -> Code {
        code_of_cause(self)
    }
}

/// Returns the stable code for an error that makes the member unusable. If the underlying cause is a full or failed
/// volume, the disk error's code is used.
fn code_of_cause(error: &(dyn Error + 'static)) -> Code {
    let mut next = Some(error);
    while let Some(error) = next {
        match error.downcast_ref::<DiskError>().map(Coded::stable_code) {
            Some(code @ (Code::NoSpace | Code::VolumeFailed)) => return code,
            _ => next = error.source(),
        }
    }
    Code::MemberUnusable
}

impl Coded for BackupError {
    fn stable_code(&self) -> Code {
        match self {
            Self::Io(error) => error.stable_code(),
            Self::Version { .. } => Code::UnknownFormat,
            Self::Foreign | Self::Damaged { .. } | Self::OtherRows | Self::State(_) => Code::StateBackupDamaged,
        }
    }
}
