//! Reads from a manifest what its backup could not see or check.

use strongroom_connector::caveat::{Caveat, UNREADABLE};
use strongroom_connector::source::Finding;
use strongroom_core::manifest::{self, ManifestBody, Severity};

/// The findings that every restore plan repeats: what the snapshot lacks, and what its backup could not confirm.
pub fn of_snapshot(body: &ManifestBody) -> Vec<Finding> {
    let repeated = |it: &manifest::Finding| match (it.severity, Caveat::of(&it.message)) {
        (Severity::Error, _) => Some(Finding::incomplete(&it.subject, format!("at backup: {}", it.message))),
        (Severity::Warning, Some(_)) => Some(Finding::warning(&it.subject, &it.message)),
        (Severity::Info, Some(_)) => Some(Finding::note(&it.subject, &it.message)),
        (_, None) => None,
    };
    body.findings.iter().filter_map(repeated).collect()
}

/// The classes that were too damaged to be captured.
pub fn unreadable(body: &ManifestBody) -> impl Iterator<Item = &str> {
    let classes = body.classes.iter().filter(|it| it.reason.as_ref().is_some_and(|it| it.starts_with(UNREADABLE)));
    classes.map(|class| class.name.as_str())
}

/// What the backup could not confirm.
pub fn unconfirmed(body: &ManifestBody) -> Vec<&manifest::Finding> {
    body.findings.iter().filter(|it| Caveat::of(&it.message) == Some(Caveat::NotConfirmed)).collect()
}
