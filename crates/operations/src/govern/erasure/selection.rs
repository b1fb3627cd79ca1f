//! Finds the record that is to be erased, in the newest stored snapshot that has it.

use std::collections::BTreeSet;

use strongroom_backup::snapshot::entity::{Entities, EntityRecord};
use strongroom_backup::snapshot::erasure::{Erasure, Sighting, Trace};
use strongroom_backup::snapshot::masking::rules_of;
use strongroom_backup::snapshot::names::NameColumns;
use strongroom_backup::snapshot::view::{SnapshotView, ViewError, parse_key};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::store::DepotStore;

use super::NewErasure;
use crate::Client;
use crate::read::reader::SnapshotReader;
use crate::read::record_names::split;
use crate::read::record_selector;

const UNREADABLE: &str = "can't read the record";

type View<'a> = SnapshotView<'a, DepotStore>;

/// The stored snapshots of a source.
struct History<'a> {
    client: &'a Client,
    reader: &'a SnapshotReader,
    source: SourceId,
}

impl History<'_> {
    /// Reads from one snapshot. Returns `None` if it is damaged.
    fn read<T>(&self, sequence: u64, read: impl FnOnce(&View<'_>) -> Result<T, Failure>) -> Result<Option<T>, Failure> {
        let manifests = self.reader.manifests();
        let Some(manifest) = manifests.with_sequence(self.source, sequence)? else { return Ok(None) };
        tracing::info!(sequence, "searching a snapshot for erased records");
        match self.reader.decryptor().stored_snapshot(manifests, manifest).and_then(|it| read(&it.view()?)) {
            Err(failure) if failure.code() == Code::Damaged => {
                let snapshot = text::short(manifest.head().snapshot);
                self.client.warn(format!("snapshot {snapshot} is skipped: {}", failure.chain().join(": ")));
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Follows records from the last of these snapshots to the first. Bisection finds where their names change.
    fn trace(&self, sequences: &[u64], traces: &mut [Trace]) -> Result<(), Failure> {
        let look_up = |at: usize, traces: &[Trace]| -> Result<Probe, Failure> {
            let sequence = sequences.get(at).copied().unwrap_or_default();
            let sightings = self.read(sequence, |view| {
                traces.iter().map(|it| it.look_up(view)).collect::<Result<Vec<_>, _>>().attempt(|| UNREADABLE)
            })?;
            Ok(Probe { at, sequence, sightings })
        };
        let mut newer = look_up(sequences.len().saturating_sub(1), traces)?;
        let mut pending = vec![look_up(0, traces)?];
        while let Some(older) = pending.pop() {
            if newer.at - older.at > 1 && (older.sightings.is_none() || older.sightings != newer.sightings) {
                let middle = look_up(older.at.midpoint(newer.at), traces)?;
                pending.extend([older, middle]);
                continue;
            }
            for (trace, sighting) in traces.iter_mut().zip(older.sightings.iter().flatten()) {
                trace.step(sighting, older.sequence);
            }
            newer = older;
        }
        Ok(())
    }
}

/// A snapshot that the bisection has read.
struct Probe {
    at: usize,
    sequence: u64,
    /// One for each trace; `None` if the snapshot is damaged.
    sightings: Option<Vec<Sighting>>,
}

/// The search through the snapshots.
struct Selection<'a> {
    new: &'a NewErasure<'a>,
    profile: Profile,
    traces: Vec<Trace>,
    name: Option<String>,
    /// Whether a snapshot has the record, with or without personal data.
    exists: bool,
}

/// The erasure that a request asks for, and the record's name.
pub(super) fn select(
    client: &Client,
    reader: &SnapshotReader,
    source: SourceId,
    new: &NewErasure<'_>,
) -> Result<(Erasure, Option<String>), Failure> {
    let (manifests, decryptor) = (reader.manifests(), reader.decryptor());
    let newest = decryptor.stored_snapshot(manifests, manifests.select(&format!("{source}@latest"))?)?;
    let profile = rules_of(&newest.view()?).attempt(|| "can't read the snapshot's profile")?.unwrap_or_default();
    let profile = decryptor.eraser(manifests, source)?.extended(profile);
    let mut selection = Selection { new, profile, traces: Vec::new(), name: None, exists: false };
    let history = History { client, reader, source };
    let (mut sequences, mut root, mut unknown) = (manifests.uncollected(source), None, None);
    while let Some(&sequence) = sequences.last() {
        let current = manifests.with_sequence(source, sequence)?.map(|it| it.head().root);
        if std::mem::replace(&mut root, current) != current {
            match history.read(sequence, |view| selection.visit(view, sequence)) {
                Err(failure) if failure.code() == Code::NotFound => unknown = unknown.or(Some(failure)),
                Err(failure) => return Err(failure),
                Ok(_) => {}
            }
        }
        if !selection.traces.is_empty() {
            history.trace(&sequences, &mut selection.traces)?;
            break;
        }
        sequences.pop();
    }
    let Selection { profile, traces, name, exists, .. } = selection;
    let (record, source) = (text::shown(new.record), new.source);
    if !exists {
        return Err(unknown.unwrap_or_else(|| {
            Failure::new(Code::NotFound, format!("no stored snapshot of {source} has {record}"))
                .advise(record_selector::NOT_FOUND)
        }));
    }
    if traces.is_empty() {
        return Err(Failure::new(Code::Usage, format!("{record} has no value in a personal column, apart from keys"))
            .advise("Name the personal columns with --column, or mark them as `personal` in the source's profile."));
    }
    let records = traces.into_iter().map(|it| it.record).collect();
    Ok((Erasure { reason: new.reason.to_owned(), profile: profile.name, records }, name))
}

impl Selection<'_> {
    fn visit(&mut self, view: &View<'_>, sequence: u64) -> Result<(), Failure> {
        let mut named = Vec::new();
        for selector in record_selector::resolve_one(view, self.new.record)? {
            let (class, key) = split(view, &selector)?;
            let keys = parse_key(class.schema(), key).map_err(|error| {
                Failure::because(Code::Usage, format!("{} does not name a record", text::shown(&selector)), error)
                    .advise("Write CLASS:KEY, CLASS:NAME or CLASS:COLUMN=VALUE, for a class that has a key.")
            })?;
            for key in keys {
                let found = class.find(&mut class.reader(), &key).attempt(|| UNREADABLE)?;
                named.extend(found.map(|it| EntityRecord { class: class.name().to_owned(), key, record: it.record }));
            }
        }
        let Some(first) = named.first() else { return Ok(()) };
        self.exists = true;
        self.mark_columns(view, &first.class)?;
        self.start(view, sequence, &named).attempt(|| UNREADABLE)
    }

    fn mark_columns(&mut self, view: &View<'_>, class: &str) -> Result<(), Failure> {
        let schema = view.class(class).attempt(|| UNREADABLE)?.schema();
        for name in self.new.columns {
            let column = schema.column_ignoring_case(name.trim()).ok_or_else(|| {
                let known: Vec<&str> = schema.columns.iter().map(|it| it.name.as_str()).collect();
                Failure::new(Code::Usage, format!("the class {class} has no column {}", text::shown(name)))
                    .advise(format!("Its columns are {}.", known.join(", ")))
            })?;
            let rule = self.profile.classes.entry(class.to_owned()).or_default();
            rule.personal.get_or_insert_default().push(column.name.clone());
        }
        Ok(())
    }

    /// Starts to trace these records, and the other parts of their entity.
    fn start(&mut self, view: &View<'_>, sequence: u64, named: &[EntityRecord]) -> Result<(), ViewError> {
        let (parts, mut seen) = (Entities::new(view, Some(&self.profile)).whole(named)?, BTreeSet::new());
        for it in named.iter().chain(&parts).filter(|it| seen.insert(*it)) {
            let class = view.class(&it.class)?;
            if self.traces.is_empty() {
                self.name = NameColumns::new(class.schema(), Some(&self.profile)).name(&it.record);
            }
            self.traces.extend(Trace::start(view, sequence, &self.profile, &class, &it.record)?);
        }
        Ok(())
    }
}
