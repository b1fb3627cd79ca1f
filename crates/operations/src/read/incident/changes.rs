//! Reads the changes of a span in one pass. A page, a file and a revert use the same pass, so they select the same records.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use strongroom_access::approval::digest;
use strongroom_backup::capture::comparison::{Anomaly, Comparison};
use strongroom_backup::repair::changeset::{ChangeFilter, ChangedClass, Translation};
use strongroom_backup::snapshot::change_log::{Authors, FieldComparison};
use strongroom_backup::snapshot::names::Needle;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ClassView, RecordChange, ViewError, compare, not_compared};
use strongroom_connector::row::Row;
use strongroom_core::record::KeyPlan;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use super::groups::{ChangeGroup, ClassGroups, Entry, word};
use super::selection::Selection;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::browse::listing::{WriteRow, record_download};
use crate::read::change_filter::FilterRequest;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};
use crate::read::secret_columns;
use crate::read::vocabulary::{ClassTerms, FieldChange, Labels, Named, View, Vocabulary};

const FAILED: &str = "can't compare the snapshots";
/// The ticked records that a request for approval names. Its size is limited, so a digest binds it to the others.
const RECORDS_NAMED_MAX: usize = 50;

/// The changes of a span.
#[non_exhaustive]
pub struct Changes {
    /// The labels of the classes.
    pub labels: Labels,
    /// All changes, the suspect and the large ones first.
    pub groups: Vec<ChangeGroup>,
    /// The number of selected records.
    pub matching: usize,
    /// Those at the requested positions.
    pub records: Vec<ChangedRecord>,
}

/// The selected change of one record.
#[non_exhaustive]
pub struct ChangedRecord {
    /// The record, under its earlier name.
    pub record: Named,
    /// What happened to it.
    pub kind: RecordChange,
    /// The selected fields. Of an added or deleted record, all that have a value.
    pub fields: Vec<FieldChange>,
    /// The authors.
    pub users: BTreeSet<String>,
    /// The time of the last change, if the change log has it.
    pub time: Option<WallTime>,
}

/// A class in the earlier and the later state.
struct ClassPair<'r, 'a> {
    vocabularies: &'r [Vocabulary<'a>; 2],
    terms: [ClassTerms; 2],
    comparison: FieldComparison,
    key: Option<KeyPlan>,
    to_earlier: Translation,
}

/// A record with selected changes.
struct Hit<'r, 'a> {
    class: &'r ClassPair<'r, 'a>,
    kind: RecordChange,
    rows: [Option<&'r Row>; 2],
    fields: Vec<String>,
    entries: Vec<&'r Entry>,
}

impl Hit<'_, '_> {
    /// The row in the earlier schema, which is that of a revert.
    fn row(&self) -> Row {
        let [before, after] = self.rows;
        before.cloned().or_else(|| after.map(|it| self.class.to_earlier.apply(it))).unwrap_or_default()
    }

    fn describe(&self) -> Option<ChangedRecord> {
        let ([earlier, later], [old_terms, new_terms], [old, new]) =
            (self.class.vocabularies, &self.class.terms, self.rows);
        let sides = [old.map(|row| earlier.describe(old_terms, row)), new.map(|row| later.describe(new_terms, row))];
        let change = |field: &String| {
            let [before, after] = sides.each_ref().map(|side| side.as_ref().map_or_default(|it| it.value(field)));
            FieldChange { field: field.clone(), before, after }
        };
        let fields = if self.kind == RecordChange::Changed {
            self.fields.iter().map(change).collect()
        } else {
            let columns = if old.is_some() { old_terms } else { new_terms }.schema.columns.iter();
            columns.map(|it| change(&it.name)).filter(|it| it.before.text != it.after.text).collect()
        };
        Some(ChangedRecord {
            record: sides.iter().flatten().next()?.named(),
            kind: self.kind,
            fields,
            users: self.entries.iter().filter_map(|(_, it)| it.user.clone()).collect(),
            time: self.entries.iter().filter_map(|(time, _)| *time).max(),
        })
    }

    fn matches(&self, selection: &Selection) -> bool {
        let schema = &self.class.terms[0].schema;
        let is_listed = || selection.records.contains(&format!("{}:{}", schema.name, self.row().key_text(schema)));
        !self.fields.is_empty()
            && (selection.records.is_empty() || is_listed())
            && selection.text.as_ref().is_none_or(|text| self.describe().is_some_and(|it| it.contains(text)))
    }
}

impl ChangedRecord {
    fn contains(&self, text: &str) -> bool {
        let (needle, values) = (Needle::new(text), self.fields.iter().flat_map(|it| [&it.before, &it.after]));
        let mut texts =
            values.flat_map(|it| [it.text.as_deref(), it.name()]).chain([self.record.name.as_deref()]).flatten();
        self.record.key.as_deref() == Some(text) || texts.any(|it| needle.rank(it.as_bytes()).is_some())
    }
}

type Visit<'v> = dyn FnMut(&Hit<'_, '_>) -> Result<(), Failure> + 'v;

struct Pass<'r, 'a> {
    views: [&'a View<'a>; 2],
    vocabularies: &'r [Vocabulary<'a>; 2],
    authors: Option<Authors>,
    anomalies: Vec<Anomaly>,
    selection: &'r Selection,
    progress: Arc<Progress>,
}

