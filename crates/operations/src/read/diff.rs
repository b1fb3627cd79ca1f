//! Compares two snapshots: their records by class and field, and their definitions.

mod summary;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::repair::changeset::{ChangeFilter, Collector, Purpose};
use strongroom_backup::snapshot::caveats::unreadable;
use strongroom_backup::snapshot::definitions::{CATALOG_ROLES, DEFINITION_ROLES, DefinitionChange, definition_changes};
use strongroom_backup::snapshot::entity::Entities;
use strongroom_backup::snapshot::profile::{OmittedColumns, current_profile_of};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{
    ClassDifference, Fields, RecordChange, SnapshotView, ViewError, compare, not_compared, schemas_differ,
};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;
use summary::ClassSummary;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::change_filter::{self, FilterRequest};
pub use crate::read::entities::EntityDifference;
use crate::read::entities::{self, ChangedRecord};
use crate::read::point::{RecoveryPoint, anchor};
use crate::read::reader::{SelectedSnapshot, SnapshotReader, locate};
use crate::read::secret_columns::{self, SecretColumns};

const FAILED: &str = "can't compare the snapshots";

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
    /// The point in the journal; `before` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_point: Option<RecoveryPoint>,
    /// The point in the journal; `after` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_point: Option<RecoveryPoint>,
    /// Whether the snapshots' roots are equal. Those of two sources never are.
    pub equal: bool,
    /// Whether filters selected the classes, fields and records.
    pub filtered: bool,
    pub classes: Vec<ClassCounts>,
    /// The changed records of each class, by column and JSON member.
    pub fields: Vec<FieldCount>,
    /// The columns, indexes, views, grants and other definitions that differ. Filters don't apply to them.
    pub definitions: Vec<DefinitionChange>,
    /// What was not compared or could not be attributed, and why.
    pub findings: Vec<Finding>,
    /// Classes that one of the snapshots leaves out, or whose records no common key identifies.
    pub not_compared: Vec<String>,
    /// The kinds of other content that differ, such as definitions and sequences.
    pub blobs: Vec<String>,
    /// The entities that differ, if the profile defines any, only classes are selected,
    /// and at most 100,000 of their records differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entities: Option<Vec<EntityDifference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<RecordDifference>>,
    pub duration_ms: f64,
}

impl Differences {
    /// The roles of the differing blobs that hold no definitions.
    pub fn other_blobs(&self) -> Vec<&str> {
        let is_explained = |role: &&str| DEFINITION_ROLES.contains(role) && !self.definitions.is_empty();
        self.blobs.iter().map(String::as_str).filter(|role| !is_explained(role)).collect()
    }

    fn add(&mut self, summary: ClassSummary<'_>) {
        let (fields, mut listed) = summary.finish();
        self.fields.extend(fields);
        self.records.iter_mut().for_each(|records| records.append(&mut listed));
    }
}

/// How often one field differs.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct FieldCount {
    /// The class.
    pub class: String,
    /// A column, or a member of the JSON document in a column.
    pub field: String,
    /// The number of records in which it differs.
    pub changed: u64,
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

/// The two selectors of a command line: `A B` or `A..B`.
pub fn selectors<'a>(first: &'a str, second: Option<&str>) -> Result<(&'a str, String), Failure> {
    match (change_filter::split_range(first)?, second) {
        ((None, _), Some(second)) => Ok((first, second.to_owned())),
        ((Some(before), after), None) => Ok((before, after)),
        _ => Err(Failure::new(Code::Usage, "diff needs exactly two snapshots")
            .advise("Name both, as in: strongroom diff SOURCE@latest~1..SOURCE@latest")),
    }
}

