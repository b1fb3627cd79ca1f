//! Recognises unchanged entries by their metadata.
//!
//! A version is computed before the entry is read. Any later change moves its ctime, so that version never recurs.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;

use rustix::fs::Stat;
use strongroom_connector::changes::{ClassChanges, Stamp};
use strongroom_core::digest::IdFunctions;
use strongroom_core::time::WallTime;

use super::path::TreePath;

/// The whole seconds that must separate an entry's ctime from the backup. A more recent entry could change again and keep
/// its timestamps.
const RACY_SECONDS: i64 = 1;

/// The magic numbers of ext2 to ext4, XFS, Btrfs, ZFS, F2FS, bcachefs, tmpfs and overlayfs. Other file systems may have
/// no ctime, or serve it from a cache.
const RELIABLE: [i128; 8] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0xca45_1a4e, 0x0102_1994, 0x794c_7630];

/// A hash of an entry's path and metadata; `None` if the entry is too recent for a backup that began at `started`.
pub(super) fn revision(ids: &IdFunctions, path: &TreePath, stat: &Stat, started: WallTime) -> Option<u64> {
    if stat.st_ctime >= started.0 / 1_000_000 - RACY_SECONDS {
        return None;
    }
    let fields: [i128; 10] = [
        stat.st_dev.into(),
        stat.st_ino.into(),
        stat.st_size.into(),
        stat.st_mode.into(),
        stat.st_uid.into(),
        stat.st_gid.into(),
        stat.st_mtime.into(),
        stat.st_mtime_nsec.into(),
        stat.st_ctime.into(),
        stat.st_ctime_nsec.into(),
    ];
    let message = [fields.map(i128::to_le_bytes).as_flattened(), path.as_bytes()].concat();
    ids.chunk(&message).as_bytes().first_chunk().copied().map(u64::from_le_bytes)
}

/// The user and groups of this process, which decide what it can read.
pub(super) fn stamp() -> Stamp {
    let groups = rustix::process::getgroups().unwrap_or_default().into_iter().chain([rustix::process::getegid()]);
    let groups: BTreeSet<u32> = groups.map(rustix::process::Gid::as_raw).collect();
    Stamp::from([("reader".to_owned(), format!("{} {groups:?}", rustix::process::geteuid().as_raw()))])
}

pub(super) fn plan(root: &OwnedFd, previous: &Stamp) -> ClassChanges {
    if !rustix::fs::fstatfs(root).is_ok_and(|volume| RELIABLE.contains(&volume.f_type.into())) {
        ClassChanges::ReadAll("the file system is not known to report every change in its timestamps".to_owned())
    } else if *previous == stamp() {
        ClassChanges::ByVersion
    } else {
        ClassChanges::ReadAll("the previous backup ran as another user, or with other groups".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::{CipherSuite, IdKey};

    use super::*;

    #[test]
    fn a_recent_or_future_ctime_gives_no_version() {
        let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32]));
        let stat = rustix::fs::fstat(tempfile::tempfile().unwrap()).unwrap();
        let at = |age: i64| revision(&ids, &TreePath::root(), &stat, WallTime((stat.st_ctime + age) * 1_000_000));
        assert_eq!([-60, 0, 1, 2].map(|age| at(age).is_some()), [false, false, false, true]);
    }
}
