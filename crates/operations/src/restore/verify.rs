//! Verifies snapshots, or the references of a live source.
//!
//! ```text
//!   depot      heads signed and chained · packs present, with the right size and a valid footer
//!   snapshots  roots of head and body agree · every part and blob fetched and its id recomputed · counts; those whose
//!              references are checked are read once for both
//!   journal    absorbed intervals are blobs of their snapshot · other segments are signed, chained and decrypted
//!   references declared, generic, embedded and conventional ones lead to records; --live asks a source instead
//!   --read-data  every byte of every pack: Merkle roots, all frames decrypted
//! ```
//!
//! Findings are gathered, so that one fault does not hide the next. Parts that snapshots share are read once.

mod forgotten;
mod journal;
mod live;
mod references;
mod walk;
mod copies;

use std::path::Path;
use std::sync::Arc;

use references::References;
pub use references::{Checked, broken_references};
use serde::Serialize;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::frame::Decompressor;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::Decryptor;
use strongroom_repository::manifests::Manifests;
use strongroom_repository::reader::PackFile;
use strongroom_repository::{Depot, verify as depot_verify};
pub(crate) use walk::Walk;

use crate::Client;
use crate::installation::observer::Operation;

/// What to verify.
#[derive(Clone, Copy, Debug, Default)]
pub struct VerifyRequest<'a> {
    /// One snapshot's selector. The default is all snapshots.
    pub snapshot: Option<&'a str>,
    /// Check the references of this live source instead: its name or URL.
    pub live: Option<&'a str>,
    /// A snapshot to compare with. Violations that it does not have are errors.
    pub against: Option<&'a str>,
    /// A file with reference rules, instead of the profile's.
    pub rules: Option<&'a Path>,
    /// Examples to report for each kind of violation.
    pub examples: usize,
    /// A file with the live source's password.
    pub password_file: Option<&'a Path>,
    /// Parallel connections to the live source.
    pub readers: Option<usize>,
    /// Also read every byte of every pack.
    pub read_data: bool,
    /// Also report the profile's rules that apply to nothing.
    pub report_unused_rules: bool,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Informational.
    Info,
    /// Needs attention.
    Warning,
    /// Required data is missing or corrupt.
    Error,
}

/// Something that verification found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Finding {
    pub severity: Severity,
    pub kind: String,
    pub subject: String,
    pub message: String,
}

/// The result of a verification.
#[derive(Default, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct VerifyReport {
    pub ok: bool,
    pub snapshots: u64,
    /// The snapshots that were forgotten, and so are not verified.
    pub forgotten: u64,
    /// In a cluster: the depots that were read. All counts but `snapshots` include every copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub depots: Vec<String>,
    pub manifests: u64,
    pub packs: u64,
    pub packs_bytes: u64,
    /// What the packs' frames hold, uncompressed; 0 unless every byte was read.
    pub plain_bytes: u64,
    pub parts: u64,
    pub blobs: u64,
    pub records: u64,
    pub references_broken: u64,
    pub references: Vec<Checked>,
    pub bytes_read: u64,
    pub findings: Vec<Finding>,
    pub duration_ms: u64,
}

/// Verifies one snapshot, all snapshots, or a live source.
pub fn verify(client: &Client, options: &VerifyRequest<'_>) -> Result<VerifyReport, Failure> {
    let began = client.clock.monotonic();
    if options.against.is_some() && options.snapshot.is_none() && options.live.is_none() {
        return Err(Failure::new(Code::Usage, "--against needs one snapshot, or --live, to compare"));
    }
    let progress = Arc::new(Progress::default());
    let mut summary = match options.live {
        Some(source) => live::check(options, client, source, &progress)?,
        None => copies::check(options, client, &progress)?,
    };
    summary.ok = summary.findings.iter().all(|finding| finding.severity != Severity::Error);
    summary.duration_ms = text::ms(client.clock.monotonic().since(began));
    Ok(summary)
}

fn track(client: &Client, progress: &Arc<Progress>) -> Box<dyn crate::installation::observer::Tracker> {
    client.track(Operation::Verify, "verifying".to_owned(), progress)
}

