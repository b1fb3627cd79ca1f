//! Evaluates a profile's paths, `REFERENCE.COLUMN`, as they will be after the restore, and fills copied columns.

use std::collections::{HashMap, HashSet};

use strongroom_connector::live::{Hold, LiveClass};
use strongroom_connector::row::Row;
use strongroom_core::profile::RecordRule;

use super::columns::names_parent;
use super::conflict::Conflict;
use super::error::PartialError;
use super::request::Gathered;
use super::session::CachedSession;
use super::snapshot::Rows;
use crate::snapshot::values::{parse, text, with_fields};

/// The longest chain of columns that copy each other.
const COPY_ROUNDS_MAX: usize = 4;

/// Reads fields of referenced records, from the restore if it writes them and otherwise from the target.
pub(super) struct Paths<'a, 's> {
    pub(super) session: &'a mut CachedSession<'s>,
    pub(super) snapshot: &'a dyn Rows,
    /// Rows by class and referenced column, and then by its value.
    rows: HashMap<(String, String), HashMap<String, Option<Row>>>,
}

impl<'a, 's> Paths<'a, 's> {
    pub(super) fn new(session: &'a mut CachedSession<'s>, snapshot: &'a dyn Rows) -> Self {
        Self { session, snapshot, rows: HashMap::new() }
    }

    /// The text of a column or path of a row; `None` if it is empty or leads nowhere.
    pub(super) fn text(
        &mut self,
        gathered: &Gathered,
        class: &LiveClass,
        row: &Row,
        path: &str,
    ) -> Result<Option<String>, PartialError> {
        Ok(if path.contains('.') {
            self.follow(gathered, class, row, path)?.and_then(|found| found.text)
        } else {
            class.schema.column_ignoring_case(path).and_then(|column| text(column, row))
        })
    }

    fn follow(
        &mut self,
        gathered: &Gathered,
        class: &LiveClass,
        row: &Row,
        path: &str,
    ) -> Result<Option<Field>, PartialError> {
        let start = path.split_once('.').and_then(|(reference, name)| {
            let column = class.schema.column_ignoring_case(reference)?;
            Some((class.references.iter().find(|it| it.columns == [column.id])?, text(column, row)?, name))
        });
        let Some((reference, value, name)) = start else { return Ok(None) };
        let parent = self.session.class(&reference.class, self.snapshot.schema(&reference.class))?;
        let Some(parent) = parent else { return Ok(None) };
        let key = reference.target_columns.first().and_then(|key| parent.schema.column_named(key));
        let (Some(key), Some(column)) = (key, parent.schema.column_ignoring_case(name)) else { return Ok(None) };
        let rows = self.rows.entry((reference.class.clone(), key.name.clone())).or_insert_with(|| {
            let number = gathered.classes.iter().position(|it| it.live.schema.name == reference.class);
            let written =
                gathered.triples.iter().filter(|it| Some(it.class) == number).filter_map(|it| it.wanted.as_ref());
            written.filter_map(|row| Some((text(key, row)?, Some(row.clone())))).collect()
        });
        if !rows.contains_key(&value) {
            let found = self.session.find(&parent, &[key.id], &[vec![parse(key, &value)]], Hold::Nothing)?;
            rows.insert(value.clone(), found.into_iter().flatten().next());
        }
        Ok(rows.get(&value).and_then(Option::as_ref).map(|row| Field { text: text(column, row) }))
    }

    /// The records of trees that single restored fields would make their own ancestors.
    pub(super) fn own_ancestors(&mut self, gathered: &Gathered) -> Result<Vec<(usize, Conflict)>, PartialError> {
        let mut conflicts = Vec::new();
        for (at, triple) in gathered.triples.iter().enumerate().filter(|(_, it)| it.is_by_field()) {
            let (Some(class), Some(wanted), Some(live)) =
                (gathered.classes.get(triple.class), &triple.wanted, &triple.live)
            else {
                continue;
            };
            let schema = &class.live.schema;
            for reference in class.live.references.iter().filter(|it| it.class == schema.name) {
                let ([column], [key]) = (reference.columns.as_slice(), reference.target_columns.as_slice()) else {
                    continue;
                };
                let Some(column) = schema.column(*column).filter(|it| names_parent(it)) else { continue };
                let (own, path) =
                    (schema.column_named(key).and_then(|it| text(it, live)), format!("{0}.{0}", column.name));
                let (mut next, mut seen) = (text(column, wanted), HashSet::new());
                if next == text(column, live) || next == own {
                    continue;
                }
                while let Some(parent) = next.filter(|parent| seen.insert(parent.clone())) {
                    let child = with_fields(&Row::default(), [(column.id, Some(parse(column, &parent)))]);
                    next = self.text(gathered, &class.live, &child, &path)?;
                }
                if own.is_some_and(|own| seen.contains(&own)) {
                    conflicts.push((at, Conflict::OwnAncestor { column: column.name.clone() }));
                }
            }
        }
        Ok(conflicts)
    }

    /// Recomputes the copied columns of the records that change. Their parents may have moved since the snapshot.
    pub(super) fn fill_copied(&mut self, gathered: &mut Gathered, rules: &[RecordRule]) -> Result<(), PartialError> {
        let rules: Vec<_> = gathered.classes.iter().map(|it| RecordRule::of(rules, &it.live.schema.name)).collect();
        for _ in 0..COPY_ROUNDS_MAX {
            let mut changes = Vec::new();
            for (at, triple) in gathered.triples.iter().enumerate() {
                let (Some(class), Some(rule)) = (gathered.classes.get(triple.class), rules.get(triple.class)) else {
                    continue;
                };
                let is_changed = |wanted: &&Row| {
                    triple.live.as_ref().is_none_or(|live| !wanted.differing(live, &class.common).is_empty())
                };
                let Some(wanted) = triple.wanted.as_ref().filter(|it| !rule.copied.is_empty() && is_changed(it)) else {
                    continue;
                };
                for (name, path) in &rule.copied {
                    if let Some(column) = class.live.schema.column_named(name)
                        && let Some(found) = self.follow(gathered, &class.live, wanted, path)?
                        && found.text != text(column, wanted)
                    {
                        changes.push((at, (column.id, found.text.map(|text| parse(column, &text)))));
                    }
                }
            }
            if changes.is_empty() {
                break;
            }
            for (at, field) in changes {
                if let Some(wanted) = gathered.triples.get_mut(at).and_then(|it| it.wanted.as_mut()) {
                    *wanted = with_fields(wanted, [field]);
                }
            }
            self.rows.clear();
        }
        Ok(())
    }
}

/// A field of a referenced record that exists.
struct Field {
    text: Option<String>,
}
