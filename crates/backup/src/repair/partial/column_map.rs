//! Translates rows from a snapshot's schema into the target's, which may belong to another version of the application.

use strongroom_connector::live::{LiveClass, LiveSession};
use strongroom_connector::row::{Row, Value};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, KeySpec};

use super::columns::convert;
use super::error::PartialError;
use super::options::Adaptation;
use crate::snapshot::values::{is_equivalent, parse, text, with_fields, with_fields_of, without_trailing_zeros};

/// A column that gets the type of a generic reference which was a foreign key in the snapshot.
pub(super) struct TypeColumn {
    /// The snapshot's foreign key.
    pub(super) from: ColumnId,
    pub(super) column: Column,
    /// The type of the referenced class in the target.
    pub(super) value: Option<Value>,
}

/// How the columns of one class correspond.
#[derive(Default)]
pub(super) struct ColumnMap {
    /// Columns with the same id and type on both sides.
    pub(super) same: Vec<ColumnId>,
    /// Columns whose type or place has changed: the snapshot's, and the target's.
    pub(super) converted: Vec<(Column, Column)>,
    pub(super) types: Vec<TypeColumn>,
    /// The snapshot's columns whose values would be lost.
    lost: Vec<Column>,
    /// The target's columns that the snapshot lacks, each with its value in a new record.
    pub(super) supplied: Vec<(Column, Option<Value>)>,
    /// Values for columns that are no longer nullable.
    required: Vec<(ColumnId, Value)>,
    /// Values that replace the snapshot's.
    pub(super) replaced: Vec<(ColumnId, Value)>,
    /// The target's derived columns.
    pub(super) derived: Vec<ColumnId>,
}

impl ColumnMap {
    pub(super) fn new(snapshot: &ClassSchema, live: &LiveClass, rule: &RecordRule, adaptation: &Adaptation) -> Self {
        let mut map = Self::default();
        let is_ignored = |name: &str| {
            adaptation.ignored.iter().any(|it| it.class == snapshot.name && it.column.eq_ignore_ascii_case(name))
        };
        for from in snapshot.columns.iter().filter(|column| !is_ignored(&column.name)) {
            map.place(from, &live.schema, rule);
        }
        for column in &live.schema.columns {
            let mut values = adaptation.values.iter().rev();
            let given =
                values.find(|(it, _)| it.class == snapshot.name && it.column.eq_ignore_ascii_case(&column.name));
            let given = given.map(|(_, text)| parse(column, text));
            let default = rule.default_of(&column.name).map(|text| parse(column, text));
            let is_filled_later = rule.copied.contains_key(&column.name)
                || rule.extracted.iter().any(|it| it.reference.as_ref() == Some(&column.name));
            if map.fills(column.id) {
                map.replaced.extend(given.map(|value| (column.id, value)));
                map.required.extend(default.filter(|_| !column.nullable).map(|value| (column.id, value)));
            } else if given.is_some() || default.is_some() || is_filled_later {
                map.supplied.push((column.clone(), given.or(default)));
            }
            map.derived.extend(rule.is_derived(&column.name).then_some(column.id));
        }
        map
    }

    /// Finds the target's columns for one of the snapshot.
    fn place(&mut self, from: &Column, live: &ClassSchema, rule: &RecordRule) {
        let moved = rule.moved.iter().find(|it| {
            it.from.eq_ignore_ascii_case(&from.name) && it.to.first().is_some_and(|to| live.column_named(to).is_some())
        });
        // A rename is inferred from a column's position, which a new column may have taken from a dropped one.
        let is_extracted = rule.extracted.iter().any(|it| it.columns.values().any(|name| *name == from.name));
        let renamed = live.column(from.id).filter(|_| moved.is_none() && !is_extracted && !rule.is_derived(&from.name));
        match (live.column_named(&from.name).or(renamed), moved) {
            (Some(to), _) if to.id == from.id && to.source_type == from.source_type => self.same.push(to.id),
            (Some(to), _) => self.converted.push((from.clone(), to.clone())),
            (None, Some(moved)) => {
                let targets = moved.to.iter().filter_map(|name| live.column_named(name));
                self.converted.extend(targets.map(|to| (from.clone(), to.clone())));
                let column = moved.r#type.as_ref().and_then(|name| live.column_named(name)).cloned();
                self.types.extend(column.map(|column| TypeColumn { from: from.id, column, value: None }));
            }
            (None, None) if is_server_owned(from) || rule.is_derived(&from.name) => {}
            (None, None) => self.lost.push(from.clone()),
        }
    }

    /// Whether the snapshot provides the values of a column of the target.
    fn fills(&self, column: ColumnId) -> bool {
        self.same.contains(&column)
            || self.converted.iter().any(|(_, to)| to.id == column)
            || self.types.iter().any(|it| it.column.id == column)
    }

