//! Verifies every stored copy, and compares it with the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::Failure;
use strongroom_repository::manifests::Manifests;

use super::references::References;
use super::{Checked, Finding, Severity, Stored, VerifyReport, VerifyRequest};
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::is_in;
use crate::installation::depots::{CatalogSource, StoredCopy};
use crate::read::reader::SnapshotReader;

/// The kind of finding for a copy that was not checked, as when its depot is unreachable.
pub(super) const UNREADABLE_COPY: &str = "unreadable_copy";

/// Verifies all sources, or the one snapshot that the request names.
pub(super) fn check(
    options: &VerifyRequest<'_>,
    client: &Client,
    progress: &Arc<Progress>,
) -> Result<VerifyReport, Failure> {
    let depots = &client.installation().depots;
    client.require_installation().and_then(|()| depots.require_key(client))?;
    let selected = options.snapshot.map(|selector| resolve(client, selector)).transpose()?;
    let options = VerifyRequest { snapshot: selected.as_ref().map(|(_, snapshot)| snapshot.as_str()), ..*options };
    let sources = catalog(client, selected.as_ref())?;
    let (copies, references) = (depots.copies(client, &sources)?, References::new(&options, client, progress)?);
    let mut report = VerifyReport::of_catalog(&sources, &copies);
    let is_listed_as_damaged = |it: &&CatalogSource| it.snapshots.iter().any(|row| !row.damaged_places.is_empty());
    let mut to_check: BTreeSet<SourceId> = sources.iter().filter(is_listed_as_damaged).map(|it| it.id).collect();
    let (mut tracker, mut wrong_key) = (None, None);
    for copy in &copies {
        let held = || sources.iter().filter(|it| copy.replica_of().is_none_or(|only| only == it.id));
        let (opened, is_replica) = (copy.decrypt(client), copy.replica_of().is_some());
        // A progress bar would hide the prompt for the passphrase.
        tracker.get_or_insert_with(|| super::track(client, progress));
        let checked = opened.and_then(|repository| {
            let (depot, manifests, decryptor) = (repository.depot(), repository.manifests(), repository.decryptor());
            let mut checked =
                super::check(&options, &Stored { depot, manifests, decryptor, is_replica }, &references, progress)?;
            // A source of another key domain has its own repository in the same depot.
            let keyring = depot.read_keyring().ok().flatten();
            let belongs =
                |it: &&CatalogSource| is_replica || keyring.as_ref().is_none_or(|keys| !keys.signers(it.id).is_empty());
            checked.findings.extend(
                held().filter(belongs).flat_map(|source| missing_manifests(source, copy.depot_name(), manifests)),
            );
            Ok(checked)
        });
        let has_damage = match &checked {
            Ok(checked) => checked.has_damage(),
            Err(failure) => matches!(failure.code(), Code::Damaged | Code::NotFound | Code::NoRoom),
        };
        to_check.extend(held().filter(|_| has_damage).map(|it| it.id));
        match checked {
            Ok(checked) if is_replica => report.merge(checked, copy.depot_name()),
            Ok(checked) => report = VerifyReport { depots: vec![copy.depot_name().to_owned()], ..checked },
            Err(failure) if !is_replica || matches!(failure.code(), Code::Interrupted | Code::Usage) => {
                return Err(failure);
            }
            Err(failure) => {
                let subjects = held().map(|source| format!("{} in depot {}", source.name, copy.depot_name()));
                report.findings.extend(subjects.map(|it| error(UNREADABLE_COPY, &it, failure.chain().join(": "))));
                wrong_key = wrong_key.or(Some(failure).filter(|failure| failure.code() == Code::WrongKey));
            }
        }
    }
    for source in to_check {
        crate::installation::damage::check(client, source);
    }
    // A key that opens no copy at all is the wrong key, not damage.
    wrong_key.filter(|_| report.depots.is_empty()).map_or(Ok(report), Err)
}

