//! Finds the entries of an application's change log that are about an erased record, or by an erased person.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, PoisonError};

use strongroom_core::digest::IdFunctions;
use strongroom_core::id::LeafId;

use super::record::{ErasedRecord, digest};
use crate::snapshot::change_log::ChangeLog;
use crate::snapshot::view::parallel::{in_order, split_evenly};
use crate::snapshot::view::{ObjectStore, ViewError};

/// The most words of a name that is recognised inside another.
pub(super) const NAME_WORDS_MAX: usize = 4;

/// An entry that must be masked.
#[derive(Clone)]
pub(super) struct LogMatch {
    pub(super) record: Vec<u8>,
    pub(super) is_subject: bool,
    pub(super) is_author: bool,
}

/// The matches in the leaves of one log.
type Searched = HashMap<LeafId, Vec<LogMatch>>;

/// Searches logs. Snapshots share most of their leaves, and each leaf is read once.
#[derive(Default)]
pub(super) struct LogSearch {
    /// By the first value of their key.
    records: HashMap<String, Vec<ErasedRecord>>,
    names: HashSet<u64>,
    searched: Mutex<HashMap<String, Searched>>,
}

impl LogSearch {
    pub(super) fn add(&mut self, record: &ErasedRecord) {
        self.records.entry(record.key_values.first().cloned().unwrap_or_default()).or_default().push(record.clone());
        self.names.extend(&record.known.names);
    }

    pub(super) fn matches<S: ObjectStore>(
        &self,
        ids: &IdFunctions,
        log: &ChangeLog<'_, S>,
    ) -> Result<Vec<LogMatch>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut all = self.searched.lock().unwrap_or_else(PoisonError::into_inner);
        let searched = all.entry(log.class.name().to_owned()).or_default();
        let leaves: Vec<LeafId> = log.class.leaves()?.iter().map(|it| LeafId(it.id.0)).collect();
        let unread: Vec<LeafId> = leaves.iter().copied().filter(|it| !searched.contains_key(it)).collect();
        let search = |task: &&[LeafId]| -> Result<Searched, ViewError> {
            let (mut reader, mut found) = (log.class.reader(), Searched::new());
            for id in *task {
                let leaf = reader.leaf(*id).map_err(|error| ViewError::read::<S>(log.class.name(), error))?;
                let matches = (0..leaf.len()).filter_map(|at| self.test(ids, log, leaf.record(at)).transpose());
                found.insert(*id, matches.collect::<Result<_, _>>()?);
            }
            Ok(found)
        };
        in_order(&split_evenly(&unread), || search, |found| found.map(|found| searched.extend(found)))?;
        Ok(leaves.iter().filter_map(|it| searched.get(it)).flatten().cloned().collect())
    }

    /// Whether a text is a name of an erased person.
    pub(super) fn is_name(&self, ids: &IdFunctions, text: &str) -> bool {
        self.names.contains(&digest(ids, text))
    }

    /// Whether a full name is part of another record's name, as in that of an assignment. An equal name may be a namesake's.
    fn is_named_after_person(&self, ids: &IdFunctions, name: &str) -> bool {
        let words: Vec<&str> = name.split(' ').collect();
        let mut parts = (2..words.len().min(NAME_WORDS_MAX + 1)).flat_map(|count| words.windows(count));
        parts.any(|part| self.names.contains(&digest(ids, &part.join(" "))))
    }

    fn test<S: ObjectStore>(
        &self,
        ids: &IdFunctions,
        log: &ChangeLog<'_, S>,
        record: &[u8],
    ) -> Result<Option<LogMatch>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (key, mut is_subject, mut is_author) = (log.key(record)?, false, false);
        if let Some(candidates) = key.first().and_then(|value| self.records.get(value))
            && let Some(class) = log.entry(record)?.class
        {
            let is_it = |it: &ErasedRecord| {
                it.key_values.starts_with(&key) && log.root_class(&it.class) == log.root_class(&class)
            };
            is_subject = candidates.iter().any(is_it);
        }
        for field in log.name_fields() {
            is_subject |= log.text(record, field)?.is_some_and(|name| self.is_named_after_person(ids, &name));
        }
        for field in log.author_fields() {
            is_author |= log.text(record, field)?.is_some_and(|name| self.names.contains(&digest(ids, &name)));
        }
        Ok((is_subject || is_author).then(|| LogMatch { record: record.to_vec(), is_subject, is_author }))
    }
}
