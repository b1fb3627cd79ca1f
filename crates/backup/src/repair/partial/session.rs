//! Wraps a live session to batch lookups into few statements and cache class descriptions.
//!
//! If the engine matches values that are not bytewise equal (`citext`, case-insensitive collations), the lookups of
//! that batch are repeated one by one to attribute the rows.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use strongroom_connector::live::{Hold, LiveClass, LiveSession, Lookup};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{RowConsumer, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{ClassSchema, ColumnId, Encoded, KeyPlan};

use super::error::PartialError;
pub(super) use crate::repair::changeset::{RECORDS_MAX, ROW_BYTES_MAX};
use crate::snapshot::progress::Progress;

/// Rows of the target that are held at once before they are shared with equal ones.
pub(super) const LOOKUPS_AT_ONCE: usize = 4_096;

/// Values in one statement.
pub(super) const VALUES_AT_ONCE: usize = 256;

/// A session, with what was described in it.
pub struct CachedSession<'s> {
    pub(super) session: &'s mut dyn LiveSession,
    pub(super) ids: &'s IdFunctions,
    pub(super) progress: &'s Progress,
    described: BTreeMap<String, Option<Rc<LiveClass>>>,
}

impl<'s> CachedSession<'s> {
    /// An asker that counts the rows it gets, and stops when it is told to.
    pub(super) fn new(session: &'s mut dyn LiveSession, ids: &'s IdFunctions, progress: &'s Progress) -> Self {
        Self { session, ids, progress, described: BTreeMap::new() }
    }

    /// Describes classes in one go.
    pub(super) fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<(), PartialError> {
        let new: Vec<_> = classes.iter().copied().filter(|(name, _)| !self.described.contains_key(*name)).collect();
        if new.is_empty() {
            return Ok(());
        }
        let described = self.session.describe(&new)?;
        for ((name, _), class) in new.iter().zip(described) {
            self.described.insert((*name).to_owned(), class.map(Rc::new));
        }
        Ok(())
    }

    /// A class as the target has it.
    pub(super) fn class(
        &mut self,
        name: &str,
        beside: Option<&ClassSchema>,
    ) -> Result<Option<Rc<LiveClass>>, PartialError> {
        self.describe(&[(name, beside)])?;
        Ok(self.described.get(name).cloned().flatten())
    }

    /// Gives all rows of a class.
    pub(super) fn scan(&mut self, class: &LiveClass, take: &mut RowConsumer<'_>) -> Result<(), PartialError> {
        let progress = self.progress;
        let mut counted = |row: &Encoded<'_>| {
            advance(progress, 1)?;
            take(row)
        };
        Ok(self.session.scan(class, self.ids, &mut counted)?)
    }

    /// The rows that have these values, question by question.
    pub(super) fn find(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        questions: &[Vec<Value>],
        hold: Hold,
    ) -> Result<Vec<Vec<Row>>, PartialError> {
        let mut answers: Vec<Vec<Row>> = vec![Vec::new(); questions.len()];
        let is_by_key = columns.len() == 1 && columns == key_columns(&class.schema);
        let at_once = self.session.keys_at_once().filter(|_| is_by_key).unwrap_or(VALUES_AT_ONCE);
        for (number, chunk) in questions.chunks(at_once).enumerate() {
            let mut places: HashMap<&[Value], Vec<usize>> = HashMap::new();
            for (at, values) in chunk.iter().enumerate() {
                places.entry(values).or_default().push(number * at_once + at);
            }
            let values: Vec<Vec<Value>> = places.keys().map(|values| values.to_vec()).collect();
            let mut strays = false;
            for row in self.look_up(class, columns, &values, hold)? {
                let place = row.values(columns).and_then(|values| places.get(values.as_slice()).cloned());
                strays |= place.is_none();
                for place in place.unwrap_or_default() {
                    answers.get_mut(place).into_iter().for_each(|rows| rows.push(row.clone()));
                }
            }
            for (values, places) in places.iter().filter(|_| strays) {
                let rows = self.look_up(class, columns, &[values.to_vec()], hold)?;
                for place in places {
                    answers.get_mut(*place).into_iter().for_each(|answer| answer.clone_from(&rows));
                }
            }
        }
        // The plan is made twice, and must not depend on the order of the server's rows.
        let plan = KeyPlan::new(&class.schema);
        for rows in &mut answers {
            rows.sort_by_cached_key(|row| (plan.as_ref().and_then(|it| row.key(it).ok()), row.as_bytes().to_vec()));
        }
        Ok(answers)
    }

    /// The rows that have one of some values, in the server's order.
    pub(super) fn look_up(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        values: &[Vec<Value>],
        hold: Hold,
    ) -> Result<Vec<Row>, PartialError> {
        let rows =
            self.session.lookup(&Lookup { class, columns, values, hold, rows_max: RECORDS_MAX + 1 }, self.ids)?;
        advance(self.progress, rows.len())?;
        let bytes: usize = rows.iter().map(|row| row.as_bytes().len()).sum();
        if rows.len() > RECORDS_MAX || bytes > ROW_BYTES_MAX {
            return Err(too_much());
        }
        Ok(rows)
    }

    /// The rows with these keys.
    pub(super) fn by_keys(
        &mut self,
        class: &LiveClass,
        keys: &[Vec<Value>],
    ) -> Result<HashMap<Vec<u8>, Row>, PartialError> {
        let Some(plan) = KeyPlan::new(&class.schema) else { return Ok(HashMap::new()) };
        let found = self.find(class, key_columns(&class.schema), keys, Hold::Change)?;
        found.into_iter().flatten().map(|row| Ok((row.key(&plan)?, row))).collect()
    }
}

/// Counts rows, and ends a run that was told to stop.
pub(super) fn advance(progress: &Progress, rows: usize) -> Result<(), SourceError> {
    progress.records.fetch_add(rows as u64, Ordering::Relaxed);
    if progress.stop.load(Ordering::Relaxed) { Err(SourceError::Stopped) } else { Ok(()) }
}

pub(super) const fn too_much() -> PartialError {
    PartialError::TooMuch { records_max: RECORDS_MAX, bytes_max: ROW_BYTES_MAX }
}