impl Pass<'_, '_> {
    fn read_class(
        &self,
        [old, new]: [&ClassView<'_, DepotStore>; 2],
        visit: &mut Visit<'_>,
    ) -> Result<Vec<ChangeGroup>, Failure> {
        let (vocabularies @ [earlier, later], name) = (self.vocabularies, old.name());
        let class = ClassPair {
            vocabularies,
            terms: [earlier.terms(old.schema()), later.terms(new.schema())],
            comparison: FieldComparison::new(old.schema(), new.schema()),
            key: KeyPlan::new(old.schema()),
            to_earlier: Translation::new(new.schema(), old.schema()),
        };
        let mut groups = ClassGroups {
            class: ChangedClass::new(old.schema(), later.profile(), None),
            anomalies: self.anomalies.iter().filter(|it| it.class == name).collect(),
            wanted: &self.selection.groups,
            groups: Vec::new(),
        };
        let mut add = |kind, before: Option<&[u8]>, after: Option<&[u8]>| -> Result<(), Failure> {
            let before = before.map(|it| old.row(it)).transpose().attempt(|| FAILED)?;
            let after = after.map(|it| new.row(it)).transpose().attempt(|| FAILED)?;
            let rows @ [before, after] = [before.as_ref(), after.as_ref()];
            let entries = self.authors.as_ref().and_then(|it| it.dated(name, before, after).ok()).unwrap_or_default();
            let mut hit = Hit { class: &class, kind, rows, fields: Vec::new(), entries: Vec::new() };
            self.classify(&mut hit, &mut groups, &entries);
            if hit.matches(self.selection) { visit(&hit) } else { Ok(()) }
        };
        let mut outcome = Ok(());
        let mut each = |_: &str, kind, before: Option<&[u8]>, after: Option<&[u8]>| {
            if outcome.is_ok() {
                outcome = add(kind, before, after);
            }
        };
        compare(self.views[0], self.views[1], Some(name), &self.progress, Some(&mut each)).attempt(|| FAILED)?;
        outcome.map(|()| groups.groups)
    }

    /// Counts a record's changes, and notes the selected ones.
    fn classify<'h>(&self, hit: &mut Hit<'h, '_>, groups: &mut ClassGroups<'_>, entries: &'h [Entry]) {
        let row = hit.row();
        let details = if let [Some(before), Some(after)] = hit.rows {
            let mut fields = hit.class.comparison.fields(before, after);
            groups.limit(&mut fields);
            fields
        } else {
            vec![groups.condition(hit.kind, &groups.class.schema, &row)]
        };
        let is_history = groups.class.is_automatic_record(&row);
        for detail in details {
            let Some(group) = groups.add(hit.kind, &detail, is_history, entries).filter(|it| it.is_selected) else {
                continue;
            };
            let own = entries.iter().filter(|(_, it)| group.is_subject_of(it));
            if self.selection.user.as_ref().is_none_or(|user| own.clone().any(|(_, it)| it.is_by(user))) {
                hit.entries.extend(own);
                hit.fields.push(detail);
            }
        }
    }
}

fn scan(
    client: &Client,
    reader: &SnapshotReader,
    [first, last]: [&OpenSnapshot; 2],
    selection: &Selection,
    visit: &mut Visit<'_>,
) -> Result<Changes, Failure> {
    let (before, after, progress) = (first.view()?, last.view()?, Arc::default());
    let _tracker = client.track(Operation::Query, "comparing the snapshots".to_owned(), &progress);
    let vocabularies = [
        Vocabulary::new(&before, secret_columns::of(reader, first)?)?,
        Vocabulary::new(&after, secret_columns::of(reader, last)?)?,
    ];
    let authors = Authors::between(&before, &after).unwrap_or_else(|error| {
        client.warn(format!("authors are not shown, because the change log is unusable: {error}"));
        None
    });
    let comparison = Comparison::of(&last.body).filter(|it| it.previous == Some(first.manifest.head().snapshot));
    let anomalies = comparison.unwrap_or_default().anomalies;
    let pass = Pass { views: [&before, &after], vocabularies: &vocabularies, authors, anomalies, selection, progress };
    let (labels, skipped, mut groups) = (vocabularies[1].labels.clone(), not_compared(&before, &after), Vec::new());
    for name in before.classes().chain(after.classes()).map(|it| it.name()).collect::<BTreeSet<_>>() {
        let [old, new] = pass.views.map(|view| view.classes().find(|it| it.name() == name));
        let (old, new) = (old.as_ref(), new.as_ref());
        if skipped.iter().any(|it| it == name) {
            client.warn(format!(
                "{}: not compared, because a snapshot excludes the class or its key has changed",
                labels.many(name)
            ));
        } else if old.map(|it| it.entry().root) != new.map(|it| it.entry().root)
            && let Some(sides) = old.or(new).zip(new.or(old))
        {
            groups.extend(pass.read_class(sides.into(), visit)?);
        }
    }
    groups.sort_by_key(|it| (!it.is_suspect, it.is_automatic, Reverse(it.records)));
    Ok(Changes { labels, groups, matching: 0, records: Vec::new() })
}

