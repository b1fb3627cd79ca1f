//! Restores a tree into the staging directory `PATH.strongroom-TOKEN`, and renames it once it is complete and durable.
//!
//! ```text
//!  absent or empty    rename staging → PATH · sync the parent directory
//!  overwrite          exchange staging and PATH · rename staging → PATH.before-TOKEN · sync
//! ```
//!
//! A target that can't be renamed is filled in place; see `in_place`. Failures after the rename are findings, not
//! errors.
//!
//! After a crash at any step, the target holds either its previous contents or the complete restored tree. The staging
//! directory is accessible only to its owner, and is removed on drop unless it was published.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use strongroom_connector::comparison::{Comparison, Difference};
use strongroom_connector::source::{Finding, NativeBlob, Severity, Source, SourceError};
use strongroom_connector::target::{
    Ending, FeedRecord, Load, RecordFeed, RecordFilter, SetAside, shell_word, warning_after_publish,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::build::{BuildError, Builder, Withheld};
use super::directories::open_root;
use super::location::FilesLocation;
use super::path::TreePath;
use super::record::{self, FileRecord};
use super::source::{Allowed, FilesSource};
use super::target::{Occupancy, companion, kept_path, shown, target_failed};
use super::{in_place, xattrs};

/// A restore that has begun.
pub(super) struct FilesLoad {
    path: PathBuf,
    occupancy: Occupancy,
    token: String,
    staging: Staging,
    builder: Mutex<Builder>,
}

/// The folder in which the tree is built.
struct Staging {
    path: PathBuf,
    is_there: bool,
}

impl Staging {
    fn remove(&mut self) -> std::io::Result<()> {
        if std::mem::replace(&mut self.is_there, false) { std::fs::remove_dir_all(&self.path) } else { Ok(()) }
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Whoever drops it has an error to report already; what is left lies under a name that says what it is.
        let _ = self.remove();
    }
}

impl FilesLoad {
    /// Makes the staging folder, which must not be there.
    pub(super) fn create(path: PathBuf, occupancy: Occupancy, token: &str) -> Result<Self, SourceError> {
        let staging = companion(&path, &format!(".strongroom-{token}"));
        std::fs::DirBuilder::new()
            .mode(0o700)
            .create(&staging)
            .map_err(|error| target_failed(&staging, "failed to create the staging directory", error))?;
        let staging = Staging { path: staging, is_there: true };
        let root = open_root(&staging.path)
            .and_then(|root| xattrs::remove_acls(&root).map(|()| root))
            .map_err(|error| target_failed(&staging.path, "it can't be opened", error.into()))?;
        Ok(Self { path, occupancy, token: token.into(), staging, builder: Mutex::new(Builder::new(root)) })
    }

    fn with<T>(&self, work: impl FnOnce(&mut Builder) -> T) -> T {
        work(&mut self.builder.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Publishes, asking before each step that changes names.
    fn publish_with(mut self, before: &mut BeforeStep<'_>) -> Result<Vec<Finding>, SourceError> {
        self.with(|builder| rustix::fs::syncfs(builder.root())).map_err(|error| {
            target_failed(&self.staging.path, "failed to sync the restored files to disk", error.into())
        })?;
        if self.staging.path.parent() == Some(&self.path) {
            return self.fill_in_place();
        }
        self.take_name(before)?;
        // From here on the target's name leads to the restored tree, and whatever fails is told beside that.
        let mut findings = self.keep_old(before)?;
        let above = self.path.parent().unwrap_or(Path::new("/")).to_owned();
        let synced = before(Step::SyncFolder).and_then(|()| {
            let synced = File::open(&above).and_then(|above| above.sync_all());
            synced.map_err(|error| target_failed(&above, "failed to sync it to disk", error))
        });
        findings.extend(warning_after_publish(&self.path, synced, |error| {
            format!(
                "the files are restored, but the rename may not survive a power failure: {error}. Sync the file \
                 system and check that the target exists before relying on it"
            )
        })?);
        Ok(findings)
    }

    /// Moves the tree's entries into the target, and gives that the attributes of the tree's root.
    fn fill_in_place(self) -> Result<Vec<Finding>, SourceError> {
        let kept = (self.occupancy == Occupancy::Holds).then(|| kept_path(&self.path, &self.token));
        in_place::move_in(&self.path, &self.staging.path, kept.as_deref())
            .map_err(|error| target_failed(&self.path, "the restored entries can't be moved into it", error))?;
        let subject = shown(&self.path);
        let mut findings: Vec<Finding> = kept
            .iter()
            .map(|kept| Finding::note(&subject, format!("its former content is kept in {}", kept.display())))
            .collect();
        let settled = self.with(|builder| {
            std::fs::remove_dir(&self.staging.path)?;
            let target = open_root(&self.path)?;
            rustix::fs::syncfs(&target)?;
            builder.settle_as_root(&target)
        });
        let message =
            |error| format!("is restored, but the directory itself keeps its own owner, mode or time: {error}");
        findings.extend(settled.err().map(|error| Finding::warning(&subject, message(error))));
        Ok(findings)
    }

    /// Gives the tree its name: until this is done, nothing has changed.
    fn take_name(&mut self, before: &mut BeforeStep<'_>) -> Result<(), SourceError> {
        let failed = |error: Errno| match error {
            Errno::EXIST | Errno::NOTEMPTY => SourceError::engine(
                Code::TargetNotEmpty,
                shown(&self.path),
                "another process wrote to the target during the restore",
            ),
            _ => target_failed(&self.path, "failed to rename the staging directory to the target", error.into()),
        };
        let how = match self.occupancy {
            Occupancy::Missing => RenameFlags::NOREPLACE,
            // Only an empty folder lets itself be replaced.
            Occupancy::Empty => RenameFlags::empty(),
            Occupancy::Holds => {
                let kept = kept_path(&self.path, &self.token);
                if kept.symlink_metadata().is_ok() {
                    let message = "the replaced directory would be kept under this name, which already exists";
                    return Err(SourceError::engine(Code::TargetFailed, shown(&kept), message));
                }
                RenameFlags::EXCHANGE
            }
        };
        before(Step::TakeName)?;
        renameat_with(CWD, &self.staging.path, CWD, &self.path, how).map_err(failed)?;
        // What has the staging name now, if anything, is the old folder, which is nobody's to remove.
        self.staging.is_there = false;
        Ok(())
    }

    /// Gives the replaced folder, if there is one, the name under which it is kept.
    fn keep_old(&self, before: &mut BeforeStep<'_>) -> Result<Vec<Finding>, SourceError> {
        if self.occupancy != Occupancy::Holds {
            return Ok(Vec::new());
        }
        let kept = kept_path(&self.path, &self.token);
        let renamed = before(Step::KeepOld).and_then(|()| {
            let renamed = renameat_with(CWD, &self.staging.path, CWD, &kept, RenameFlags::NOREPLACE);
            renamed.map_err(|error| target_failed(&kept, "failed to rename the directory to this name", error.into()))
        });
        let name = if renamed.is_ok() { &kept } else { &self.staging.path };
        let message = format!("the replaced directory is kept as {}", name.display());
        let mut findings = vec![Finding { severity: Severity::Info, subject: shown(&self.path), message }];
        findings.extend(warning_after_publish(&self.path, renamed, |error| {
            format!("the replaced directory still has the name of the staging directory: {error}")
        })?);
        Ok(findings)
    }
}

/// A step that changes names. Tests stop before one, or make it fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The tree takes the target's name.
    TakeName,
    /// The replaced folder gets the name under which it is kept.
    KeepOld,
    /// Names are made durable.
    SyncFolder,
}

/// Called before each step. An error is the step's own; being stopped is the end.
type BeforeStep<'a> = dyn FnMut(Step) -> Result<(), SourceError> + 'a;

impl Load for FilesLoad {
    fn load(&self, _lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        if class.name != record::CLASS {
            return Err(SourceError::engine(Code::Damaged, &class.name, "a file source has no such class"));
        }
        self.with(|builder| {
            let mut take = |fed: &FeedRecord<'_>| {
                let record = record::parse(fed).map_err(|error| refused(record::CLASS, error.into()))?;
                let (FileRecord::Entry(super::entry::Entry { path, .. }, _) | FileRecord::Piece(path, ..)) = &record;
                let subject = path.to_string();
                builder.take(record).map_err(|error| refused(&subject, error))
            };
            feed(&mut take)
        })
    }

    fn after_data(&self) -> Result<Vec<Finding>, SourceError> {
        self.with(|builder| {
            builder.finish().map_err(|error| refused(&shown(&self.path), error))?;
            Ok(withheld(&shown(&self.path), &builder.withheld))
        })
    }

    fn allowed(&self) -> Vec<(String, u64)> {
        let withheld = self.with(|builder| builder.withheld.len() as u64);
        if withheld > 0 { vec![(record::CLASS.to_owned(), withheld)] } else { Vec::new() }
    }

    fn rejected(&self, _: &ClassSchema) -> Option<RecordFilter<'_>> {
        let rejected = self.with(|builder| builder.rejected.clone());
        if rejected.is_empty() {
            return None;
        }
        Some(Box::new(move |fed| match record::parse(fed) {
            Ok(FileRecord::Entry(super::entry::Entry { path, .. }, _) | FileRecord::Piece(path, ..)) => {
                rejected.contains_key(&path)
            }
            Err(_) => false,
        }))
    }

    fn finish(&self, expected: &[NativeBlob], found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        let mut comparison = Comparison::exact(expected, found);
        for (path, reason) in self.with(|builder| builder.rejected.clone()) {
            let (expected, reason) = (Some("an entry".to_owned()), Some(reason));
            comparison.differences.push(Difference {
                object: path.to_string(),
                expected,
                reason,
                ..Difference::default()
            });
        }
        Ok(comparison)
    }

    fn publish_unless_replacing(mut self: Box<Self>) -> Result<Ending, SourceError> {
        if self.occupancy != Occupancy::Holds {
            return self.publish().map(Ending::Published);
        }
        let aside = companion(&self.path, &format!(".incomplete-{}", self.token));
        renameat_with(CWD, &self.staging.path, CWD, &aside, RenameFlags::NOREPLACE)
            .and_then(|()| self.with(|builder| rustix::fs::syncfs(builder.root())))
            .map_err(|error| {
                target_failed(&aside, "failed to keep the restored files under this name", error.into())
            })?;
        self.staging.is_there = false;
        let [name, kept, new] = [&self.path, &kept_path(&self.path, &self.token), &aside].map(|it| shell_word(it));
        let swap = if aside.parent() == Some(&self.path) {
            format!("cp -a --backup {new}/. {name}")
        } else {
            format!("mv {name} {kept} && mv {new} {name}")
        };
        Ok(Ending::SetAside(SetAside { name: shown(&aside), swap }))
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let allowed: Allowed = self.with(|builder| Arc::new(builder.withheld.clone()));
        Ok(Box::new(FilesSource::new(FilesLocation::new(&self.staging.path)).allowing(allowed)))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.publish_with(&mut |_| Ok(()))
    }

    fn abandon(mut self: Box<Self>) -> Result<(), SourceError> {
        let path = self.staging.path.clone();
        self.staging.remove().map_err(|error| target_failed(&path, "failed to remove the staging directory", error))
    }
}