/// Compares two snapshots, and reports the changes that a filter selects.
pub fn diff(client: &Client, options: &DiffRequest<'_>, filter: &FilterRequest<'_>) -> Result<Differences, Failure> {
    let began = client.clock.monotonic();
    let reader = SnapshotReader::open(options.after, client)?;
    let source = reader.manifests().select(&anchor(options.after))?.head().source;
    // The reader may hold only the source of `after`, and only its key.
    let is_same_source = match reader.manifests().select(&anchor(options.before)) {
        _ if !reader.is_managed() => true,
        Ok(before) => before.head().source == source,
        Err(_) => locate(client, &anchor(options.before))?.source == source,
    };
    let other = (!is_same_source).then(|| SnapshotReader::open(options.before, client)).transpose()?;
    let progress = Arc::new(Progress::default());
    let open = |reader: &SnapshotReader, selector: &str| {
        let mut snapshot = reader.snapshot(client, selector)?;
        snapshot.heed(Arc::clone(&progress));
        Ok::<_, Failure>(snapshot)
    };
    let (old, new) = (open(other.as_ref().unwrap_or(&reader), options.before)?, open(&reader, options.after)?);
    crate::read::reader::note_erasures(client, &old);
    if old.erased_records() == 0 {
        crate::read::reader::note_erasures(client, &new);
    }
    let doing = format!("comparing snapshots of {}", reader.manifests().name(source));
    let _tracker = client.track(Operation::Query, doing, &progress);
    let classes: Vec<String> = filter.classes.iter().cloned().chain(options.class.map(str::to_owned)).collect();
    let filter = FilterRequest { classes: &classes, ..*filter };
    let mut done = Differences {
        before: old.manifest.head().snapshot,
        after: new.manifest.head().snapshot,
        before_point: RecoveryPoint::of(&old),
        after_point: RecoveryPoint::of(&new),
        equal: old.root_of_body().is_some_and(|root| Some(root) == new.root_of_body()),
        filtered: !filter.details().is_empty(),
        classes: Vec::new(),
        fields: Vec::new(),
        definitions: Vec::new(),
        findings: Vec::new(),
        not_compared: Vec::new(),
        blobs: Vec::new(),
        entities: None,
        records: options.records.then(Vec::new),
        duration_ms: 0.0,
    };
    // Equal roots mean equal contents: there is nothing to read.
    if !done.equal || done.filtered {
        let (before, after) = (old.view()?, new.view()?);
        let profile = current_profile_of(&after).attempt(|| FAILED)?;
        SnapshotPair { old: &old, new: &new, before, after, profile, progress: &progress }
            .compare(&reader, &filter, &mut done)?;
    }
    if let Some(records) = done.records.as_mut().filter(|it| !it.is_empty()) {
        mark_secrets(&secret_columns::of_all(&[(other.as_ref().unwrap_or(&reader), &old), (&reader, &new)])?, records);
    }
    Ok(Differences { duration_ms: text::fine_ms(client.clock.monotonic().since(began)), ..done })
}

fn mark_secrets(secrets: &SecretColumns, records: &mut [RecordDifference]) {
    let mut classes = BTreeMap::new();
    for RecordDifference { class, before, after, .. } in records {
        let secrets = classes.entry(class.clone()).or_insert_with(|| secrets.class(class));
        before.iter_mut().chain(after).for_each(|fields| secrets.mark(fields));
    }
}

/// The definitions that differ between two snapshots of one source. No record is read.
pub fn definitions(client: &Client, before: &str, after: &SelectedSnapshot) -> Result<Vec<DefinitionChange>, Failure> {
    let (old, new) = (&after.reader.snapshot(client, before)?, &after.snapshot);
    for role in CATALOG_ROLES {
        let blobs = [old, new].map(|snapshot| snapshot.body.blobs.iter().find(|it| it.role == role));
        if let [Some(earlier), Some(later)] = blobs {
            let (earlier, later) =
                (old.view()?.blob(earlier).attempt(|| FAILED)?, new.view()?.blob(later).attempt(|| FAILED)?);
            let mut changes = definition_changes(role, &earlier, &later);
            drop_unreadable([old, new], &mut changes);
            return Ok(changes);
        }
    }
    Ok(Vec::new())
}

/// A snapshot may lack the definition of a class that it could not read.
fn drop_unreadable(snapshots: [&OpenSnapshot; 2], changes: &mut Vec<DefinitionChange>) {
    for class in snapshots.into_iter().flat_map(|snapshot| unreadable(&snapshot.body)) {
        let is_own = |name: &str| name.strip_prefix(class).is_some_and(|part| part.is_empty() || part.starts_with('.'));
        changes.retain(|it| !it.object.split_once(' ').is_some_and(|(_, name)| is_own(name)));
    }
}