    /// The target's columns for one of the snapshot. The first holds its value.
    pub(super) fn targets(&self, column: ColumnId) -> impl Iterator<Item = ColumnId> {
        let converted = self.converted.iter().filter(move |(from, _)| from.id == column).map(|(_, to)| to.id);
        let types = self.types.iter().filter(move |it| it.from == column).map(|it| it.column.id);
        self.same.contains(&column).then_some(column).into_iter().chain(converted).chain(types)
    }

    /// Whether the snapshot's values of a column are written.
    pub(super) fn keeps(&self, column: ColumnId) -> bool {
        self.targets(column).next().is_some_and(|to| self.replaced.iter().all(|(id, _)| *id != to))
    }

    /// Whether a translated row has exactly the snapshot's cell in a column.
    pub(super) fn is_verbatim(&self, column: ColumnId) -> bool {
        self.same.contains(&column) && self.required.iter().chain(&self.replaced).all(|(id, _)| *id != column)
    }

    /// The schema of translated rows, with the columns that would be lost and the snapshot's names for types.
    pub(super) fn schema(&self, snapshot: &ClassSchema) -> ClassSchema {
        let mut schema = snapshot.clone();
        schema.columns.retain(|column| self.same.contains(&column.id) || self.lost.contains(column));
        let converted = self.converted.iter();
        schema
            .columns
            .extend(converted.map(|(from, to)| Column { source_type: from.source_type.clone(), ..to.clone() }));
        schema.columns.extend(self.types.iter().map(|it| it.column.clone()));
        schema.columns.extend(self.supplied.iter().map(|(column, _)| column.clone()));
        schema.columns.sort_by_key(|column| column.id);
        schema.columns.dedup_by_key(|column| column.id);
        if let KeySpec::Columns(key) = &mut schema.key {
            for id in key {
                *id = self.targets(*id).next().unwrap_or(*id);
            }
        }
        schema
    }

    /// The columns that correspond by their position alone: the snapshot's, and the target's.
    pub(super) fn renamed<'s>(
        &'s self,
        snapshot: &'s ClassSchema,
        live: &'s ClassSchema,
    ) -> impl Iterator<Item = (&'s Column, &'s Column)> {
        self.same
            .iter()
            .filter_map(|id| snapshot.column(*id).zip(live.column(*id)))
            .filter(|(from, to)| from.name != to.name)
    }

    /// Whether the target has no place for a column of the snapshot.
    pub(super) fn loses(&self, column: &Column) -> bool {
        self.lost.contains(column)
    }

    /// The names of the columns in which a row of the snapshot has a value that the target can't take.
    pub(super) fn lost(&self, row: &Row) -> impl Iterator<Item = &str> {
        let is_filled = |column: &&Column| row.value(column.id).is_some_and(|value| value != parse(column, ""));
        let untyped = self.types.iter().filter(|it| it.value.is_none() && row.value(it.from).is_some());
        let untyped = untyped.filter_map(|it| self.converted.iter().map(|(from, _)| from).find(|c| c.id == it.from));
        self.lost.iter().filter(is_filled).chain(untyped).map(|column| column.name.as_str())
    }

    /// A row of the snapshot as a new record of the target.
    pub(super) fn translate(&self, session: &mut dyn LiveSession, row: &Row) -> Result<Row, PartialError> {
        let kept = row.only(|column| self.same.contains(&column));
        let required = self.required.iter().filter(|(id, _)| kept.value(*id).is_none());
        let mut fields: Vec<_> = required.map(|(id, value)| (*id, Some(value.clone()))).collect();
        for (from, to) in &self.converted {
            let Some(value) = row.value(from.id).filter(|_| self.keeps(from.id)) else { continue };
            let converted = session.convert(&value, from, to)?.unwrap_or_else(|| match text(from, row) {
                Some(number) if to.codec == Codec::Integer => parse(to, without_trailing_zeros(&number)),
                _ => convert(&value, from.codec, to.codec),
            });
            fields.push((to.id, Some(converted)));
        }
        let types = self.types.iter().filter(|it| row.value(it.from).is_some());
        fields.extend(types.map(|it| (it.column.id, it.value.clone())));
        fields.extend(self.supplied.iter().map(|(column, value)| (column.id, value.clone())));
        fields.extend(self.replaced.iter().map(|(id, value)| (*id, Some(value.clone()))));
        Ok(with_fields(&kept, fields))
    }

    /// A translated row as the new state of an existing record. It keeps the fields that the snapshot lacks, and stays
    /// as it is if only derived columns differ.
    pub(super) fn over(&self, wanted: &Row, live: &Row, common: &[ColumnId]) -> Row {
        let equivalent = self.converted.iter().map(|(_, to)| to).filter(|to| is_equivalent(to, wanted, live));
        let kept = self.supplied.iter().map(|(column, _)| column).chain(equivalent);
        let wanted = with_fields_of(wanted, live, &kept.map(|column| column.id).collect::<Vec<_>>());
        let differing = wanted.differing(live, common);
        let is_unchanged = differing.iter().all(|column| self.derived.contains(column));
        if is_unchanged { with_fields_of(&wanted, live, &differing) } else { wanted }
    }
}