/// One repository, opened with its key.
struct Stored<'a> {
    depot: &'a Depot,
    manifests: &'a Manifests,
    decryptor: &'a Decryptor,
    /// Whether it is one of several copies. A substitute depot gets a full snapshot before the earlier ones, and the
    /// catalog knows which of them it should have.
    is_replica: bool,
}

impl Stored<'_> {
    fn rate(&self, finding: &depot_verify::Finding) -> Finding {
        let mut rated = Finding::from(finding);
        if forgotten::is_about_unneeded_manifest(self.manifests.heads(), finding) {
            rated.mark_as_forgotten();
        }
        rated
    }

    fn is_expected(&self, finding: &depot_verify::Finding) -> bool {
        let depot_verify::Finding::MissingManifest { source, sequence } = *finding else { return false };
        let heads = self.manifests.heads().verified.iter().map(VerifiedManifest::head);
        let next = heads.filter(|it| it.source == source && it.sequence > sequence).min_by_key(|it| it.sequence);
        self.is_replica && next.is_some_and(|head| head.restarts_packs)
    }
}

fn check(
    options: &VerifyRequest<'_>,
    stored: &Stored<'_>,
    checks: &References<'_>,
    progress: &Arc<Progress>,
) -> Result<VerifyReport, Failure> {
    let Stored { depot, manifests, decryptor, .. } = *stored;
    manifests.read_all()?;
    let selected = match options.snapshot {
        Some(selector) => vec![manifests.select(selector)?],
        None => manifests.by_time(),
    };
    let what = || "can't verify the depot";
    let before = decryptor.reads();
    let report = depot_verify::verify_heads(depot, manifests.heads(), Some(decryptor.keys())).attempt(what)?;
    let mut summary = VerifyReport {
        forgotten: manifests.sources().into_iter().map(|source| manifests.hidden_count(source)).sum(),
        manifests: report.manifests as u64,
        packs: report.packs as u64,
        packs_bytes: report.bytes,
        findings: report.findings.iter().filter(|it| !stored.is_expected(it)).map(|it| stored.rate(it)).collect(),
        ..VerifyReport::default()
    };
    if options.read_data {
        let known = manifests.heads().packs();
        let scrubbed = depot_verify::scrub(depot, &known, &mut |_, _| {}).attempt(what)?;
        summary.findings.extend(scrubbed.findings.iter().map(Finding::from));
        open_all_frames(depot, decryptor, &mut summary)?;
    }
    let unneeded = forgotten::unneeded_packs(manifests.heads());
    summary.findings.iter_mut().filter(|it| unneeded.contains(&it.subject)).for_each(Finding::mark_as_forgotten);
    summary.findings.extend(journal::check_segments(stored, &selected)?);
    let mut walk = Walk::new(decryptor, manifests, Arc::clone(progress));
    let against = options.against.map(|selector| manifests.select(selector)).transpose()?;
    let baseline = against.map(|manifest| checks.baseline(decryptor, manifests, manifest)).transpose()?;
    for manifest in selected {
        summary.snapshots += 1;
        summary.findings.extend(crate::read::suspect::missed_changes(manifests, manifest.head()).map(|message| {
            Finding {
                severity: Severity::Warning,
                kind: "changes_missed".into(),
                subject: manifest.head().snapshot.to_string(),
                message,
            }
        }));
        if !is_checked(options, manifests, manifest) {
            walk.snapshot(manifest);
            continue;
        }
        let against = against.map(|manifest| manifest.head().snapshot.to_string());
        match checks.of_snapshot(decryptor, manifests, manifest, against, baseline.as_ref()) {
            Ok((checked, read)) => {
                summary.add(checked);
                walk.was_read(manifest, read);
            }
            // The walk reports unreadable data. Any other failure must become a finding too.
            Err(failure) => {
                let known = walk.findings().len();
                walk.snapshot(manifest);
                let found = walk.findings().get(known..).unwrap_or_default();
                summary.findings.extend(references::not_checked(manifest.head().snapshot, failure, found)?);
            }
        }
    }
    if progress.stop.load(std::sync::atomic::Ordering::Relaxed) {
        return Err(Failure::new(Code::Interrupted, "the verification was stopped"));
    }
    (summary.parts, summary.blobs, summary.records) = walk.counts();
    summary.findings.extend(walk.into_findings());
    summary.bytes_read = (decryptor.reads() - before).bytes;
    Ok(summary)
}