/// The two snapshots, opened.
struct SnapshotPair<'a> {
    old: &'a OpenSnapshot,
    new: &'a OpenSnapshot,
    before: SnapshotView<'a, DepotStore>,
    after: SnapshotView<'a, DepotStore>,
    profile: Option<Profile>,
    progress: &'a Arc<Progress>,
}

impl SnapshotPair<'_> {
    fn is_of_one_source(&self) -> bool {
        self.old.manifest.head().source == self.new.manifest.head().source
    }

    fn compare(
        &self,
        reader: &SnapshotReader,
        request: &FilterRequest<'_>,
        done: &mut Differences,
    ) -> Result<(), Failure> {
        let filter = request.resolve(&[&self.after, &self.before])?;
        self.compare_blobs(done).attempt(|| FAILED)?;
        done.not_compared = not_compared(&self.before, &self.after);
        for class in done.not_compared.iter().filter(|class| filter.of(class).is_some()) {
            let mut entries = [self.old, self.new].into_iter().flat_map(|snapshot| &snapshot.body.classes);
            let why = match entries.find(|entry| entry.name == *class && !entry.captured) {
                Some(entry) => format!(
                    "one of the snapshots excludes it: {}",
                    entry.reason.as_deref().unwrap_or("no reason was recorded")
                ),
                None => "its key has changed and no key identifies its records in both snapshots".to_owned(),
            };
            done.findings.push(Finding::warning(class, format!("not compared, because {why}")));
        }
        drop_unreadable([self.old, self.new], &mut done.definitions);
        if (FilterRequest { classes: &[], ..*request }).details().is_empty() {
            for (class, column) in OmittedColumns::differing(&self.old.body, &self.new.body).columns() {
                let message = format!("one of the snapshots omits {column}, so its values count as changed");
                done.findings.extend(filter.of(class).map(|_| Finding::warning(class, message)));
            }
            self.compare_classes(&filter, done).attempt(|| FAILED)
        } else {
            self.compare_selected(reader, &filter, done)
        }
    }

    fn compare_blobs(&self, done: &mut Differences) -> Result<(), ViewError> {
        let mut pairs: BTreeMap<&str, (Option<_>, Option<_>)> = BTreeMap::new();
        self.old.body.blobs.iter().for_each(|blob| pairs.entry(&blob.role).or_default().0 = Some(blob));
        self.new.body.blobs.iter().for_each(|blob| pairs.entry(&blob.role).or_default().1 = Some(blob));
        let catalog = CATALOG_ROLES.into_iter().find(|role| pairs.contains_key(role));
        for (role, pair) in pairs {
            if let (Some(old), Some(new)) = pair {
                // Each source has its own id functions.
                let id = if self.is_of_one_source() { old.id } else { self.after.ids().blob(&self.before.blob(old)?) };
                if id == new.id {
                    continue;
                }
                if catalog == Some(role) {
                    done.definitions = definition_changes(role, &self.before.blob(old)?, &self.after.blob(new)?);
                    if role == "fingerprint" && done.definitions.is_empty() {
                        continue;
                    }
                }
            }
            done.blobs.push(role.to_owned());
        }
        Ok(())
    }

    /// Compares whole classes. Unless records are listed, its memory does not grow with their number.
    fn compare_classes(&self, filter: &ChangeFilter, done: &mut Differences) -> Result<(), ViewError> {
        let (Self { before, after, .. }, profile) = (self, self.profile.as_ref());
        let (known, mut changed) = (Entities::new(after, profile), Vec::new());
        let (lists_records, mut summaries) = (done.records.is_some(), BTreeMap::new());
        let mut add = |class: &str, change: RecordChange, old: Option<&[u8]>, new: Option<&[u8]>| {
            if changed.len() <= ENTITY_RECORDS_MAX && known.covers(class) {
                changed.extend(new.or(old).map(|it| ChangedRecord {
                    class: class.to_owned(),
                    change,
                    record: it.to_vec(),
                }));
            }
            if !summaries.contains_key(class) {
                let [earlier, later] = [(before, after), (after, before)].map(|(view, other)| {
                    view.classes().find(|it| it.name() == class).map_or_else(|| other.class(class), Ok)
                });
                let (earlier, later) = (earlier?, later?);
                let summary = ClassSummary::new([earlier.schema(), later.schema()], profile, lists_records);
                summaries.insert(class.to_owned(), (earlier, later, summary));
            }
            let wanted = summaries.get_mut(class).filter(|_| lists_records || change == RecordChange::Changed);
            let Some((earlier, later, summary)) = wanted else { return Ok(()) };
            summary.add(
                old.map(|it| earlier.row(it)).transpose()?.as_ref(),
                new.map(|it| later.row(it)).transpose()?.as_ref(),
            )
        };
        let mut outcome: Result<(), ViewError> = Ok(());
        let mut visit = |class: &str, change: RecordChange, old: Option<&[u8]>, new: Option<&[u8]>| {
            if outcome.is_ok() {
                outcome = add(class, change, old, new);
            }
        };
        let named = filter.classes.as_ref().map(|classes| classes.keys().map(|name| Some(name.as_str())).collect());
        for only in named.unwrap_or_else(|| vec![None]) {
            done.classes.extend(
                compare(before, after, only, self.progress, Some(&mut visit))?.into_iter().map(ClassCounts::from),
            );
        }
        outcome?;
        for (.., summary) in summaries.into_values() {
            done.add(summary);
        }
        if !known.is_empty() && changed.len() <= ENTITY_RECORDS_MAX {
            done.entities = Some(entities::differences(before, after, &changed)?);
        }
        Ok(())
    }

    /// Selects changes as `revert` does.
    fn compare_selected(
        &self,
        reader: &SnapshotReader,
        filter: &ChangeFilter,
        done: &mut Differences,
    ) -> Result<(), Failure> {
        let (old, new, profile) = (self.old, self.new, self.profile.as_ref());
        // A change log is read forwards.
        let is_inverse = filter.names_authors() && old.position() > new.position();
        let inverse = is_inverse.then(|| inverted(filter));
        let filter = inverse.as_ref().unwrap_or(filter);
        let collector = Collector::new(&self.after, profile, filter, Purpose::Inspect);
        let set = if self.is_of_one_source() {
            change_filter::collect_between(
                reader,
                if is_inverse { [new, old] } else { [old, new] },
                collector,
                filter,
                self.progress,
            )?
        } else if filter.names_authors() {
            return Err(Failure::new(Code::Usage, "--by and --change need two snapshots of the same source")
                .advise("Select with --class, --field or --where instead."));
        } else {
            let set = collector
                .and_then(|mut it| it.add_step(&self.before, &self.after, self.progress).and_then(|()| it.finish()));
            set.map_err(|error| change_filter::failure(error, filter))?
        };
        done.findings.extend(set.findings.into_iter().filter(|it| !done.not_compared.contains(&it.subject)));
        for (class, changes) in &set.classes {
            let mut summary = ClassSummary::new([&changes.class.schema; 2], profile, done.records.is_some());
            let [earlier, later] = [&self.before, &self.after].map(|view| view.class(class).ok().map(|it| it.schema()));
            let schema_changed = earlier.zip(later).is_none_or(|(earlier, later)| schemas_differ(earlier, later));
            done.classes
                .push(ClassCounts { schema_changed, ..summary.add_all(changes, is_inverse).attempt(|| FAILED)? });
            done.add(summary);
            let mixed = changes.records.values().filter(|delta| !delta.mixed.is_empty()).count() as u64;
            done.findings.extend((mixed > 0).then(|| Finding {
                severity: Severity::Warning,
                subject: class.clone(),
                message: format!(
                    "in {}, the snapshots can't separate these changes from others",
                    text::plural(mixed, "record", "records")
                ),
            }));
        }
        Ok(())
    }
}

/// The filter for the opposite direction, in which added records are removed ones.
fn inverted(filter: &ChangeFilter) -> ChangeFilter {
    let mut filter = filter.clone();
    for kind in filter.classes.iter_mut().flat_map(BTreeMap::values_mut).flat_map(|class| &mut class.kinds) {
        *kind = match *kind {
            RecordChange::Added => RecordChange::Removed,
            RecordChange::Removed => RecordChange::Added,
            RecordChange::Changed => RecordChange::Changed,
        };
    }
    filter
}
