//! Resolves a record's references to the keys of their targets.
//!
//! A reference and its target may store the same value in different forms. The value is converted to the form in which
//! the source would store it in the target's column, so that the key matches the key in the target's tree.

use crate::codec::Malformed;
use crate::id::BlobId;
use crate::record::{Cell, CellKind, Cells, ClassSchema, Codec, Column, ColumnId, DynamicValue, KeyPlan, put_cell};

use super::extract::{ReferenceTarget, Scratch};
use super::key_value::{KeyValue, Values};
use super::plan::{ClassPlan, ReferenceGraph, SetId, TargetSet};
use super::resolved::{Kind, RecordName, Resolved, Target, Tuple};

impl ReferenceGraph {
    /// Returns a record's non-empty references. `large` holds the contents of its blob cells, in order. A record of an
    /// unknown class has no references.
    pub fn references(&self, class: &str, record: &[u8], large: &[Vec<u8>]) -> Result<Vec<Resolved>, Malformed> {
        let Some(plan) = self.plan(class) else { return Ok(Vec::new()) };
        let blobs = blobs_of(record)?;
        let mut fetch = |cell: &Cell<'_>| -> Result<Vec<u8>, Malformed> {
            let wanted = cell.blob()?.map(|(blob, _)| blob);
            let at = blobs.iter().position(|blob| Some(*blob) == wanted);
            at.and_then(|at| large.get(at)).cloned().ok_or(Malformed::new("large value"))
        };
        let mut slots = Vec::new();
        plan.cells(record, &mut slots)?;
        let mut found = Vec::new();
        plan.visit_references(&slots, &mut Scratch::default(), &mut fetch, &mut |reference, lead| {
            let target = match lead {
                ReferenceTarget::Nowhere => return Ok(()),
                ReferenceTarget::Half => Target::Half,
                ReferenceTarget::NoClass(named) => Target::NoClass { named },
                ReferenceTarget::To(set, values) => self.target(set, values)?,
            };
            let (name, kind, columns) = (reference.name.clone(), reference.kind, reference.columns.clone());
            let nullable = |id: &ColumnId| plan.schema.column(*id).is_some_and(|column| column.nullable);
            let optional = kind == Kind::Embedded || reference.columns.iter().any(nullable);
            let resolved = Resolved { name, kind, columns, owner: reference.owner, optional, target };
            if !found.contains(&resolved) {
                found.push(resolved);
            }
            Ok::<(), Malformed>(())
        })?;
        Ok(found)
    }

    /// Builds the `Target` for the record that has `values` in the columns of `set`.
    fn target(&self, set: SetId, values: &[u8]) -> Result<Target, Malformed> {
        let (Some(set), none) = (self.set(set), Malformed::new("set of targets")) else {
            return Err(Malformed::new("set of targets"));
        };
        let plan = self.plans.get(set.class).ok_or(none)?;
        let values = tuple_of(plan, set, values);
        let class = plan.schema.name.clone();
        match KeyPlan::new(&plan.schema).filter(|_| set.is_key) {
            Some(key_plan) => {
                let mut key = Vec::new();
                key_plan.key_of(&values.cells, &mut key).map_err(|_| Malformed::new("key"))?;
                Ok(if set.spans_classes { Target::AnyClass(key) } else { Target::Record(RecordName { class, key }) })
            }
            None => Ok(Target::Unique { class, values }),
        }
    }
}

/// Converts a reference's normalised values into cells, encoded as the referenced class would store them.
fn tuple_of(plan: &ClassPlan, set: &TargetSet, values: &[u8]) -> Tuple {
    let key_values = set.columns.iter().zip(Values::new(values)).collect::<Vec<_>>();
    Tuple { columns: set.columns.clone(), cells: put_cells(&plan.schema, &key_values) }
}

/// Encodes a record that holds only these values.
pub(super) fn put_cells(schema: &ClassSchema, key_values: &[(&ColumnId, KeyValue<'_>)]) -> Vec<u8> {
    let mut ordered: Vec<_> =
        key_values.iter().filter_map(|(id, key_value)| Some((schema.column(**id)?, *key_value))).collect();
    ordered.sort_by_key(|(column, _)| column.id);
    let mut record = Vec::new();
    let mut previous = ColumnId(0);
    for (column, key_value) in ordered {
        let (kind, bytes) = stored(column, key_value);
        put_cell(&mut record, previous, Cell { column: column.id, kind, bytes: &bytes });
        previous = column.id;
    }
    record
}

/// Encodes a value as the column would store it.
fn stored(column: &Column, key_value: KeyValue<'_>) -> (CellKind, Vec<u8>) {
    let mut out = Vec::new();
    match column.codec {
        Codec::Dynamic => {
            let text = key_value.text();
            match key_value {
                KeyValue::Integer(value) if !has_text_affinity(&column.source_type) => DynamicValue::Integer(value),
                KeyValue::Bytes(bytes) => DynamicValue::Blob(bytes),
                _ => DynamicValue::Text(&text),
            }
            .encode(&mut out);
        }
        Codec::HexBytes => match key_value {
            KeyValue::Bytes(bytes) => out.extend_from_slice(bytes),
            key_value => return (CellKind::Text, key_value.text()),
        },
        codec => {
            let text = padded(&column.source_type, key_value.text());
            if !codec.encode(&text, &mut out) {
                return (CellKind::Text, text);
            }
        }
    }
    (CellKind::Canonical, out)
}

/// Whether a dynamically typed engine, such as SQLite, converts numbers in a column of this type to text.
fn has_text_affinity(source_type: &str) -> bool {
    let declared = source_type.to_ascii_uppercase();
    !declared.contains("INT") && ["CHAR", "CLOB", "TEXT"].iter().any(|text| declared.contains(text))
}

/// Pads text to the width of a fixed-width column.
fn padded(source_type: &str, mut text: Vec<u8>) -> Vec<u8> {
    let width = source_type.strip_prefix("character(").and_then(|rest| rest.strip_suffix(')'));
    if let Some(width) = width.and_then(|width| width.parse::<usize>().ok()) {
        let len = String::from_utf8_lossy(&text).chars().count();
        text.extend(std::iter::repeat_n(b' ', width.saturating_sub(len)));
    }
    text
}

fn blobs_of(record: &[u8]) -> Result<Vec<BlobId>, Malformed> {
    let mut blobs = Vec::new();
    let mut cells = Cells::new(record);
    while let Some(cell) = cells.next_cell()? {
        blobs.extend(cell.blob()?.map(|(blob, _)| blob));
    }
    Ok(blobs)
}
