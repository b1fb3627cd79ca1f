//! One record in the product's language: its fields, and who changed them.

use std::collections::BTreeSet;

use strongroom_backup::snapshot::change_log::{Authors, FieldComparison};
use strongroom_backup::snapshot::view::ViewError;
use strongroom_connector::row::Row;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::ManifestHead;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::read::find::{self, Record};
use crate::read::reader::{SelectedSnapshot, SnapshotReader};
use crate::read::secret_columns::{self, SecretColumns};
use crate::read::vocabulary::{ClassTerms, FieldChange, Labels, Named, ShownValue, View, Vocabulary};

/// Authors take a comparison of the change log, so only the newest versions get them.
const ATTRIBUTED_MAX: usize = 10;

/// A record's fields and history.
#[non_exhaustive]
pub struct RecordDetails {
    /// The labels of the classes.
    pub labels: Labels,
    /// Its columns; empty if the snapshot lacks it.
    pub fields: Vec<(String, ShownValue)>,
    /// Its versions, the oldest first.
    pub history: Vec<Edit>,
}

/// How a version differs from the one before it.
#[non_exhaustive]
pub struct Edit {
    /// The first snapshot with the version.
    pub snapshot: SnapshotId,
    /// When that was taken.
    pub taken: WallTime,
    /// `added`, `changed` or `removed`.
    pub change: &'static str,
    /// The changed fields.
    pub fields: Vec<FieldChange>,
    /// The authors, according to the product's change log.
    pub users: BTreeSet<String>,
}

/// Gives records the names that include their references, where the snapshot has them.
pub fn rename<'n>(
    selected: &SelectedSnapshot,
    records: impl IntoIterator<Item = &'n mut Named>,
) -> Result<(), Failure> {
    let view = selected.snapshot.view()?;
    let vocabulary = Vocabulary::new(&view, secret_columns::of(&selected.reader, &selected.snapshot)?)?;
    for record in records {
        vocabulary.rename(record);
    }
    Ok(())
}

fn row(view: &View<'_>, record: &Record) -> Result<Option<Row>, ViewError> {
    let Ok(class) = view.class(&record.class) else { return Ok(None) };
    match find::lookup(&class, &mut class.reader(), &record.key) {
        Err(ViewError::Key(_)) => Ok(None),
        found => found?.map(|it| class.row(&it.record)).transpose(),
    }
}

/// Describes a record. Before secrets are revealed, [`secret_columns::reveal`] must have succeeded.
pub fn read(selected: &SelectedSnapshot, record: &Record, reveals_secrets: bool) -> Result<RecordDetails, Failure> {
    let (reader, view) = (&selected.reader, selected.snapshot.view()?);
    let secrets =
        if reveals_secrets { SecretColumns::revealed() } else { secret_columns::of(reader, &selected.snapshot)? };
    let vocabulary = Vocabulary::new(&view, secrets)?;
    let state = |view: &View<'_>| -> Result<Option<(ClassTerms, Row)>, Failure> {
        let row = row(view, record).attempt(|| format!("can't read {}:{}", record.class, record.key))?;
        Ok(view.class(&record.class).ok().map(|it| vocabulary.terms(it.schema())).zip(row))
    };
    let mut details = RecordDetails { labels: vocabulary.labels.clone(), fields: Vec::new(), history: Vec::new() };
    if let Some((terms, row)) = state(&view)? {
        let described = vocabulary.describe(&terms, &row);
        details.fields = terms.schema.columns.iter().map(|it| (it.name.clone(), described.value(&it.name))).collect();
    }
    let (versions, mut previous) = (record.history.as_deref().unwrap_or_default(), None::<(ClassTerms, Row)>);
    for (at, version) in versions.iter().enumerate() {
        let manifest = reader.manifests().select(&version.snapshot.to_string())?;
        let opened = reader.decryptor().snapshot(reader.manifests(), manifest)?;
        let (then, head) = (opened.view()?, manifest.head());
        let (current, mut fields) = (state(&then)?, Vec::new());
        if let Some(((old_terms, old), (new_terms, new))) = previous.as_ref().zip(current.as_ref()) {
            let (before, after) = (vocabulary.describe(old_terms, old), vocabulary.describe(new_terms, new));
            for field in FieldComparison::new(&old_terms.schema, &new_terms.schema).fields(old, new) {
                fields.push(FieldChange { before: before.value(&field), after: after.value(&field), field });
            }
        }
        let users = (versions.len() - at <= ATTRIBUTED_MAX).then(|| users(reader, head, &then, record)).flatten();
        let (snapshot, taken, users) = (head.snapshot, head.started, users.unwrap_or_default());
        details.history.push(Edit { snapshot, taken, change: version.change, fields, users });
        previous = current;
    }
    Ok(details)
}

fn users(reader: &SnapshotReader, head: &ManifestHead, after: &View<'_>, record: &Record) -> Option<BTreeSet<String>> {
    let earlier = reader.manifests().before(head.source, head.sequence).next()?.ok()?;
    let earlier = reader.decryptor().snapshot(reader.manifests(), earlier).ok()?;
    let before = earlier.view().ok()?;
    let (authors, old, new) =
        (Authors::between(&before, after).ok()??, row(&before, record).ok()?, row(after, record).ok()?);
    Some(authors.of(&record.class, old.as_ref(), new.as_ref()).ok()?.into_iter().filter_map(|it| it.user).collect())
}
