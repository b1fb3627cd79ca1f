//! The `Target` for a file tree: decides whether a directory may be restored into.
//!
//! Nothing under the target's name changes before [`Load::publish`].

use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD};
use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_connector::target::{ClassReader, Load, LoadPlan, Target};
use strongroom_core::error::Code;

use super::directories::open_root;
use super::load::FilesLoad;
use super::location::FilesLocation;
use super::owners::Owners;
use super::{in_place, reopened};

/// What lies under a target's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occupancy {
    /// Nothing.
    Missing,
    /// A folder with nothing in it.
    Empty,
    /// A folder that holds something.
    Holds,
}

/// A place for a restored tree.
#[derive(Clone, Debug)]
pub struct FilesTarget {
    location: FilesLocation,
}

impl FilesTarget {
    /// A target at a location. Nothing is opened yet.
    pub fn new(location: FilesLocation) -> Self {
        Self { location }
    }

    /// A target at `file:PATH`. Nothing is opened yet.
    pub fn from_url(url: &str) -> Result<Self, SourceError> {
        Ok(Self::new(FilesLocation::parse(url)?))
    }

    /// What lies there, if the restore may go there.
    fn permitted(&self, plan: &LoadPlan<'_>) -> Result<(PathBuf, Occupancy), SourceError> {
        if plan.facts.engine != "files" {
            let message = format!("a snapshot of {} can't be restored into a directory", plan.facts.engine);
            let error = SourceError::engine(Code::Usage, self.location.shown(), message);
            return Err(error.advise("Set --to to a target of the same type as the snapshot's source."));
        }
        if plan.options.no_owner || plan.options.no_privileges {
            let error = SourceError::engine(
                Code::Usage,
                self.location.shown(),
                "files are restored with their owners and modes",
            );
            return Err(error.advise(
                "Omit --no-owner and --no-privileges. Files restored by a non-root user are owned by that user.",
            ));
        }
        let (path, occupancy) = examine(&self.location)?;
        let staged = companion(&path, "-");
        let written = staged.parent().unwrap_or(&path);
        rustix::fs::accessat(CWD, written, Access::WRITE_OK, AtFlags::EACCESS).map_err(|error| {
            let next = format!("Create {} as an empty directory that this user can write to.", shown(&path));
            target_failed(written, "this user can't write to it", error.into()).advise(next)
        })?;
        if occupancy == Occupancy::Holds && !plan.over {
            let next = "Restore into a new or empty directory, or replace this one with --replace.";
            return Err(
                SourceError::engine(Code::TargetNotEmpty, shown(&path), "the directory is not empty").advise(next)
            );
        }
        Ok((path, occupancy))
    }
}

impl Target for FilesTarget {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let (path, occupancy) = self.permitted(plan)?;
        let (severity, message) = match occupancy {
            Occupancy::Missing => (Severity::Info, "a new directory is created".to_owned()),
            Occupancy::Empty if in_place::is_needed(&path) => {
                (Severity::Info, "the files are restored into the empty directory".to_owned())
            }
            Occupancy::Empty => (Severity::Info, "the empty directory is replaced".to_owned()),
            Occupancy::Holds => {
                let kept = kept_path(&path, plan.token);
                (Severity::Warning, format!("the directory is replaced; the old one is kept as {}", kept.display()))
            }
        };
        let mut findings = vec![Finding { severity, subject: shown(&path), message }];
        if !rustix::process::geteuid().is_root() {
            let message = "this user is not root: other users' files will be owned by this user";
            findings.push(Finding { severity: Severity::Warning, subject: shown(&path), message: message.into() });
        }
        let owners = plan.blobs.iter().find(|blob| blob.role == "owners");
        let owners: Option<Owners> = owners.and_then(|blob| serde_json::from_slice(&blob.content).ok());
        let differ = owners.map_or_default(|owners| owners.differences());
        findings.extend(differ.into_iter().map(|message| Finding {
            severity: Severity::Warning,
            subject: shown(&path),
            message: format!("owners are restored by numeric ID, and {message}"),
        }));
        Ok(findings)
    }

    fn review(&self, plan: &LoadPlan<'_>, records: &ClassReader<'_>) -> Result<Vec<Finding>, SourceError> {
        match (examine(&self.location)?, plan.classes.first()) {
            ((path, Occupancy::Holds), Some(class)) => {
                let root =
                    open_root(&path).map_err(|error| target_failed(&path, "it can't be opened", error.into()))?;
                reopened::findings(&root, class, records)
            }
            _ => Ok(Vec::new()),
        }
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let (path, occupancy) = self.permitted(plan)?;
        Ok(Box::new(FilesLoad::create(path, occupancy, plan.token)?))
    }
}

/// The absolute path of a target, the links on the way to it resolved, and what is there.
pub(super) fn examine(location: &FilesLocation) -> Result<(PathBuf, Occupancy), SourceError> {
    let failed = |message: &str, error: std::io::Error| target_failed(location.path(), message, error);
    let named = std::path::absolute(location.path()).map_err(|error| failed("the path can't be used", error))?;
    let (Some(above), Some(name)) = (named.parent(), named.file_name()) else {
        return Err(SourceError::engine(Code::Usage, location.shown(), "the path does not name a directory"));
    };
    let above = above.canonicalize().map_err(|error| failed("the parent directory does not exist", error))?;
    let path = above.join(name);
    match path.symlink_metadata() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok((path, Occupancy::Missing)),
        Err(error) => Err(failed("its metadata can't be read", error)),
        Ok(found) if found.is_symlink() => {
            let error = SourceError::engine(Code::TargetFailed, location.shown(), "this is a symbolic link");
            Err(error.advise("Set --to to the directory that the link points to."))
        }
        Ok(found) if !found.is_dir() => {
            Err(SourceError::engine(Code::TargetFailed, location.shown(), "this is not a directory"))
        }
        Ok(_) => {
            let entries = in_place::content(&path).map_err(|error| failed("it can't be listed", error))?;
            Ok((path, if entries.is_empty() { Occupancy::Empty } else { Occupancy::Holds }))
        }
    }
}

/// The name under which a replaced folder is kept.
pub(super) fn kept_path(path: &Path, token: &str) -> PathBuf {
    companion(path, &format!(".before-{token}"))
}

/// A directory of the restore's own: beside the target, or inside one that is filled in place.
pub(super) fn companion(path: &Path, suffix: &str) -> PathBuf {
    if in_place::is_needed(path) { path.join(suffix) } else { with_suffix(path, suffix) }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(super) fn shown(path: &Path) -> String {
    path.display().to_string()
}

/// The error of a target for an error of the file system.
pub(super) fn target_failed(path: &Path, message: &str, error: std::io::Error) -> SourceError {
    let code = match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Code::NoSpace,
        _ => Code::TargetFailed,
    };
    SourceError::Engine { code, subject: shown(path), message: message.into(), source: Some(Box::new(error)) }
}
