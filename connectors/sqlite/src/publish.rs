//! Publishes the restored file under the target's name.
//!
//! ```text
//!  absent       link staging → PATH · sync directory · unlink staging · sync directory
//!  empty        lock PATH · rename staging → PATH · sync directory · unlock
//!  overwrite    lock PATH · link PATH → PATH.before-TOKEN · sync directory
//!               · rename staging → PATH · sync directory · unlock
//! ```
//!
//! The restored file is complete and synced before the first step. After a crash at any step, the name refers to the
//! previous contents or to the complete restored file. The old database's second name is durable before it loses the
//! first. Once the restored file has the name, failures are findings, not errors. A link never replaces a file: if
//! another process created the target meanwhile, the restore is refused.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_connector::target::{SetAside, shell_word, warning_after_publish};
use strongroom_core::error::Code;

use super::location::beside;
use super::occupancy::{Hold, Occupancy, refuse_side_files, shown};
use super::staging::{Staging, io_failed};

/// A step that changes names. Tests stop before one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The new file gets the name, which nothing had.
    LinkNew,
    /// The old file gets its second name.
    KeepOld,
    /// The new file takes the name.
    Replace,
    /// Names are made durable.
    SyncFolder,
    /// The new file loses its first name.
    UnlinkStaging,
}

/// Called before each step. An error is the step's own; being stopped is the end.
pub(super) type BeforeStep<'a> = dyn FnMut(Step) -> Result<(), SourceError> + 'a;

/// The name under which a replaced database is kept.
pub(super) fn kept_path(path: &Path, token: &str) -> PathBuf {
    beside(path, &format!(".before-{token}"))
}

/// Gives the staging file the target's name.
pub(super) fn publish(
    path: &Path,
    occupancy: Occupancy,
    token: &str,
    staging: &mut Staging,
    before: &mut BeforeStep<'_>,
) -> Result<Vec<Finding>, SourceError> {
    match occupancy {
        Occupancy::Missing => make(path, staging, before),
        Occupancy::Empty => replace(path, occupancy, None, staging, before),
        Occupancy::Holds | Occupancy::Damaged => {
            replace(path, occupancy, Some(&kept_path(path, token)), staging, before)
        }
    }
}

/// Keeps the staging file beside the target, under a name that says what it is.
pub(super) fn set_aside(path: &Path, token: &str, staging: &mut Staging) -> Result<SetAside, SourceError> {
    let aside = beside(path, &format!(".incomplete-{token}"));
    inherit(path, staging.path())?;
    make(&aside, staging, &mut |_| Ok(()))?;
    let (name, kept) = (shell_word(path), shell_word(&kept_path(path, token)));
    Ok(SetAside { name: shown(&aside), swap: format!("mv {name} {kept} && mv {} {name}", shell_word(&aside)) })
}

fn make(path: &Path, staging: &mut Staging, before: &mut BeforeStep<'_>) -> Result<Vec<Finding>, SourceError> {
    refuse_side_files(path, Code::TargetFailed)?;
    before(Step::LinkNew)?;
    std::fs::hard_link(staging.path(), path).map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => {
            SourceError::engine(Code::TargetNotEmpty, shown(path), "another process created it during the restore")
        }
        _ => io_failed(path, "failed to move the restored file to the target path", error),
    })?;
    let mut findings = Vec::from_iter(named(path, sync_folder(path, before))?);
    let unlinked = before(Step::UnlinkStaging).and_then(|()| {
        let removed = std::fs::remove_file(staging.path());
        removed.map_err(|error| io_failed(staging.path(), "failed to unlink the staging file", error))
    });
    findings.extend(warning_after_publish(path, unlinked, |error| {
        format!("the database is restored, but the staging file remains as a hard link to it: {error}")
    })?);
    staging.forget();
    findings.extend(warning_after_publish(path, sync_folder(path, before), |error| {
        format!("the database is restored, but the staging file may reappear after a power failure: {error}")
    })?);
    Ok(findings)
}

/// What became of making the new name durable.
fn named(path: &Path, synced: Result<(), SourceError>) -> Result<Option<Finding>, SourceError> {
    warning_after_publish(path, synced, |error| {
        format!(
            "the database is restored, but the rename may not survive a power failure: {error}. Sync the file system \
             and check that the target exists before relying on it"
        )
    })
}

fn replace(
    path: &Path,
    occupancy: Occupancy,
    kept: Option<&Path>,
    staging: &mut Staging,
    before: &mut BeforeStep<'_>,
) -> Result<Vec<Finding>, SourceError> {
    let hold = Hold::take(path, occupancy)?;
    let outcome = exchange(path, kept, staging, before);
    let old = if staging.is_there() { Some(path) } else { kept };
    let released = hold.release(old);
    let mut findings = outcome?;
    if let Err(error) = released {
        let message = format!("the replaced database could not be closed cleanly: {error}");
        findings.push(Finding { severity: Severity::Warning, subject: shown(path), message });
    }
    if let Some(kept) = kept {
        let message = format!("the replaced database is kept as {}", kept.display());
        findings.push(Finding { severity: Severity::Info, subject: shown(path), message });
    }
    Ok(findings)
}

/// The change of names, while nobody else can open the old database.
fn exchange(
    path: &Path,
    kept: Option<&Path>,
    staging: &mut Staging,
    before: &mut BeforeStep<'_>,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = inherit(path, staging.path())?;
    if let Some(kept) = kept {
        before(Step::KeepOld)?;
        std::fs::hard_link(path, kept).map_err(|error| io_failed(kept, "the old database can't be kept", error))?;
        sync_folder(path, before)?;
    }
    before(Step::Replace)?;
    std::fs::rename(staging.path(), path)
        .map_err(|error| io_failed(path, "failed to move the restored file to the target path", error))?;
    staging.forget();
    findings.extend(named(path, sync_folder(path, before))?);
    Ok(findings)
}

/// Gives the new file the old one's mode and owner, so that the application can still open it.
fn inherit(old: &Path, new: &Path) -> Result<Vec<Finding>, SourceError> {
    let failed = |error| io_failed(new, "failed to copy the old file's permissions to the restored file", error);
    let (was, is) = (old.metadata().map_err(failed)?, new.metadata().map_err(failed)?);
    let mut findings = Vec::new();
    if (was.uid(), was.gid()) != (is.uid(), is.gid())
        && let Err(error) = std::os::unix::fs::chown(new, Some(was.uid()), Some(was.gid()))
    {
        let message = format!("failed to set the restored file's owner to that of the old file: {error}");
        findings.push(Finding { severity: Severity::Warning, subject: shown(old), message });
    }
    std::fs::set_permissions(new, was.permissions()).map_err(failed)?;
    Ok(findings)
}

fn sync_folder(path: &Path, before: &mut BeforeStep<'_>) -> Result<(), SourceError> {
    before(Step::SyncFolder)?;
    let folder = path.parent().unwrap_or(Path::new("."));
    File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(|error| io_failed(folder, "failed to sync the directory to disk", error))
}

#[cfg(test)]
mod tests;
