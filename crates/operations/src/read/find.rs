//! Looks records up by key, in one snapshot or through all snapshots of a source.
//!
//! Later lookups reuse the tree nodes that earlier ones read, unless the request is `cold`.

use std::time::Duration;

use serde::Serialize;
use strongroom_backup::snapshot::view::{
    ClassView, Fields, FoundRecord, KeyTextError, SnapshotView, ViewError, parse_key,
};
use strongroom_core::error::Code;
use strongroom_core::id::{RecordDigest, SnapshotId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::tree::reader::TreeReader;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::backend;
use strongroom_repository::decryptor::{Decryptor, OpenSnapshot};
use strongroom_repository::manifests::Manifests;
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SnapshotReader;
use crate::read::record_names::split;
use crate::read::record_selector;
pub use crate::read::record_selector::NOT_FOUND;

/// The records to look up.
pub struct FindRequest<'a> {
    /// The snapshot's selector.
    pub snapshot: &'a str,
    /// Each as `CLASS:KEY`, `CLASS:COLUMN=VALUE` or `CLASS:NAME`.
    pub records: &'a [String],
    /// Follow each record through all snapshots of the source.
    pub history: bool,
    /// Drop the cache before each lookup.
    pub cold: bool,
}

/// The result of a lookup.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Answer {
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    pub source: String,
    pub records: Vec<Record>,
    /// The cost of all lookups.
    pub stats: Stats,
    /// The cost of opening the snapshot, before the first lookup.
    pub opening: Stats,
}

/// One record that was looked up.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Record {
    pub class: String,
    pub key: String,
    pub found: bool,
    pub digest: Option<RecordDigest>,
    /// Values by column: text, number, null, or `\x` and hexadecimal digits.
    pub fields: Option<Fields>,
    pub depot_reads: u64,
    pub duration_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<Version>>,
}

/// A version of a record, valid from one snapshot onwards.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Version {
    pub snapshot: SnapshotId,
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    #[schemars(extend("enum" = ["added", "changed", "removed"]))]
    pub change: &'static str,
    pub digest: Option<RecordDigest>,
    /// Values by column: text, number, null, or `\x` and hexadecimal digits.
    pub fields: Option<Fields>,
}

/// The cost of a lookup.
#[derive(Clone, Copy, Default, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Stats {
    pub depot_reads: u64,
    pub depot_bytes: u64,
    pub duration_ms: f64,
}

/// Counts reads of the depot and time from a moment on.
struct Meter<'a> {
    client: &'a Client,
    decryptor: &'a Decryptor,
    reads: backend::Reads,
    began: strongroom_platform::clock::MonotonicTime,
}

impl<'a> Meter<'a> {
    fn start(client: &'a Client, decryptor: &'a Decryptor) -> Self {
        Self { client, decryptor, reads: decryptor.reads(), began: client.clock.monotonic() }
    }

    fn stop(&self) -> Stats {
        let took: Duration = self.client.clock.monotonic().since(self.began);
        let reads = self.decryptor.reads() - self.reads;
        Stats { depot_reads: reads.reads, depot_bytes: reads.bytes, duration_ms: text::fine_ms(took) }
    }
}

/// Looks records up.
pub fn find(client: &Client, options: &FindRequest<'_>) -> Result<Answer, Failure> {
    find_in(client, &SnapshotReader::open(options.snapshot, client)?, options)
}

