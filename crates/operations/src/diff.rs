//! Compares two snapshots of one source. Only the subtrees that differ are read.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::capture::Progress;
use strongroom_backup::entity::Entities;
use strongroom_backup::names::NameColumns;
use strongroom_backup::profile::profile_of;
use strongroom_backup::view::{
    ClassDifference, Fields, RecordChange, RecordVisit, SnapshotView, ViewError, compare, key_text, not_compared,
};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::BlobEntry;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

pub use crate::entities::EntityDifference;
use crate::entities::{self, ChangedRecord};
use crate::observer::Operation;
use crate::reader::SnapshotReader;
use crate::{Client, record_names};

/// The most changed records that are grouped by entity.
const ENTITY_RECORDS_MAX: usize = 100_000;

/// The snapshots to compare.
pub struct DiffRequest<'a> {
    /// The selector of the earlier snapshot.
    pub before: &'a str,
    /// The selector of the later snapshot.
    pub after: &'a str,
    /// Compare only this class.
    pub class: Option<&'a str>,
    /// Report each record, and not only the counts.
    pub records: bool,
}

/// What differs in one class.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ClassCounts {
    pub class: String,
    pub added: u64,
    pub removed: u64,
    pub changed: u64,
    pub schema_changed: bool,
}

impl From<ClassDifference> for ClassCounts {
    fn from(difference: ClassDifference) -> Self {
        let ClassDifference { class, added, removed, changed, schema_changed } = difference;
        Self { class, added, removed, changed, schema_changed }
    }
}

/// The differences between two snapshots.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Differences {
    pub before: SnapshotId,
    pub after: SnapshotId,
    /// Whether the snapshots' roots are equal.
    pub equal: bool,
    pub classes: Vec<ClassCounts>,
    /// Classes that one of the snapshots leaves out.
    pub not_compared: Vec<String>,
    /// The kinds of other content that differ, such as definitions and sequences.
    pub blobs: Vec<String>,
    /// The entities that differ, if the profile defines any and at most 100,000 of their records differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entities: Option<Vec<EntityDifference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<RecordDifference>>,
    pub duration_ms: f64,
}

/// A record that differs.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct RecordDifference {
    pub class: String,
    #[schemars(extend("enum" = ["added", "removed", "changed"]))]
    pub change: &'static str,
    pub key: Option<String>,
    /// The name by which people know the record.
    pub name: Option<String>,
    /// Values by column: text, number, null, or `\x` and hexadecimal digits.
    pub before: Option<Fields>,
    /// Values by column: text, number, null, or `\x` and hexadecimal digits.
    pub after: Option<Fields>,
}

/// Compares two snapshots.
pub fn diff(client: &Client, options: &DiffRequest<'_>) -> Result<Differences, Failure> {
    let began = client.clock.monotonic();
    let reader = SnapshotReader::open(options.after, client)?;
    let (manifests, decryptor) = (reader.manifests(), reader.decryptor());
    let (before, after) = (manifests.select(options.before), manifests.select(options.after)?);
    // The repository may hold only the source of `after`.
    let other = match &before {
        Ok(before) => Some((before.head().source, manifests.name(before.head().source))),
        Err(_) if reader.is_managed() => {
            crate::reader::locate(client, options.before).map(|it| Some((it.source, it.name)))?
        }
        Err(_) => None,
    };
    if let Some((_, name)) = other.filter(|(source, _)| *source != after.head().source) {
        let names = [name, manifests.name(after.head().source)];
        return Err(Failure::new(
            Code::Usage,
            format!("the snapshots belong to different sources, {}", names.join(" and ")),
        )
        .advise("Compare two snapshots of the same source."));
    }
    let before = before?;
    let (mut old, mut new) = (decryptor.snapshot(manifests, before)?, decryptor.snapshot(manifests, after)?);
    let progress = Arc::new(Progress::default());
    old.heed(Arc::clone(&progress));
    new.heed(Arc::clone(&progress));
    let doing = format!("comparing snapshots of {}", manifests.name(before.head().source));
    let watch = client.track(Operation::Query, doing, &progress);
    let differences = differences(options, &old, &new, &progress);
    drop(watch);
    Ok(Differences { duration_ms: text::fine_ms(client.clock.monotonic().since(began)), ..differences? })
}

