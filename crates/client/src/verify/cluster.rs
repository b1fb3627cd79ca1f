//! Verifies every copy in a cluster: each source's repository in each depot that the catalog names for it.

use std::sync::Arc;

use strongroom_backup::capture::Progress;
use strongroom_core::error::Code;
use strongroom_proto::operators::v1::SnapshotRow;

use super::references::References;
use super::{Checked, Finding, Severity, Stored, VerifyReport, VerifyRequest};
use crate::Client;
use crate::coordinator::Coordinator;
use crate::failure::Failure;
use crate::reader::SnapshotReader;
use crate::reader::cluster::{CatalogSource, Depots, find, holders, is_in};
use crate::repository::RepositoryReader;

/// Verifies all sources, or the one snapshot that the request names.
pub(super) fn check(
    options: &VerifyRequest<'_>,
    client: &Client,
    progress: &Arc<Progress>,
) -> Result<VerifyReport, Failure> {
    let depots = Depots::new(client)?;
    let mut coordinator = Coordinator::look(client)?;
    let selected = options.snapshot.map(|selector| resolve(client, selector)).transpose()?;
    let options = VerifyRequest { snapshot: selected.as_deref(), ..*options };
    let mut sources: Vec<CatalogSource> = if let Some(id) = &selected {
        let (mut source, snapshot) = find(&mut coordinator, id)?;
        source.snapshots = vec![snapshot];
        vec![source]
    } else {
        let rows = coordinator.sources()?.into_values().chain(coordinator.removed_sources()?);
        rows.map(|row| CatalogSource::read(&mut coordinator, &row)).collect::<Result<_, _>>()?
    };
    let is_alone = sources.len() == 1;
    for source in &mut sources {
        match source.declare_reader(client, &mut coordinator) {
            // Its depots refuse it too, which is a finding. The other sources are verified.
            Err(failure) if failure.code() == Code::ResidencyRefused && !is_alone => {
                client.warn(format!("{failure}. {}", failure.next()));
            }
            declared => declared?,
        }
    }
    let references = References::new(&options, client, None, progress)?;
    let run = Run { client, options: &options, depots: &depots, references: &references, progress };
    let (mut report, mut tracker) = (VerifyReport::default(), None);
    let mut wrong_key = None;
    for source in &sources {
        let holders = holders(&mut coordinator, &source.snapshots)?;
        report.snapshots += source.snapshots.len() as u64;
        report.forgotten += source.tombstones.forgotten.count();
        for snapshot in source.snapshots.iter().filter(|it| !holders.iter().any(|depot| is_in(it, &depot.name))) {
            let message = format!("no usable depot holds snapshot {}", snapshot.snapshot);
            report.findings.push(error("no_copy", &source.name, message));
        }
        // Recorded damage may have been repaired by hand.
        let mut needs_check = source.snapshots.iter().any(|it| !it.damaged_places.is_empty());
        for depot in holders {
            // Opening may ask for the passphrase, which must come before the progress display.
            let opened = run.depots.open(run.client, source, &depot);
            tracker.get_or_insert_with(|| super::track(client, progress));
            match opened.and_then(|repository| run.copy(source, &depot.name, &repository)) {
                Ok(copy) => {
                    needs_check |= copy.has_damage();
                    report.merge(copy, &depot.name);
                }
                Err(failure) if matches!(failure.code(), Code::Interrupted | Code::Usage) => return Err(failure),
                Err(failure) => {
                    needs_check |= matches!(failure.code(), Code::Damaged | Code::NotFound | Code::NoRoom);
                    let subject = format!("{} in depot {}", source.name, depot.name);
                    report.findings.push(error("unreadable_copy", &subject, failure.chain().join(": ")));
                    wrong_key = wrong_key.or(Some(failure).filter(|failure| failure.code() == Code::WrongKey));
                }
            }
        }
        if needs_check {
            crate::damage::check(client, source.id);
        }
    }
    // A key that opens nothing is the caller's mistake, not a fault of the backups.
    wrong_key.filter(|_| report.depots.is_empty()).map_or(Ok(report), Err)
}

/// The full id of the snapshot that a selector names.
fn resolve(client: &Client, selector: &str) -> Result<String, Failure> {
    if selector.contains(['@', '~']) && !selector.ends_with("@latest") {
        // Times are those of the signed manifests.
        return Ok(SnapshotReader::open(selector, client)?.manifests().select(selector)?.head().snapshot.to_string());
    }
    Ok(find(&mut Coordinator::look(client)?, selector)?.1.snapshot)
}

fn error(kind: &str, subject: &str, message: String) -> Finding {
    Finding { severity: Severity::Error, kind: kind.to_owned(), subject: subject.to_owned(), message }
}

struct Run<'a> {
    client: &'a Client,
    options: &'a VerifyRequest<'a>,
    depots: &'a Depots,
    references: &'a References<'a>,
    progress: &'a Arc<Progress>,
}

impl Run<'_> {
    /// Verifies one copy, and that it has every snapshot that the catalog says it has.
    fn copy(
        &self,
        source: &CatalogSource,
        depot: &str,
        repository: &RepositoryReader,
    ) -> Result<VerifyReport, Failure> {
        let manifests = repository.manifests();
        let stored =
            Stored { depot: repository.depot(), manifests, decryptor: repository.decryptor(), is_replica: true };
        let mut report = super::check(self.options, &stored, self.references, self.progress)?;
        let is_missing = |row: &&SnapshotRow| is_in(row, depot) && manifests.select(&row.snapshot).is_err();
        for row in source.snapshots.iter().filter(is_missing) {
            let message = format!("the catalog lists snapshot {} here, but its manifest is missing", row.snapshot);
            report.findings.push(error("missing_manifest", &source.name, message));
        }
        Ok(report)
    }
}

impl VerifyReport {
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