/// The catalog's entries for one snapshot, or for all.
fn catalog(client: &Client, selected: Option<&(SourceId, String)>) -> Result<Vec<CatalogSource>, Failure> {
    let (mut coordinator, mut sources) = (Coordinator::look(client)?, Vec::new());
    let rows = coordinator.sources()?.into_values().chain(coordinator.removed_sources()?);
    for row in rows.filter(|row| selected.is_none_or(|(source, _)| source.to_string() == row.source)) {
        let mut source = CatalogSource::read(&mut coordinator, &row)?;
        source.snapshots.retain(|it| selected.is_none_or(|(_, snapshot)| *snapshot == it.snapshot));
        sources.push(source);
    }
    sources.sort_by_key(|source| source.snapshots.first().map(|newest| newest.cut_wall_us));
    Ok(sources)
}

fn missing_manifests(source: &CatalogSource, depot: &str, manifests: &Manifests) -> Vec<Finding> {
    let stored: BTreeSet<String> =
        manifests.heads().of_source(source.id).map(|it| it.head().snapshot.to_string()).collect();
    let missing = source.snapshots.iter().filter(|row| is_in(row, depot) && !stored.contains(&row.snapshot));
    let messages =
        missing.map(|row| format!("the catalog lists snapshot {} here, but its manifest is missing", row.snapshot));
    messages.map(|message| error("missing_manifest", &source.name, message)).collect()
}

/// The source and the id of a selected snapshot. Only manifests can resolve times and steps back.
fn resolve(client: &Client, selector: &str) -> Result<(SourceId, String), Failure> {
    let located = crate::read::reader::locate(client, selector)?;
    if !selector.contains(['@', '~']) || selector.ends_with("@latest") {
        return Ok((located.source, located.wanted));
    }
    let reader = SnapshotReader::of_copies(client, located)?;
    let head = reader.manifests().select(selector)?.head();
    Ok((head.source, head.snapshot.to_string()))
}

fn error(kind: &str, subject: &str, message: String) -> Finding {
    Finding { severity: Severity::Error, kind: kind.to_owned(), subject: subject.to_owned(), message }
}

impl VerifyReport {
    /// Counts the listed snapshots, and reports those that no copy holds.
    fn of_catalog(sources: &[CatalogSource], copies: &[Arc<dyn StoredCopy>]) -> Self {
        let mut report = Self::default();
        let depots: BTreeSet<&str> = copies.iter().map(|it| it.depot_name()).collect();
        for source in sources {
            report.snapshots += source.snapshots.len() as u64;
            report.forgotten += source.tombstones.forgotten.count();
            for snapshot in source.snapshots.iter().filter(|it| !depots.iter().any(|depot| is_in(it, depot))) {
                let message = format!("no usable depot holds snapshot {}", snapshot.snapshot);
                report.findings.push(error("no_copy", &source.name, message));
            }
        }
        report
    }

    /// Adds the result of one copy. The references of a snapshot are reported once, however many copies it has.
    fn merge(&mut self, copy: Self, depot: &str) {
        if !self.depots.iter().any(|known| known == depot) {
            self.depots.push(depot.to_owned());
        }
        self.manifests += copy.manifests;
        self.packs += copy.packs;
        self.packs_bytes += copy.packs_bytes;
        self.plain_bytes += copy.plain_bytes;
        self.parts += copy.parts;
        self.blobs += copy.blobs;
        self.records += copy.records;
        self.bytes_read += copy.bytes_read;
        let of_references: Vec<Finding> = copy.references.iter().flat_map(Checked::findings).collect();
        let own = copy.findings.into_iter().filter(|finding| !of_references.contains(finding));
        self.findings.extend(own.map(|it| Finding { subject: format!("depot {depot}, {}", it.subject), ..it }));
        for checked in copy.references {
            if !self.references.iter().any(|known| known.of == checked.of) {
                self.add(checked);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::failed;
    use super::*;

    #[test]
    fn an_unreachable_depot_alone_is_not_called_a_fault() {
        let message = |kinds: &[&str]| {
            let findings = kinds.iter().map(|kind| error(kind, "cmdb", String::new())).collect();
            let failure = failed(&VerifyReport { findings, ..VerifyReport::default() });
            assert_eq!(failure.code(), Code::VerifyFailed);
            failure.to_string()
        };
        assert_eq!(message(&[UNREADABLE_COPY]), "verification is incomplete: not every copy could be read");
        assert_eq!(message(&[UNREADABLE_COPY, "missing_manifest"]), "verification found faults");
    }
}