/// The same, among snapshots that are open already.
pub(crate) fn find_in(client: &Client, reader: &SnapshotReader, options: &FindRequest<'_>) -> Result<Answer, Failure> {
    let (manifests, decryptor) = (reader.manifests(), reader.decryptor());
    // Reading manifests does not count as a cost of opening.
    manifests.select(&crate::read::point::anchor(options.snapshot))?;
    let meter = Meter::start(client, decryptor);
    let mut snapshot = reader.snapshot(client, options.snapshot)?;
    let manifest = &snapshot.manifest.clone();
    snapshot.view()?;
    let opening = meter.stop();
    let mut keys = Vec::new();
    let view = snapshot.view()?;
    for selector in options.records {
        let known = if options.history { last_matching(reader, manifest, selector)? } else { None };
        keys.extend(known.map_or_else(|| record_selector::resolve(&view, selector), Ok)?);
    }
    let options = &FindRequest { records: &keys, ..*options };
    let mut records = search(options, client, decryptor, &mut snapshot)?;
    let stats = records.iter().fold(Stats::default(), |sum, (_, stats)| Stats {
        depot_reads: sum.depot_reads + stats.depot_reads,
        depot_bytes: sum.depot_bytes + stats.depot_bytes,
        duration_ms: sum.duration_ms + stats.duration_ms,
    });
    if options.history {
        for (record, _) in &mut records {
            record.history = Some(history(decryptor, manifests, manifest, record)?);
        }
    }
    let secrets = crate::read::secret_columns::of(reader, &snapshot)?;
    for (Record { class, fields, history, .. }, _) in &mut records {
        let (secrets, versions) = (secrets.class(class), history.iter_mut().flatten());
        versions.filter_map(|it| it.fields.as_mut()).chain(fields).for_each(|fields| secrets.mark(fields));
    }
    let eraser = decryptor.eraser(manifests, manifest.head().source)?;
    if records.iter().any(|(record, _)| eraser.keys(&record.class).contains(&record.key)) {
        crate::read::reader::note_erasures(client, &snapshot);
    }
    crate::read::reader::note_omitted_columns(client, &snapshot, |class| {
        records.iter().any(|(it, _)| it.class == class)
    });
    Ok(Answer {
        snapshot: manifest.head().snapshot,
        point: RecoveryPoint::of(&snapshot),
        source: manifests.name(manifest.head().source),
        records: records.into_iter().map(|(record, _)| record).collect(),
        stats,
        opening,
    })
}

/// The records with these columns or this name, in the newest snapshot up to `last` that has any.
fn last_matching(
    reader: &SnapshotReader,
    last: &VerifiedManifest,
    selector: &str,
) -> Result<Option<Vec<String>>, Failure> {
    let (manifests, head) = (reader.manifests(), last.head());
    let chain: Vec<_> = manifests.range(head.source, 0..=head.sequence)?;
    for manifest in chain.into_iter().rev() {
        match record_selector::matching(&reader.decryptor().snapshot(manifests, manifest)?.view()?, selector) {
            Ok(Some(found)) if found.is_empty() => {}
            // An older snapshot may lack the class or the column.
            Err(failure) if [Code::NotFound, Code::Usage].contains(&failure.code()) => break,
            found => return found,
        }
    }
    Ok(None)
}

fn search(
    options: &FindRequest<'_>,
    client: &Client,
    decryptor: &Decryptor,
    snapshot: &mut OpenSnapshot,
) -> Result<Vec<(Record, Stats)>, Failure> {
    let mut found = Vec::with_capacity(options.records.len());
    if options.cold {
        for wanted in options.records {
            snapshot.store.read_anew(decryptor.fresh_reader());
            let view = snapshot.view()?;
            // The view reads the schemas; the search begins with nothing read but these.
            found.extend(search_warm(std::slice::from_ref(wanted), client, decryptor, &view)?);
        }
        return Ok(found);
    }
    search_warm(options.records, client, decryptor, &snapshot.view()?)
}

