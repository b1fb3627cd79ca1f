//! Finds the tables that foreign key actions may have changed. InnoDB performs them without logging their rows.

use std::collections::BTreeSet;

use crate::catalog::Table;
use crate::definitions::{TablePart, table_parts};

/// The writes to a table that can start a foreign key action.
#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    /// Anything may have happened.
    pub(super) is_unknown: bool,
    pub(super) has_deletions: bool,
    /// The indexes of the updated columns.
    pub(super) updated: BTreeSet<usize>,
}

/// A foreign key with `CASCADE`, `SET NULL` or `SET DEFAULT`.
#[derive(Debug)]
pub(super) struct Cascade {
    child: String,
    /// `None` if its writes are not followed, as in another database.
    parent: Option<String>,
    on_delete: bool,
    on_update: bool,
    /// The indexes of the referenced columns; `None` if any update may change them.
    referenced: Option<Vec<usize>>,
}

/// The cascades into a table. They are taken from its statement, because MariaDB hides `referential_constraints` from a
/// login that may only read.
pub(super) fn into_table(table: &Table, sql: &[u8], tables: &[Table]) -> Vec<Cascade> {
    let cascade = |part: &TablePart| {
        let acts = |event: &str| part.has(&["ON", event, "CASCADE"]) || part.has(&["ON", event, "SET"]);
        let (on_delete, on_update) = (acts("DELETE"), acts("UPDATE"));
        let key = table.foreign_keys.iter().find(|key| key.name == part.own_name && key.other_database.is_none());
        let parent = key.and_then(|key| tables.iter().find(|it| it.name == key.table));
        let index = |name: &String| parent?.column(name).filter(|it| !it.is_generated())?.index();
        (on_delete || on_update).then(|| Cascade {
            child: table.name.clone(),
            parent: parent.map(|parent| parent.name.clone()),
            on_delete,
            on_update,
            referenced: key.and_then(|key| key.target_columns.iter().map(index).collect()),
        })
    };
    table_parts(&table.name, sql).iter().filter(|part| part.kind == "constraint").filter_map(cascade).collect()
}

/// The tables that a cascade may have reached. `writes` returns `None` for a table that is not followed.
pub(super) fn reached<'w>(cascades: &[Cascade], writes: impl Fn(&str) -> Option<&'w Writes>) -> BTreeSet<&str> {
    let is_started = |it: &&Cascade| it.parent.as_deref().and_then(&writes).is_none_or(|writes| it.follows(writes));
    let mut pending: Vec<&Cascade> = cascades.iter().filter(is_started).collect();
    let mut reached = BTreeSet::new();
    while let Some(cascade) = pending.pop() {
        if reached.insert(cascade.child.as_str()) {
            pending.extend(cascades.iter().filter(|next| next.parent.as_ref() == Some(&cascade.child)));
        }
    }
    reached
}

impl Cascade {
    fn follows(&self, writes: &Writes) -> bool {
        let is_referenced = |column: &usize| self.referenced.as_ref().is_none_or(|columns| columns.contains(column));
        writes.is_unknown
            || (self.on_delete && writes.has_deletions)
            || (self.on_update && writes.updated.iter().any(is_referenced))
    }
}
