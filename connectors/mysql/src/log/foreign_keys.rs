//! Decides which foreign key actions replay can perform, and which writes may start one that it can't.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::record::ClassSchema;
use strongroom_journal::{Action, ForeignKey};

use crate::binlog::cascades::Cascade;
use crate::catalog::{Table, TableColumn, TableKind};
use crate::classes::column_ids;
use crate::quote;
use crate::values::ValueType;

/// A write to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Write {
    Delete,
    /// Changes the column with this index.
    Update(usize),
}

/// A foreign key with an action, within the database.
struct Link<'a> {
    cascade: &'a Cascade,
    parent: &'a str,
    /// Each referenced column with the referring one.
    columns: Vec<(&'a TableColumn, &'a TableColumn)>,
    is_child_covered: bool,
    replayed: Option<ForeignKey>,
}

/// The foreign key actions of a database.
pub(super) struct Actions<'a>(Vec<Link<'a>>);

impl<'a> Actions<'a> {
    /// `covered` has the schemas of the tables that the journal covers, by table.
    pub(super) fn new(cascades: &'a [Cascade], tables: &'a [Table], covered: &BTreeMap<&str, &ClassSchema>) -> Self {
        let table = |name: &str| tables.iter().find(|table| table.name == name);
        let link = |cascade: &'a Cascade| {
            let (key, parent, child) =
                (cascade.key.as_ref()?, table(cascade.parent.as_ref()?)?, table(&cascade.child)?);
            let names = key.target_columns.iter().zip(&key.columns);
            let columns: Vec<_> = names.filter_map(|(to, from)| parent.column(to).zip(child.column(from))).collect();
            // An action on a system-versioned table also writes history.
            let is_plain = child.kind == TableKind::Base && columns.iter().all(|(to, from)| compares_bytes(to, from));
            let schemas = covered.get(parent.name.as_str()).zip(covered.get(child.name.as_str()));
            let replayed = schemas.filter(|(to, _)| is_plain && to.name == quote::class_of(&parent.name)).and_then(
                |(to, from)| {
                    Some(ForeignKey {
                        child: from.name.clone(),
                        child_columns: column_ids(from, child, &key.columns)?,
                        parent: to.name.clone(),
                        parent_columns: column_ids(to, parent, &key.target_columns)?,
                        on_delete: cascade.on_delete,
                        on_update: cascade.on_update,
                    })
                },
            );
            let is_child_covered = covered.contains_key(child.name.as_str());
            Some(Link { cascade, parent: &parent.name, columns, is_child_covered, replayed })
        };
        Self(cascades.iter().filter_map(link).collect())
    }

    pub(super) fn replayed(&self) -> Vec<ForeignKey> {
        self.0.iter().filter_map(|link| link.replayed.clone()).collect()
    }

    /// The writes to a table whose effects on a covered table replay can't reproduce, each with such a table.
    pub(super) fn unreplayable(&self, table: &'a str) -> BTreeMap<Write, &'a str> {
        let referenced = self.0.iter().filter(|link| link.parent == table).flat_map(|link| &link.columns);
        let writes: BTreeSet<_> =
            referenced.filter_map(|(to, _)| to.index()).map(Write::Update).chain([Write::Delete]).collect();
        writes.into_iter().filter_map(|write| Some((write, self.first_unreplayable(table, write)?))).collect()
    }

    fn first_unreplayable(&self, table: &'a str, write: Write) -> Option<&'a str> {
        let (mut pending, mut seen) = (vec![(table, write)], BTreeSet::new());
        while let Some((table, write)) = pending.pop() {
            for link in self.0.iter().filter(|link| link.parent == table) {
                let (child, effects) = (link.cascade.child.as_str(), link.effects(write));
                if !effects.is_empty() && link.is_child_covered && link.replayed.is_none() {
                    return Some(child);
                }
                pending.extend(effects.into_iter().map(|effect| (child, effect)).filter(|next| seen.insert(*next)));
            }
        }
        None
    }
}

impl Link<'_> {
    /// The writes to the child that follow from one to the parent.
    fn effects(&self, write: Write) -> Vec<Write> {
        let action = match write {
            Write::Delete => self.cascade.on_delete,
            Write::Update(at) if self.columns.iter().any(|(to, _)| to.index() == Some(at)) => self.cascade.on_update,
            Write::Update(_) => Action::Restrict,
        };
        match (action, write) {
            (Action::Restrict, _) => Vec::new(),
            (Action::Cascade, Write::Delete) => vec![Write::Delete],
            _ => self.columns.iter().filter_map(|(_, from)| from.index()).map(Write::Update).collect(),
        }
    }
}

/// Whether the server finds two columns' values equal exactly if their records have the same bytes.
fn compares_bytes(one: &TableColumn, other: &TableColumn) -> bool {
    let names = [one, other].map(|column| column.declared_type.split(['(', ' ']).next().unwrap_or_default());
    match names {
        // A PAD SPACE collation ignores trailing spaces, which only a VARCHAR keeps.
        ["char", "char"] => one.collation.ends_with("_bin"),
        ["varchar", "varchar"] => one.collation.ends_with("_nopad_bin") || one.collation.ends_with("_0900_bin"),
        ["varbinary", "varbinary"] => true,
        ["float" | "double", _] => false,
        _ => {
            one.declared_type == other.declared_type
                || names.iter().all(|name| ValueType::of(name) == ValueType::Integer)
        }
    }
}
