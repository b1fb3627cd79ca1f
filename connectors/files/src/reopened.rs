//! Names the entries that `--replace` makes accessible to users who can't access them now.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::ClassReader;
use strongroom_core::record::ClassSchema;

use super::directories::{look, open_file, open_folder};
use super::entry::{Attributes, Entry, Kind};
use super::findings::Findings;
use super::path::TreePath;
use super::record::{self, FileRecord};
use super::xattrs;

/// The permissions of the group and of others, setuid and setgid.
const SHARING_BITS: u32 = 0o6077;
const GROUP_BITS: u32 = 0o070;

/// Compares the snapshot's entries with those below `root`.
pub(super) fn findings(
    root: &OwnedFd,
    class: &ClassSchema,
    records: &ClassReader<'_>,
) -> Result<Vec<Finding>, SourceError> {
    let findings = Findings::default();
    records(class, &mut |fed| {
        // The load reports a malformed record.
        if let Ok(FileRecord::Entry(entry, _)) = record::parse(fed)
            && let Some(change) = current(root, &entry).and_then(|now| widening(&now, &entry.attributes))
        {
            let Finding { severity, subject, message } = Caveat::ReopensAccess.finding(entry.path.to_string(), change);
            findings.note(severity, &subject, message);
        }
        Ok(())
    })?;
    Ok(findings.into_list())
}

/// The attributes of the file or directory that an entry replaces.
fn current(root: &OwnedFd, entry: &Entry) -> Option<Attributes> {
    let (parent, name) = entry.path.split().unwrap_or_else(|| (TreePath::root(), OsStr::new(".")));
    let parent = open_folder(root, &parent).ok()?;
    let stat = look(&parent, name).ok()?;
    (matches!(entry.kind, Kind::File | Kind::Folder) && Kind::of(&stat) == Some(entry.kind)).then(|| Attributes {
        xattrs: open_file(&parent, name).and_then(|file| xattrs::read(&file)).unwrap_or_default(),
        ..Attributes::of(&stat)
    })
}

fn widening(now: &Attributes, restored: &Attributes) -> Option<String> {
    let mut changes = Vec::new();
    if restored.mode & !now.mode & SHARING_BITS != 0 {
        changes.push(format!("mode {:04o} instead of {:04o}", restored.mode, now.mode));
    }
    if restored.uid != now.uid && restored.uid != 0 {
        changes.push(format!("owner {} instead of {}", restored.uid, now.uid));
    }
    if restored.gid != now.gid && restored.mode & GROUP_BITS != 0 {
        changes.push(format!("group {} instead of {}", restored.gid, now.gid));
    }
    if acls(restored) != acls(now) {
        changes.push("another ACL".to_owned());
    }
    (!changes.is_empty()).then(|| format!("the snapshot has {}", changes.join(", ")))
}

fn acls(attributes: &Attributes) -> Vec<(&[u8], &[u8])> {
    let all = xattrs::parse(&attributes.xattrs).unwrap_or_default();
    all.into_iter().filter(|(name, _)| name.starts_with(b"system.posix_acl_")).collect()
}