/// What entries could not be given, in sentences.
fn withheld(subject: &str, withheld: &BTreeMap<TreePath, Withheld>) -> Vec<Finding> {
    let count = |lacks: fn(&&Withheld) -> bool| withheld.values().filter(lacks).count();
    let sentences = [
        (count(|entry| entry.owner.is_some()), "are owned by the restoring user instead of their original owners"),
        (
            count(|entry| entry.bits != 0),
            "lost their setuid or setgid bit, because their owner or group could not be restored",
        ),
        (
            count(|entry| entry.xattrs.is_some()),
            "lack extended attributes or ACLs that this file system or user can't set",
        ),
    ];
    let told = sentences.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| Finding {
        severity: Severity::Warning,
        subject: subject.to_owned(),
        message: format!("{count} entries {what}"),
    });
    told.collect()
}

fn refused(subject: &str, error: BuildError) -> SourceError {
    let (code, message) = match &error {
        BuildError::Malformed(_) => (Code::Damaged, "a record is malformed"),
        BuildError::Io(io) => match io.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
                (Code::NoSpace, "the target volume is full")
            }
            _ => (Code::TargetFailed, "the target's file system returned an error"),
        },
    };
    SourceError::Engine { code, subject: subject.into(), message: message.into(), source: Some(Box::new(error)) }
}

#[cfg(test)]
mod tests;
