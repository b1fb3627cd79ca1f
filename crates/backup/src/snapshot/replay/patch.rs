//! Derives a snapshot in which some records are replaced.

use strongroom_connector::row::Row;
use strongroom_core::manifest::{ClassEntry, ManifestBody};

use super::edit::{Edit, Edits};
use super::error::ReplayError;
use super::overlay::{Layered, Overlay};
use super::rebuild::{params_of, rebuild};
use super::table::Table;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// A stored record, and what takes its place under the same key.
pub(crate) struct Replacement {
    pub(crate) old: Vec<u8>,
    pub(crate) new: Option<Row>,
}

/// A snapshot with replaced records. Its trees are consistent, so it can be compared, restored and verified like any other.
pub struct Patched {
    /// The body, with new roots.
    pub body: ManifestBody,
    /// The objects that it needs besides the stored ones.
    pub overlay: Overlay,
    /// The number of replaced records.
    pub records: u64,
}

impl Patched {
    /// A snapshot in which nothing is replaced.
    pub fn new(body: ManifestBody) -> Self {
        Self { body, overlay: Overlay::default(), records: 0 }
    }

    /// All of its objects, given the stored ones.
    pub const fn store<'a, S>(&'a self, base: &'a S) -> Layered<'a, S> {
        Layered { overlay: &self.overlay, base }
    }

    /// Replaces records of a class. Call it once for each class.
    pub(crate) fn replace<S: ObjectStore>(
        &mut self,
        class: ClassView<'_, S>,
        all: &[Replacement],
    ) -> Result<(), ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let table = Table::new(class, 0);
        let rebuilt = self.rebuilt(&table, all).map_err(|error| ViewError::Read {
            what: table.name().to_owned(),
            code: error.code(),
            source: Box::new(error),
        })?;
        if let Some(entry) = self.body.classes.iter_mut().find(|it| it.name == rebuilt.name) {
            *entry = ClassEntry { expected: entry.expected.filter(|_| entry.records == rebuilt.records), ..rebuilt };
        }
        self.records += all.len() as u64;
        Ok(())
    }

    /// Makes every read of a class fail as corrupt, by giving it invalid tree parameters.
    pub(crate) fn mark_corrupt(&mut self, class: &str) {
        if let Some(entry) = self.body.classes.iter_mut().find(|it| it.name == class) {
            entry.leaf_records_target = 0;
        }
    }

    fn rebuilt(&self, table: &Table<'_>, all: &[Replacement]) -> Result<ClassEntry, ReplayError> {
        let mut edits = Edits::default();
        for Replacement { old, new } in all {
            edits.push(table.list, &table.key(old)?, &Edit::removing(table.context.ids.record(old)))?;
            if let Some(new) = new {
                let record = table.record(new.as_bytes().to_vec(), Some(&self.overlay))?;
                edits.push(table.list, &table.key(&record)?, &Edit::adding(record))?;
            }
        }
        rebuild(table, &edits, params_of(table.entry), Some(&self.overlay))
    }
}