/// Looks records up one after another, each profiting from those before.
fn search_warm(
    wanted: &[String],
    client: &Client,
    decryptor: &Decryptor,
    view: &SnapshotView<'_, DepotStore>,
) -> Result<Vec<(Record, Stats)>, Failure> {
    let mut readers: Vec<(&str, TreeReader<'_, DepotStore>)> = Vec::new();
    let mut found = Vec::with_capacity(wanted.len());
    for wanted in wanted {
        let meter = Meter::start(client, decryptor);
        let (class, key) = split(view, wanted)?;
        let at = readers.iter().position(|(name, _)| *name == class.name()).unwrap_or_else(|| {
            readers.push((class.name(), class.reader()));
            readers.len() - 1
        });
        let what = || format!("can't look up {wanted}");
        let Some((_, reader)) = readers.get_mut(at) else { continue };
        let record = lookup(&class, reader, key).map_err(|error| lookup_failure(what(), error))?;
        let fields = record.as_ref().map(|record| fields(&class, record)).transpose().attempt(what)?;
        let stats = meter.stop();
        let record = Record {
            class: class.name().to_owned(),
            key: key.to_owned(),
            found: record.is_some(),
            digest: record.map(|record| record.digest),
            fields,
            depot_reads: stats.depot_reads,
            duration_ms: stats.duration_ms,
            history: None,
        };
        found.push((record, stats));
    }
    Ok(found)
}

pub(crate) fn lookup<'v>(
    class: &ClassView<'v, DepotStore>,
    reader: &mut TreeReader<'v, DepotStore>,
    key: &str,
) -> Result<Option<FoundRecord>, ViewError> {
    for key in parse_key(class.schema(), key)? {
        let found = class.find(reader, &key)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn fields(class: &ClassView<'_, DepotStore>, record: &FoundRecord) -> Result<Fields, ViewError> {
    let large = class.large_values(&record.record)?;
    Fields::new(class.schema(), &record.record, &large)
}

/// The versions of a record through all snapshots of the source: an entry wherever it changed.
fn history(
    decryptor: &Decryptor,
    manifests: &Manifests,
    manifest: &VerifiedManifest,
    record: &Record,
) -> Result<Vec<Version>, Failure> {
    let mut versions: Vec<Version> = Vec::new();
    let mut root = None;
    for other in manifests.history(manifest.head().source)? {
        let snapshot = decryptor.stored_snapshot(manifests, other)?;
        let entry = snapshot.body.classes.iter().find(|entry| entry.name == record.class && entry.captured);
        if root.is_some() && entry.map(|entry| entry.root) == root {
            continue;
        }
        let stored_root = entry.map(|entry| entry.root);
        let snapshot = decryptor.erase(manifests, snapshot, Some(&record.class))?;
        let view = snapshot.view()?;
        if view.leaves_out(&record.class) {
            // The record's state in this snapshot is unknown.
            continue;
        }
        root = stored_root;
        let what = || format!("can't look up {}:{} in snapshot {}", record.class, record.key, other.head().snapshot);
        let found = match view.class(&record.class) {
            Ok(class) => lookup(&class, &mut class.reader(), &record.key)
                .and_then(|found| found.map(|found| Ok((found.digest, fields(&class, &found)?))).transpose())
                .attempt(what)?,
            Err(ViewError::NoClass { .. }) => None,
            Err(error) => return Err(error).attempt(what),
        };
        let before = versions.last().and_then(|version| version.digest);
        let change = match (before, found.as_ref().map(|(digest, _)| *digest)) {
            (None, Some(_)) => "added",
            (Some(_), None) => "removed",
            (Some(before), Some(now)) if before != now => "changed",
            _ => continue,
        };
        let (digest, fields) = found.map_or((None, None), |(digest, fields)| (Some(digest), Some(fields)));
        let head = other.head();
        versions.push(Version { snapshot: head.snapshot, started: head.started.to_rfc3339(), change, digest, fields });
    }
    Ok(versions)
}

/// Adds the key syntax to the error for a malformed key.
fn lookup_failure(what: String, error: ViewError) -> Failure {
    let next = match &error {
        ViewError::Key(KeyTextError::Keyless { class }) => {
            format!("List its records with `strongroom ls latest {class}`.")
        }
        ViewError::Key(_) => {
            "Give one value for each column of the key, percent-encoded, joined by commas: CLASS:A,B%2CC.".to_owned()
        }
        _ => return Failure::because(error.code(), what, error),
    };
    Failure::because(error.code(), what, error).advise(next)
}
