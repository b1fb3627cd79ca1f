//! Applies the erasures of one source to its snapshots and safety copies.

use std::collections::BTreeSet;

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::profile::{ClassFacts, Profile};
use strongroom_core::record::{ClassSchema, Column, ColumnId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_retention::erasures::ErasureList;

use super::class::{ClassEraser, built_in_rules, lookup, rules};
use super::logs::{LogMatch, LogSearch, NAME_WORDS_MAX};
use super::record::{ErasedRecord, Erasure};
use crate::snapshot::change_log::ChangeLog;
use crate::snapshot::replay::{Patched, Replacement};
use crate::snapshot::values::column_text;
use crate::snapshot::values::{parse, text, with_fields, with_fields_of};
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError};

/// A directory accepts no entry with a masked DN, so its erased entries are left out.
const DIRECTORY_ENGINE: &str = "ldap";

/// What a reader sees in place of a text that names an erased person.
const ERASED: &str = "(erased)";

/// What is read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading<'a> {
    /// The snapshot's sequence number, or that of the snapshot after a point; `None` for a safety copy.
    pub sequence: Option<u64>,
    /// The only class that will be read.
    pub class: Option<&'a str>,
}

/// The decrypted erasures of one source.
pub struct Eraser {
    ids: IdFunctions,
    /// Each with the id of its erasure.
    records: Vec<(u64, ErasedRecord)>,
    profile: String,
    logs: LogSearch,
}

/// An erased record that a target still has.
pub(crate) struct LiveMatch {
    /// The first snapshot in which its key is known to be this person's.
    pub(crate) first: u64,
    /// The columns that snapshots have only masked, which a restore therefore neither compares nor writes.
    pub(crate) columns: Vec<ColumnId>,
}

/// What is to be masked in one class.
#[derive(Default)]
struct Matches {
    replacements: Vec<Replacement>,
    /// The erasures whose personal values are in those records.
    erasures: BTreeSet<u64>,
}

impl Eraser {
    /// Decrypts a list with the id functions of its source.
    pub fn new(ids: &IdFunctions, list: &ErasureList) -> Result<Self, Failure> {
        let (mut records, mut profile, mut logs) = (Vec::new(), String::new(), LogSearch::default());
        for entry in list.active() {
            let erasure = Erasure::decrypt(ids, entry)?;
            for record in erasure.records {
                logs.add(&record);
                records.push((entry.id, record));
            }
            profile = profile.max(erasure.profile);
        }
        Ok(Self { ids: ids.clone(), records, profile, logs })
    }

    /// Whether there are erasures. They apply to every snapshot: a legal hold preserves the stored data, and shows nothing.
    pub const fn applies_to(&self, _sequence: u64, _taken: WallTime) -> bool {
        !self.is_empty()
    }

    /// The keys of a class's erased records.
    pub fn keys(&self, class: &str) -> BTreeSet<String> {
        self.records.iter().filter(|(_, it)| it.class == class).map(|(_, it)| it.key.clone()).collect()
    }

