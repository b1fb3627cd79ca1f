//! Verifies the chains of journal segments that no snapshot has absorbed. Absorbed intervals are verified with their snapshot.

use std::collections::BTreeSet;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::{ManifestHead, VerifiedManifest};
use strongroom_model::failure::Failure;

use super::{Finding, Severity, Stored};

/// Reads and decrypts every needed segment after the selected snapshots, and reports the first fault of each chain.
pub(super) fn check_segments(stored: &Stored<'_>, selected: &[&VerifiedManifest]) -> Result<Vec<Finding>, Failure> {
    let mut findings = Vec::new();
    let sources: BTreeSet<SourceId> = selected.iter().map(|it| it.head().source).collect();
    for source in sources {
        let bases = || selected.iter().map(|it| it.head()).filter(|head| head.source == source);
        let segments =
            stored.manifests.segments(source, bases().map(|head| head.sequence).min().unwrap_or_default())?;
        for base in bases().filter(|base| segments.count(base.snapshot) > 0 && !is_absorbed(stored, base)) {
            match segments.parts(base.snapshot, stored.decryptor.keys()).find_map(Result::err) {
                Some(failure) if failure.code() == Code::DepotUnreachable => return Err(failure),
                Some(failure) => findings.push(Finding {
                    severity: Severity::Error,
                    kind: "broken_journal".to_owned(),
                    subject: format!("journal of {}", stored.manifests.name(source)),
                    message: format!(
                        "{}; this copy can't recover the rest of that interval",
                        failure.chain().join(": ")
                    ),
                }),
                None => {}
            }
        }
    }
    Ok(findings)
}

fn is_absorbed(stored: &Stored<'_>, base: &ManifestHead) -> bool {
    let next = stored.manifests.heads().of_source(base.source).find(|it| it.head().sequence > base.sequence);
    let absorbed = next.and_then(|next| stored.decryptor.body(next).ok()?.journal());
    absorbed.is_some_and(|journal| journal.base == base.snapshot)
}
