//! Distinguishes errors of the environment from corruption.
//!
//! A missing permission, a lack of file descriptors or an I/O error says nothing about the stored data, so it must not
//! count as corruption. A file written by an earlier build does not count as corrupt either. Corruption means that the
//! data itself is wrong: a file is missing, is too short or has invalid content.

use std::error::Error;
use std::io;

use strongroom_platform::disk::DiskError;

use crate::store;

/// Whether an error is caused by the environment, rather than by corrupt data.
pub(crate) fn is_environment_error(error: &(dyn Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(disk) = error.downcast_ref::<DiskError>() {
            return is_environment_disk_error(disk);
        }
        if let Some(io) = error.downcast_ref::<io::Error>() {
            return is_environment_io_error(io);
        }
        if error.is::<store::EarlierBuild>() {
            return true;
        }
        if let Some(is_refused) = store::is_refused(error, is_environment_io_error) {
            return is_refused;
        }
        next = error.source();
    }
    false
}

/// Whether an error means that the volume accepts no more writes from any part of this process.
pub(super) fn is_volume_failure(error: &(dyn Error + 'static)) -> bool {
    let of_disk = |error: &DiskError| {
        matches!(error, DiskError::SyncFailed { .. } | DiskError::Poisoned { .. } | DiskError::Killed)
    };
    let of_system = |error: &io::Error| error.get_ref().and_then(|inner| inner.downcast_ref()).is_some_and(of_disk);
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(disk) = error.downcast_ref::<DiskError>() {
            return of_disk(disk);
        }
        if let Some(io) = error.downcast_ref::<io::Error>() {
            return of_system(io);
        }
        if let Some(is_condemned) = store::is_refused(error, of_system) {
            return is_condemned;
        }
        next = error.source();
    }
    false
}

fn is_environment_disk_error(error: &DiskError) -> bool {
    match error {
        DiskError::NotFound { .. }
        | DiskError::AlreadyExists { .. }
        | DiskError::InvalidPath { .. }
        | DiskError::TooLarge { .. }
        | DiskError::UnexpectedEnd { .. } => false,
        DiskError::Io { source, .. } => is_environment_io_error(source),
        DiskError::NoSpace { .. }
        | DiskError::Locked { .. }
        | DiskError::SyncFailed { .. }
        | DiskError::Poisoned { .. }
        | DiskError::Killed => true,
    }
}

fn is_environment_io_error(error: &io::Error) -> bool {
    if let Some(disk) = error.get_ref().and_then(|inner| inner.downcast_ref::<DiskError>()) {
        return is_environment_disk_error(disk);
    }
    let is_corruption = matches!(
        error.kind(),
        io::ErrorKind::NotFound
            | io::ErrorKind::UnexpectedEof
            | io::ErrorKind::InvalidData
            | io::ErrorKind::IsADirectory
            | io::ErrorKind::NotADirectory
    );
    !is_corruption
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use strongroom_platform::disk::DiskOp;

    use super::*;
    use crate::member::{MemberError, OpenError, StageError};
    use crate::raft::log::{Damage, LogError};

    fn refused(kind: io::ErrorKind) -> DiskError {
        DiskError::Io { op: DiskOp::OpenRead, path: PathBuf::from("log/register"), source: kind.into() }
    }

    #[test]
    fn permission_and_transient_errors_are_not_corruption_even_when_nested() {
        for kind in [io::ErrorKind::PermissionDenied, io::ErrorKind::Other, io::ErrorKind::TimedOut] {
            assert!(is_environment_error(&refused(kind)));
            assert!(is_environment_error(&OpenError::from(LogError::from(refused(kind)))));
            assert!(is_environment_error(&MemberError::from(store::StoreError::from(refused(kind)))));
        }
        let descriptors = io::Error::from_raw_os_error(24);
        assert!(is_environment_error(&DiskError::Io {
            op: DiskOp::OpenRead,
            path: PathBuf::new(),
            source: descriptors
        }));
    }

    #[test]
    fn failed_sync_is_a_volume_failure_but_full_disk_is_not() {
        let path = || PathBuf::from("state/new.staged");
        let below_the_engine = |error: DiskError| redb::Error::Io(io::Error::other(error));
        for (error, is_condemned) in [
            (DiskError::SyncFailed { path: path(), source: io::ErrorKind::Other.into() }, true),
            (DiskError::Killed, true),
            (DiskError::NoSpace { path: path() }, false),
        ] {
            let below = StageError::from(store::StoreError::Engine(Box::new(below_the_engine(error))));
            assert_eq!(is_volume_failure(&below), is_condemned, "{below:?}");
        }
        assert!(!is_volume_failure(&StageError::OtherBytes));
    }

    #[test]
    fn missing_short_or_invalid_files_are_corruption() {
        let gone = DiskError::NotFound { path: PathBuf::from("log/register") };
        assert!(!is_environment_error(&OpenError::from(LogError::from(gone))));
        let short = DiskError::UnexpectedEnd { path: PathBuf::from("log/register"), end: 16 };
        assert!(!is_environment_error(&OpenError::from(LogError::from(short))));
        let damaged = LogError::Damaged { segment: 1, offset: 0, what: Damage::Meaning };
        assert!(!is_environment_error(&OpenError::from(damaged)));
        assert!(!is_environment_error(&OpenError::NoIdentity));
    }
}