    /// A snapshot with its erased records masked. A class in which corruption prevents that can't be read at all.
    pub fn apply<S: ObjectStore>(&self, view: &SnapshotView<'_, S>, reading: Reading<'_>) -> Result<Patched, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut patched = Patched::new(view.body().clone());
        if self.records.is_empty() {
            return Ok(patched);
        }
        let search = Search::new(self, view, reading.sequence)?;
        for class in view.classes().filter(|it| reading.class.is_none_or(|name| name == it.name())) {
            let name = class.name();
            match search.class(&class).and_then(|found| patched.replace(class, &found.replacements)) {
                Err(error) if error.code() == Code::Damaged => patched.mark_corrupt(name),
                result => result?,
            }
        }
        Ok(patched)
    }

    /// The ids of the erasures whose personal values a stored snapshot has.
    pub fn present_in<S: ObjectStore>(
        &self,
        view: &SnapshotView<'_, S>,
        sequence: u64,
    ) -> Result<BTreeSet<u64>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (search, mut present) = (Search::new(self, view, Some(sequence))?, BTreeSet::new());
        for class in view.classes() {
            present.extend(search.class(&class)?.erasures);
        }
        Ok(present)
    }

    pub(crate) fn erased_records(&self) -> impl Iterator<Item = &ErasedRecord> {
        self.records.iter().map(|(_, record)| record)
    }

    /// Masks versions of an erased record, from the first one that is of the erased person.
    pub(crate) fn mask_versions<'r>(
        &self,
        record: &ErasedRecord,
        schema: &ClassSchema,
        classes: &[ClassSchema],
        rows: impl Iterator<Item = &'r mut Row>,
    ) -> Result<(), ViewError> {
        let profile = self.extended_for(built_in_rules(&self.profile), classes.iter());
        let (eraser, mut is_erased) = (ClassEraser::new(&self.ids, &profile, schema, classes.iter())?, false);
        for row in rows {
            is_erased |= record.known.is_same_person(&eraser.fingerprint(row)?);
            if is_erased {
                *row = eraser.mask(row)?;
            }
        }
        Ok(())
    }

    /// A target's row as a reader may see it. That of an erased person is masked, and in any other, such as an entry of a
    /// change log, each field that names such a person is left out.
    #[doc(hidden)]
    pub fn for_readers(&self, schema: &ClassSchema, live: &Row) -> Result<Row, ViewError> {
        let (key, mut row) = (std::cell::LazyCell::new(|| live.key_text(schema)), live.clone());
        for (_, record) in self.records.iter().filter(|(_, it)| it.class == schema.name && it.key == *key) {
            self.mask_versions(record, schema, std::slice::from_ref(schema), std::iter::once(&mut row))?;
        }
        let names_person = |column: &&Column| text(column, &row).and_then(|it| self.without_names(&it)).is_some();
        let columns = schema.columns.iter().filter(|it| !key_columns(schema).contains(&it.id)).filter(names_person);
        Ok(with_fields(&row, columns.map(|it| (it.id, Some(parse(it, ERASED))))))
    }

    /// A text without the names of erased people; `None` if it has none.
    #[doc(hidden)]
    pub fn without_names(&self, text: &str) -> Option<String> {
        let is_name = |part: &&str| self.logs.is_name(&self.ids, part);
        let mut names = BTreeSet::from_iter(Some(text).filter(is_name));
        for phrase in text.split(['"', '(', ')', ',', '=', ':', '\n']).map(|it| it.trim_matches([' ', '\''])) {
            let words: Vec<(usize, &str)> = phrase
                .split(' ')
                .scan(0, |at, word| Some((std::mem::replace(at, *at + word.len() + 1), word)))
                .collect();
            // A single word in a sentence may be a common one, unless it is an address.
            let runs = (1..=NAME_WORDS_MAX).flat_map(|count| words.windows(count));
            let runs =
                runs.filter(|it| it.len() > 1 || words.len() == 1 || it.iter().any(|(_, word)| word.contains('@')));
            let span =
                |run: &[(usize, &str)]| phrase.get(run.first()?.0..run.last().map(|(at, word)| at + word.len())?);
            names.extend(runs.filter_map(span).filter(|it| !it.is_empty()).filter(is_name));
        }
        (!names.is_empty()).then(|| names.iter().fold(text.to_owned(), |text, name| text.replace(name, ERASED)))
    }

    /// Whether a target's row is that of an erased person.
    pub(crate) fn match_live(&self, schema: &ClassSchema, live: &Row) -> Result<Option<LiveMatch>, ViewError> {
        let key = std::cell::LazyCell::new(|| live.key_text(schema));
        for (_, record) in self.records.iter().filter(|(_, it)| it.class == schema.name && it.key == *key) {
            let profile = self.extended_for(built_in_rules(&self.profile), std::iter::once(schema));
            let eraser = ClassEraser::new(&self.ids, &profile, schema, std::iter::empty())?;
            if record.known.is_same_person(&eraser.fingerprint(live)?) {
                let columns = eraser.columns().iter().filter_map(|name| Some(schema.column_named(name)?.id)).collect();
                return Ok(Some(LiveMatch { first: record.first, columns }));
            }
        }
        Ok(None)
    }

    /// Whether there are no erasures.
    pub const fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// A profile that also marks the columns of these erasures.
    pub fn extended(&self, mut profile: Profile) -> Profile {
        for (_, record) in &self.records {
            record.extend(&mut profile);
        }
        profile
    }

    /// The same for classes whose columns may have been renamed.
    fn extended_for<'s>(&self, profile: Profile, schemas: impl Iterator<Item = &'s ClassSchema>) -> Profile {
        let mut profile = self.extended(profile);
        for schema in schemas {
            for (_, record) in self.records.iter().filter(|(_, it)| it.class == schema.name) {
                record.mark_renamed(&mut profile, schema);
            }
        }
        profile
    }
}

/// Finds what is to be masked in one snapshot.
struct Search<'a, S> {
    eraser: &'a Eraser,
    view: &'a SnapshotView<'a, S>,
    sequence: Option<u64>,
    profile: Profile,
    logs: Vec<ChangeLog<'a, S>>,
}