fn differences(
    options: &DiffRequest<'_>,
    old: &OpenSnapshot,
    new: &OpenSnapshot,
    progress: &Progress,
) -> Result<Differences, Failure> {
    let what = || "can't compare the snapshots";
    let heads = (old.manifest.head(), new.manifest.head());
    let mut done = Differences {
        before: heads.0.snapshot,
        after: heads.1.snapshot,
        equal: heads.0.root == heads.1.root,
        classes: Vec::new(),
        not_compared: Vec::new(),
        blobs: differing_blobs(&old.body.blobs, &new.body.blobs),
        entities: None,
        records: options.records.then(Vec::new),
        duration_ms: 0.0,
    };
    // Equal roots mean equal contents: there is nothing to read.
    if !done.equal || options.class.is_some() {
        let (before, after) = (old.view()?, new.view()?);
        done.not_compared = not_compared(&before, &after);
        let only = options.class.map(|name| class_name(&before, &after, name)).transpose()?;
        let profile = profile_of(&after).attempt(what)?;
        let mut names = Names { profile: profile.as_ref(), by_class: BTreeMap::new() };
        let mut failed = None;
        let mut records = Vec::new();
        let (known, mut changed) = (Entities::new(&after, profile.as_ref()), Vec::new());
        let mut visit = |class: &str, change: RecordChange, old: Option<&[u8]>, new: Option<&[u8]>| {
            if changed.len() <= ENTITY_RECORDS_MAX && known.covers(class) {
                changed.extend(new.or(old).map(|it| ChangedRecord {
                    class: class.to_owned(),
                    change,
                    record: it.to_vec(),
                }));
            }
            if options.records && failed.is_none() {
                match record_difference(&before, &after, class, change, (old, new)) {
                    Ok(record) => {
                        let name = names.of(if new.is_some() { &after } else { &before }, class, new.or(old));
                        records.push(RecordDifference { name, ..record });
                    }
                    Err(error) => failed = Some(error),
                }
            }
        };
        let visit: Option<&mut RecordVisit<'_>> =
            if options.records || !known.is_empty() { Some(&mut visit) } else { None };
        let classes = compare(&before, &after, only.as_deref(), progress, visit).attempt(what)?;
        failed.map_or(Ok(()), Err).attempt(what)?;
        done.classes = classes.into_iter().map(ClassCounts::from).collect();
        done.records = options.records.then_some(records);
        if !known.is_empty() && changed.len() <= ENTITY_RECORDS_MAX {
            done.entities = Some(entities::differences(&before, &after, &changed).attempt(what)?);
        }
    }
    Ok(done)
}

/// The name columns of each class, by its name and the digest of its schema.
struct Names<'a> {
    profile: Option<&'a Profile>,
    by_class: BTreeMap<(String, String), NameColumns>,
}

impl Names<'_> {
    fn of(&mut self, view: &SnapshotView<'_, DepotStore>, class: &str, record: Option<&[u8]>) -> Option<String> {
        let class = view.class(class).ok()?;
        let columns = self.by_class.entry((class.name().to_owned(), class.entry().schema_digest.to_string()));
        columns.or_insert_with(|| NameColumns::new(class.schema(), self.profile)).name(record?)
    }
}

/// The roles of blobs that are not the same: definitions, sequences and the like.
fn differing_blobs(before: &[BlobEntry], after: &[BlobEntry]) -> Vec<String> {
    let has = |blobs: &[BlobEntry], wanted: &BlobEntry| {
        blobs.iter().any(|blob| blob.role == wanted.role && blob.id == wanted.id)
    };
    let old = before.iter().filter(|blob| !has(after, blob));
    let new = after.iter().filter(|blob| !has(before, blob));
    let mut roles: Vec<String> = old.chain(new).map(|blob| blob.role.clone()).collect();
    roles.sort();
    roles.dedup();
    roles
}

/// The full name of a class that either snapshot has.
fn class_name(
    before: &SnapshotView<'_, DepotStore>,
    after: &SnapshotView<'_, DepotStore>,
    name: &str,
) -> Result<String, Failure> {
    let found = after.class(name).or_else(|error| before.class(name).map_err(|_| error));
    Ok(record_names::class_failure(found)?.name().to_owned())
}

fn record_difference(
    before: &SnapshotView<'_, DepotStore>,
    after: &SnapshotView<'_, DepotStore>,
    class: &str,
    change: RecordChange,
    (old, new): (Option<&[u8]>, Option<&[u8]>),
) -> Result<RecordDifference, ViewError> {
    let side = |view: &SnapshotView<'_, DepotStore>, record: &[u8]| {
        let class = view.class(class)?;
        let large = class.large_values(record)?;
        Ok::<_, ViewError>((key_text(class.schema(), record)?, Fields::new(class.schema(), record, &large)?))
    };
    let old = old.map(|record| side(before, record)).transpose()?;
    let new = new.map(|record| side(after, record)).transpose()?;
    let key = new.as_ref().or(old.as_ref()).and_then(|(key, _)| key.clone());
    let change = match change {
        RecordChange::Added => "added",
        RecordChange::Removed => "removed",
        RecordChange::Changed => "changed",
    };
    let (before, after) = (old.map(|(_, fields)| fields), new.map(|(_, fields)| fields));
    Ok(RecordDifference { class: class.to_owned(), change, key, name: None, before, after })
}