/// Opens the earlier end of a span, whose later end is open.
fn earlier(client: &Client, later: &SelectedSnapshot, selection: &Selection) -> Result<OpenSnapshot, Failure> {
    later.reader.snapshot(client, &selection.span.ends()[0])
}

/// Counts all changes up to `later`, the end of the selection's span, and lists the selected records at some positions.
pub fn page(
    client: &Client,
    later: &SelectedSnapshot,
    selection: &Selection,
    positions: Range<usize>,
) -> Result<Changes, Failure> {
    let (first, mut matching, mut records) = (earlier(client, later, selection)?, 0, Vec::new());
    let changes = scan(client, &later.reader, [&first, &later.snapshot], selection, &mut |hit| {
        if positions.contains(&matching) {
            records.extend(hit.describe());
        }
        matching += 1;
        Ok(())
    })?;
    Ok(Changes { matching, records, ..changes })
}

/// Writes a row for each selected field of each record. The audit log records it as an export.
pub fn write_table(
    client: &Client,
    later: &SelectedSnapshot,
    selection: &Selection,
    write: &mut WriteRow<'_>,
) -> Result<(), Failure> {
    let first = earlier(client, later, selection)?;
    record_download(client, later, "changed records")?;
    write(&["class", "key", "name", "change", "field", "before", "after", "by", "time"])?;
    let mut visit = |hit: &Hit<'_, '_>| {
        let Some(ChangedRecord { record, kind, fields, users, time }) = hit.describe() else { return Ok(()) };
        let (users, time) = (Vec::from_iter(users).join(", "), time.map_or_default(WallTime::to_rfc3339));
        fields.iter().try_for_each(|it| {
            let texts = [&record.key, &record.name, &it.before.text, &it.after.text];
            let [key, name, before, after] = texts.map(|text| text.as_deref().unwrap_or_default());
            write(&[&record.class, key, name, word(kind), &it.field, before, after, &users, &time])
        })
    };
    scan(client, &later.reader, [&first, &later.snapshot], selection, &mut visit).map(drop)
}

/// The filter with which a revert takes back the selected changes, and its description for an approver.
pub(crate) fn filter(
    client: &Client,
    reader: &SnapshotReader,
    ends: [&OpenSnapshot; 2],
    selection: &Selection,
) -> Result<(ChangeFilter, Vec<String>), Failure> {
    let (mut filter, mut details) = (ChangeFilter::default(), Vec::new());
    let changes = scan(client, reader, ends, selection, &mut |hit| {
        let row = hit.row();
        let key = hit.class.key.as_ref().map_or_else(|| Ok(row.as_bytes().to_vec()), |plan| row.key(plan));
        let keys = filter.keys.entry(hit.class.terms[0].schema.name.clone()).or_default();
        keys.insert(key.map_err(ViewError::from).attempt(|| FAILED)?);
        Ok(())
    })?;
    let (before, after, classes) = (ends[0].view()?, ends[1].view()?, filter.classes.get_or_insert_default());
    for (class, keys) in &filter.keys {
        let selected = changes.groups.iter().filter(|it| it.is_selected && it.class == *class);
        let (edits, others): (Vec<_>, Vec<_>) = selected.partition(|it| it.kind == RecordChange::Changed);
        let fields: Vec<String> = edits.iter().map(|it| format!("{class}.{}", it.detail)).collect();
        let kinds: Vec<RecordChange> = others.iter().map(|it| it.kind).collect();
        let request = FilterRequest {
            classes: std::slice::from_ref(class),
            kinds: &kinds,
            fields: &fields,
            ..FilterRequest::default()
        };
        classes.extend(request.resolve(&[&after, &before])?.classes.into_iter().flatten());
        let conditions: Vec<&str> = others.iter().map(|it| it.detail.as_str()).filter(|it| !it.is_empty()).collect();
        details.extend(request.details().into_iter().chain(conditions.iter().map(|it| format!("--where {it}"))));
        details.push(format!("{} selected in {class}", keys.len()));
    }
    filter.users.extend(selection.user.clone());
    details.extend(selection.user.iter().map(|it| format!("--by {it}")));
    details.extend(selection.text.iter().map(|it| format!("only records that contain {it:?}")));
    details.extend(selection.records.iter().take(RECORDS_NAMED_MAX).map(|it| format!("--record {it}")));
    let others: Vec<&str> = selection.records.iter().skip(RECORDS_NAMED_MAX).map(String::as_str).collect();
    if !others.is_empty() {
        details.push(format!(
            "and {} more, with the digest {}",
            others.len(),
            hex::encode(digest(others.join("\n").as_bytes()))
        ));
    }
    Ok((filter, details))
}