/// Whether the references of a snapshot are checked: without a choice, those of each source's newest.
fn is_checked(options: &VerifyRequest<'_>, manifests: &Manifests, manifest: &VerifiedManifest) -> bool {
    let newest = manifests.of_source(manifest.head().source).last().map(|newest| newest.head().snapshot);
    options.snapshot.is_some() || newest == Some(manifest.head().snapshot)
}

impl VerifyReport {
    /// Whether it has errors other than broken references.
    fn has_damage(&self) -> bool {
        let of_references =
            self.references.iter().flat_map(Checked::findings).filter(|it| it.severity == Severity::Error);
        self.findings.iter().filter(|it| it.severity == Severity::Error).count() > of_references.count()
    }

    /// Adds what a check of references found.
    fn add(&mut self, checked: Checked) {
        self.references_broken += checked.broken_references;
        self.findings.extend(checked.findings());
        self.references.push(checked);
    }
}

/// Decrypts every frame of every pack and compares it with the pack's directory.
fn open_all_frames(depot: &Depot, decryptor: &Decryptor, summary: &mut VerifyReport) -> Result<(), Failure> {
    let backend = depot.backend().as_ref();
    let packs = backend.list_packs().attempt(|| "can't list the packs")?.items;
    let mut decompressor = Decompressor::new().attempt(|| "can't decompress")?;
    for stored in packs {
        let opened = PackFile::open(backend, stored.pack, decryptor.keys()).and_then(|file| {
            let directory = file.directory(&mut decompressor)?;
            for (number, info) in (0..).zip(directory.frames()) {
                file.frame(&directory, number, info, &mut decompressor)?;
                summary.plain_bytes += u64::from(info.plain_len);
            }
            Ok(())
        });
        if let Err(error) = opened {
            summary.findings.push(Finding {
                severity: Severity::Error,
                kind: "unreadable_pack".into(),
                subject: stored.pack.to_string(),
                message: format!("pack {} can't be read in full: {error}", stored.pack),
            });
        }
    }
    Ok(())
}

impl Finding {
    fn mark_as_forgotten(&mut self) {
        self.severity = Severity::Warning;
        self.message.push_str("; only forgotten snapshots need it");
    }
}

impl From<&depot_verify::Finding> for Finding {
    fn from(finding: &depot_verify::Finding) -> Self {
        let severity = if finding.is_fault() { Severity::Error } else { Severity::Info };
        let subject = finding.pack().map_or_else(|| "depot".to_owned(), |pack| pack.to_string());
        Self { severity, kind: finding.kind().to_owned(), subject, message: finding.to_string() }
    }
}

/// The failure that a verification with errors ends with. Corruption takes precedence over broken references.
pub fn failed(summary: &VerifyReport) -> Failure {
    let errors: Vec<&Finding> = summary.findings.iter().filter(|it| it.severity == Severity::Error).collect();
    if !errors.is_empty() && errors.iter().all(|it| it.kind == copies::UNREADABLE_COPY) {
        return Failure::new(Code::VerifyFailed, "verification is incomplete: not every copy could be read").advise(
            "The findings name the depots and the causes. Check them with `strongroom status`, then verify again.",
        );
    }
    let new_errors = |checked: &Checked| checked.broken.iter().any(|broken| broken.new.is_some_and(|new| new > 0));
    if summary.has_damage() || !summary.references.iter().any(new_errors) {
        return Failure::new(Code::VerifyFailed, "verification found faults");
    }
    Failure::new(Code::VerifyFailed, "some references are broken that were intact in the baseline snapshot")
        .advise("Look up the listed records with `find`, and restore the missing ones from the older snapshot.")
}
