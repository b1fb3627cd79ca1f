//! A compact index of the entries that a change log gained between two snapshots.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use strongroom_core::profile::{ChangeRule, LogRule, LoggedWith};
use strongroom_core::time::WallTime;

use super::authorship::Authorship;
use super::log::{ChangeLog, LogEntry, find_row};
use super::types::Types;
use super::values::{Edit, MemberDigests, RowValues, digest};
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ObjectStore, RecordChange, SnapshotView, ViewError, compare};

/// One entry. Texts and lists of names are shared between entries.
pub(super) struct IndexedEntry {
    /// The digests of the changed record's key, and of its class.
    subject: (u64, u64),
    pub(super) time: Option<WallTime>,
    pub(super) user: Option<Arc<String>>,
    change: Option<Arc<String>>,
    pub(super) kind: Option<RecordChange>,
    pub(super) members: Option<Arc<Vec<String>>>,
    /// In the order of `members`.
    pub(super) edits: Box<[Edit]>,
    /// The record after the change, and those listed in it, by the digest of their key.
    states: Box<[(u64, PackedState)]>,
}

struct PackedState {
    paths: Arc<Vec<String>>,
    digests: Box<[u64]>,
}

impl IndexedEntry {
    pub(super) fn authorship(&self, kind: Option<RecordChange>, fields: Option<Vec<String>>) -> Authorship {
        Authorship { user: self.user.as_deref().cloned(), change: self.change.as_deref().cloned(), kind, fields }
    }

    /// The changed record afterwards.
    pub(super) fn state(&self) -> Option<MemberDigests> {
        self.state_of(self.subject.0)
    }

    /// The same for a record that is listed in it.
    pub(super) fn nested_state(&self, key: &[String]) -> Option<MemberDigests> {
        self.state_of(!digest(key))
    }

    fn state_of(&self, key: u64) -> Option<MemberDigests> {
        let (_, state) = self.states.iter().find(|(known, _)| *known == key)?;
        Some(MemberDigests(state.paths.iter().cloned().zip(state.digests.iter().copied()).collect()))
    }
}

/// The new entries of one log.
pub(super) struct EntryIndex {
    /// Whether the text of every time names its offset from UTC.
    pub(super) has_offsets: bool,
    pub(super) class: String,
    pub(super) changes: ChangeRule,
    pub(super) rule: LogRule,
    pub(super) types: Arc<Types>,
    /// By subject, then the oldest first.
    entries: Vec<IndexedEntry>,
    /// Subjects by the digest of another column's name and value.
    aliases: HashMap<u64, BTreeSet<(u64, u64)>>,
    /// For subjects that are logged without their earlier state: the digests of some columns in the earlier snapshot.
    baselines: HashMap<(u64, u64), PackedState>,
    texts: HashSet<Arc<String>>,
    lists: HashSet<Arc<Vec<String>>>,
}

impl EntryIndex {
    /// Reads the entries of `log` that `earlier`, the same log in `before`, lacks.
    pub(super) fn read<S: ObjectStore>(
        before: &SnapshotView<'_, S>,
        after: &SnapshotView<'_, S>,
        earlier: &[ChangeLog<'_, S>],
        log: &ChangeLog<'_, S>,
        owners: &[&LoggedWith],
    ) -> Result<Self, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut index = Self {
            class: log.class.name().to_owned(),
            changes: log.changes.clone(),
            rule: log.rule.clone(),
            types: Arc::clone(&log.types),
            entries: Vec::new(),
            aliases: HashMap::new(),
            baselines: HashMap::new(),
            texts: HashSet::new(),
            lists: HashSet::new(),
            has_offsets: true,
        };
        let same = earlier.iter().find(|it| it.class.name() == log.class.name());
        // An upgrade may have moved the old entries from a log of another name.
        let mut moved = HashSet::new();
        for other in earlier.iter().filter(|_| same.is_none()) {
            other.class.scan(|record| other.time(record), |time| moved.extend([time.lo]))?;
        }
        let mut add = |old: Option<&[u8]>, new: &[u8]| {
            let time = log.time(new)?;
            // A migration, or the deletion of a user, rewrites old entries.
            let old_time = same.zip(old).map(|(log, old)| log.time(old)).transpose()?;
            if old_time == Some(time) && !log.holds_versions() || time.is_some_and(|it| moved.contains(&it.lo)) {
                return Ok(());
            }
            index.has_offsets =
                index.has_offsets && log.text(new, &log.changes.time)?.is_none_or(|it| WallTime::parse(&it).is_some());
            let entry = log.entry(new)?;
            let Some(class) = &entry.class else { return Ok(()) };
            let subject = index.subject(class, &entry.key);
            index.read_owner([before, after], class, &entry, owners)?;
            index.push(subject, time.map(|time| time.lo), entry);
            Ok::<_, ViewError>(())
        };
        let mut outcome = Ok(());
        let mut visit = |_: &str, _, old: Option<&[u8]>, new: Option<&[u8]>| {
            if let (Some(new), Ok(())) = (new, &outcome) {
                outcome = add(old, new);
            }
        };
        compare(before, after, Some(log.class.name()), &Progress::default(), Some(&mut visit)).and(outcome)?;
        index.entries.sort_by_key(|entry| (entry.subject, entry.time));
        Ok(index)
    }

