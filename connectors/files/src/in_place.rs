//! Publishes into a directory whose own name can't be replaced: a mount point, or one whose parent is not writable.
//!
//! The tree is built and verified in a staging directory inside the target, and its entries are then moved up one by
//! one. That is not atomic: a crash in between leaves some in the target and the rest in the staging directory.

use std::ffi::OsString;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};
use rustix::io::Errno;

/// `mkfs` creates it in every new volume. It is not content, and stays where it is.
const LOST_AND_FOUND: &str = "lost+found";

const STICKY: u32 = 0o1000;

/// Whether an existing directory must be filled instead of replaced.
pub(super) fn is_needed(path: &Path) -> bool {
    let Some(((parent, own), above)) =
        path.parent().zip(path.metadata().ok()).zip(path.parent().and_then(|it| it.metadata().ok()))
    else {
        return false;
    };
    let attributes = statx(CWD, path, AtFlags::empty(), StatxFlags::empty()).map(|found| found.stx_attributes);
    let is_mount = own.dev() != above.dev() || attributes.is_ok_and(|it| it.contains(StatxAttributes::MOUNT_ROOT));
    let is_guarded =
        above.mode() & STICKY != 0 && ![0, own.uid(), above.uid()].contains(&rustix::process::geteuid().as_raw());
    is_mount || is_guarded || rustix::fs::accessat(CWD, parent, Access::WRITE_OK, AtFlags::EACCESS).is_err()
}

/// The names in a directory that count as its content.
pub(super) fn content(path: &Path) -> io::Result<Vec<OsString>> {
    let mut names = names(path)?;
    names.retain(|name| name != LOST_AND_FOUND || !is_needed(path));
    Ok(names)
}

fn names(path: &Path) -> io::Result<Vec<OsString>> {
    std::fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Moves the target's content into `kept`, if that is given, and the staged entries into the target. After a failure all
/// of them are where they were.
pub(super) fn move_in(target: &Path, staging: &Path, kept: Option<&Path>) -> io::Result<()> {
    std::fs::set_permissions(staging, std::fs::Permissions::from_mode(0o700))?;
    let mut moves: Vec<(PathBuf, PathBuf)> = Vec::new();
    if let Some(kept) = kept {
        let old = content(target)?.into_iter().filter(|name| Some(name.as_os_str()) != staging.file_name());
        moves.extend(old.map(|name| (target.join(&name), kept.join(name))));
        std::fs::DirBuilder::new().mode(0o700).create(kept)?;
    }
    for name in names(staging)? {
        // The snapshot of a volume has one too. If it is empty, the target's own serves.
        let is_redundant = name == LOST_AND_FOUND
            && target.join(&name).exists()
            && (std::fs::remove_dir(staging.join(&name)).is_ok()
                || std::fs::remove_dir(target.join(&name)).and(Ok(false))?);
        moves.extend((!is_redundant).then(|| (staging.join(&name), target.join(name))));
    }
    for (done, (from, to)) in moves.iter().enumerate() {
        if let Err(error) = rename(from, to) {
            // The first failure is the one to report.
            moves.iter().take(done).rev().for_each(|(from, to)| drop(rename(to, from)));
            drop(kept.map(std::fs::remove_dir));
            return Err(error);
        }
    }
    Ok(())
}

/// Moving a directory to another parent needs write permission on the directory itself.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let rename = || renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE);
    let found = from.symlink_metadata()?;
    match rename() {
        Err(Errno::ACCESS) if found.is_dir() => {
            std::fs::set_permissions(from, std::fs::Permissions::from_mode(found.mode() | 0o200))?;
            let renamed = rename();
            std::fs::set_permissions(if renamed.is_ok() { to } else { from }, found.permissions())?;
            Ok(renamed?)
        }
        other => Ok(other?),
    }
}