impl<'a, S: ObjectStore> Search<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn new(eraser: &'a Eraser, view: &'a SnapshotView<'a, S>, sequence: Option<u64>) -> Result<Self, ViewError> {
        let mut profile = eraser.extended_for(rules(view, &eraser.profile)?, view.classes().map(|it| it.schema()));
        let logs = ChangeLog::of_profile(view, &profile)?;
        for log in logs.iter().filter(|log| !log.holds_versions()) {
            let rule = profile.classes.entry(log.class.name().to_owned()).or_default();
            let columns = log.content_fields().chain(log.author_fields()).filter_map(|it| it.split('.').next());
            rule.personal.get_or_insert_default().extend(columns.map(str::to_owned));
        }
        Ok(Self { eraser, view, sequence, profile, logs })
    }

    fn class(&self, class: &ClassView<'_, S>) -> Result<Matches, ViewError> {
        let (Eraser { ids, logs, records, .. }, mut found) = (self.eraser, Matches::default());
        let log = self.logs.iter().find(|log| log.class.name() == class.name());
        let mut entries = log.map(|log| logs.matches(ids, log)).transpose()?.unwrap_or_default();
        let candidates = self.candidates(class)?;
        if candidates.is_empty() && entries.is_empty() {
            return Ok(found);
        }
        let eraser = ClassEraser::new(ids, &self.profile, class.schema(), self.view.classes().map(|it| it.schema()))?;
        for (old, positions) in candidates {
            let row = class.row(&old)?;
            let values = eraser.fingerprint(&row)?;
            let is_it = |(_, it): &&(u64, ErasedRecord)| {
                self.sequence.is_some_and(|sequence| (it.first..=it.last).contains(&sequence))
                    || it.class != class.name()
                    || it.known.is_same_person(&values)
            };
            let erasures: Vec<u64> =
                positions.iter().filter_map(|at| records.get(*at)).filter(is_it).map(|it| it.0).collect();
            if !erasures.is_empty() {
                let new = (self.view.body().engine != DIRECTORY_ENGINE).then(|| eraser.mask(&row)).transpose()?;
                entries.retain(|entry| entry.record != old);
                found.erasures.extend(erasures);
                found.replacements.push(Replacement { old, new });
            }
        }
        super::unique::avoid_collisions(class, &eraser, &mut found.replacements)?;
        let authors = log.into_iter().flat_map(ChangeLog::author_fields);
        let authors: Vec<_> =
            authors.filter_map(|it| class.schema().column_ignoring_case(it)).map(|it| it.id).collect();
        for entry in entries {
            let row = class.row(&entry.record)?;
            let new = masked_entry(&entry, &row, &eraser.mask(&row)?, &authors);
            if new != row {
                let values = eraser.fingerprint(&row)?;
                found.erasures.extend(records.iter().filter(|it| it.1.known.is_same_person(&values)).map(|it| it.0));
                found.replacements.push(Replacement { old: entry.record, new: Some(new) });
            }
        }
        Ok(found)
    }

    /// The records, or row versions, that have an erased key.
    fn candidates(&self, class: &ClassView<'_, S>) -> Result<Vec<Candidate>, ViewError> {
        let (table, mut found) = (ClassFacts::versioned_class(class.name()), Vec::new());
        let name = table.as_deref().unwrap_or(class.name());
        let positions = |is_it: &dyn Fn(&ErasedRecord) -> bool| -> Vec<usize> {
            let all = self.eraser.records.iter().enumerate();
            all.filter(|(_, (_, it))| it.class == name && is_it(it)).map(|(at, _)| at).collect()
        };
        let keys = self.eraser.keys(name);
        if table.is_none() {
            for key in keys {
                found.extend(lookup(class, &key)?.map(|record| (record, positions(&|it| it.key == key))));
            }
        } else if let Some(table) = self.view.classes().find(|it| it.name() == name && !keys.is_empty()) {
            let column = |id: &ColumnId| class.schema().column_named(&table.schema().column(*id)?.name);
            let columns: Vec<_> = key_columns(table.schema()).iter().filter_map(column).collect();
            let select = |record: &[u8]| {
                let key: Vec<String> = columns.iter().filter_map(|it| column_text(it, record)).collect();
                let erased = positions(&|it| it.key_values == key);
                Ok((!erased.is_empty()).then(|| (record.to_vec(), erased)))
            };
            class.scan(select, |candidate| found.push(candidate))?;
        }
        Ok(found)
    }
}

/// A stored record, and the positions of the erased records with its key.
type Candidate = (Vec<u8>, Vec<usize>);

/// An entry in which the author and the content are each masked only if they are the erased person's.
fn masked_entry(entry: &LogMatch, row: &Row, masked: &Row, authors: &[ColumnId]) -> Row {
    with_fields_of(if entry.is_subject { masked } else { row }, if entry.is_author { masked } else { row }, authors)
}
