//! Finds the records that were deleted within a source's recent snapshots.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use strongroom_backup::snapshot::view::{RecordChange, compare, key_text};
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::reader::SelectedSnapshot;
use crate::read::secret_columns;
use crate::read::vocabulary::{Named, Vocabulary};

/// How far back deleted records are looked for.
pub const SNAPSHOTS_MAX: usize = 30;

/// A record that the newest snapshot lacks.
#[derive(Clone, Debug)]
pub struct Deleted {
    /// The record.
    pub record: Named,
    /// The last snapshot that had it.
    pub snapshot: SnapshotId,
    /// When that was taken.
    pub taken: WallTime,
}

/// The deleted records of one class between two snapshots.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deletion {
    /// The class.
    pub class: String,
    /// The last snapshot with them, and the next one.
    pub snapshots: [SnapshotId; 2],
    /// When the first of those was taken.
    pub taken: WallTime,
    /// Their number.
    pub records: usize,
}

/// Counts the records that a snapshot lacks, the most recently deleted first, and lists those at some positions.
pub fn list(
    client: &Client,
    newest: &SelectedSnapshot,
    positions: Range<usize>,
) -> Result<(Vec<Deletion>, Vec<Deleted>), Failure> {
    let (reader, what, progress) = (&newest.reader, || "can't look for deleted records", Arc::default());
    let _tracker = client.track(Operation::Query, "looking for deleted records".to_owned(), &progress);
    let (mut deletions, mut deleted, mut position, mut later) = (Vec::new(), Vec::new(), 0, None);
    // Only the newest addition or removal of a key counts.
    let mut seen: BTreeMap<String, HashSet<String>> = BTreeMap::new();
    for manifest in reader.manifests().before(newest.head().source, newest.head().sequence).take(SNAPSHOTS_MAX) {
        let (opened, next) =
            (reader.decryptor().snapshot(reader.manifests(), manifest?)?, later.as_ref().unwrap_or(&newest.snapshot));
        let (before, after, head) = (opened.view()?, next.view()?, opened.manifest.head());
        let (mut counts, mut listed) = (BTreeMap::<String, usize>::new(), BTreeMap::<String, Vec<_>>::new());
        let mut visit = |class: &str, change, old: Option<&[u8]>, new: Option<&[u8]>| {
            let Some(record) = old.xor(new) else { return };
            let view = if change == RecordChange::Removed { &before } else { &after };
            let key = view.class(class).ok().and_then(|it| key_text(it.schema(), record).ok()?);
            if key.is_some_and(|key| seen.entry(class.to_owned()).or_default().insert(key)) && old.is_some() {
                *counts.entry(class.to_owned()).or_default() += 1;
                if positions.contains(&position) {
                    listed.entry(class.to_owned()).or_default().push(record.to_vec());
                }
                position += 1;
            }
        };
        compare(&before, &after, None, &progress, Some(&mut visit)).attempt(what)?;
        let (snapshots, taken) = ([head.snapshot, next.manifest.head().snapshot], head.started);
        deletions.extend(counts.into_iter().map(|(class, records)| Deletion { class, snapshots, taken, records }));
        if !listed.is_empty() {
            let vocabulary = Vocabulary::new(&before, secret_columns::of(reader, &opened)?)?;
            for (class, records) in listed {
                let class = before.class(&class).attempt(what)?;
                let terms = vocabulary.terms(class.schema());
                for record in records {
                    let record = vocabulary.describe(&terms, &class.row(&record).attempt(what)?).named();
                    deleted.push(Deleted { record, snapshot: head.snapshot, taken });
                }
            }
        }
        later = Some(opened);
    }
    Ok((deletions, deleted))
}