    /// Reads the columns of an entry's record that the rules for dependent records name.
    fn read_owner<S: ObjectStore>(
        &mut self,
        [before, after]: [&SnapshotView<'_, S>; 2],
        class: &str,
        entry: &LogEntry,
        owners: &[&LoggedWith],
    ) -> Result<(), ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let subject = self.subject(class, &entry.key);
        for column in owners.iter().filter_map(|owner| owner.equals.as_deref()) {
            for class in [before.class(class), after.class(class)].iter().flatten() {
                let row = find_row(class, &mut class.reader(), &entry.key)?;
                if let Some(value) = row.and_then(|row| RowValues::new(class.schema(), row).text(column)) {
                    self.aliases.entry(digest(&(column, value))).or_default().insert(subject);
                }
            }
        }
        let is_needed = entry.state.is_some() && !self.baselines.contains_key(&subject);
        let Some(Ok(class)) = is_needed.then(|| before.class(class)) else { return Ok(()) };
        let fields = owners.iter().flat_map(|owner| &owner.fields);
        let columns: Vec<String> = fields.filter(|it| class.schema().column_named(it).is_some()).cloned().collect();
        if !columns.is_empty()
            && let Some(row) = find_row(&class, &mut class.reader(), &entry.key)?
        {
            let row = RowValues::new(class.schema(), row).digests();
            let digests = columns.iter().map(|column| row.at(column)).collect();
            self.baselines.insert(subject, PackedState { paths: shared(&mut self.lists, columns), digests });
        }
        Ok(())
    }

    /// Whether an entry is known to have left a column of its record as the earlier snapshot has it.
    pub(super) fn kept(&self, entry: &IndexedEntry, column: &str) -> bool {
        let Some((baseline, state)) = self.baselines.get(&entry.subject).zip(entry.state()) else { return false };
        baseline.paths.iter().zip(&baseline.digests).any(|(path, digest)| path == column && *digest == state.at(column))
    }

    fn subject(&self, class: &str, key: &[String]) -> (u64, u64) {
        (digest(key), digest(self.types.root(class)))
    }

    fn push(&mut self, subject: (u64, u64), time: Option<WallTime>, entry: LogEntry) {
        // The complement keeps a listed record apart from an owner with the same key.
        let nested = entry.nested.into_iter().map(|(id, state)| (!digest([id].as_slice()), state));
        let states = entry.state.map(|state| (subject.0, state)).into_iter().chain(nested).map(|(key, state)| {
            let (paths, digests): (Vec<_>, Vec<_>) = state.0.into_iter().unzip();
            (key, PackedState { paths: shared(&mut self.lists, paths), digests: digests.into() })
        });
        let states = states.collect();
        let [user, change] = [entry.user, entry.change].map(|text| text.map(|it| shared(&mut self.texts, it)));
        let members = entry.members.map(|members| shared(&mut self.lists, members));
        let edits = entry.edits.into();
        self.entries.push(IndexedEntry { subject, time, user, change, kind: entry.kind, members, edits, states });
    }

    /// The entries of a record, the oldest first. Without a class, the key alone identifies it.
    pub(super) fn of(&self, class: Option<&str>, key: &[String]) -> &[IndexedEntry] {
        match class.map(|class| self.subject(class, key)) {
            Some(subject) => self.between(subject, subject),
            None => self.between((digest(key), 0), (digest(key), u64::MAX)),
        }
    }

    /// The entries of each record that has a value in a column that a rule names in `equals`.
    pub(super) fn by_alias(&self, column: &str, value: &str) -> Vec<&[IndexedEntry]> {
        self.aliases.get(&digest(&(column, value))).into_iter().flatten().map(|it| self.between(*it, *it)).collect()
    }

    fn between(&self, first: (u64, u64), last: (u64, u64)) -> &[IndexedEntry] {
        let start = self.entries.partition_point(|entry| entry.subject < first);
        self.entries.get(start..self.entries.partition_point(|entry| entry.subject <= last)).unwrap_or_default()
    }
}

fn shared<T: Hash + Eq>(known: &mut HashSet<Arc<T>>, value: T) -> Arc<T> {
    known.get(&value).cloned().unwrap_or_else(|| {
        let value = Arc::new(value);
        known.insert(Arc::clone(&value));
        value
    })
}
