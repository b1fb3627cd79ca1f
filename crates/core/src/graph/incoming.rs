//! Reverse references: computes the column values of the records that would refer to a given record.
//!
//! References inside documents are omitted, because no source can find them without reading every document.

use crate::codec::Malformed;
use crate::record::ColumnId;

use super::extract::Scratch;
use super::key_value::{KeyValue, Values};
use super::plan::{ClassPlan, PlannedReference, ReferenceGraph, Resolution, SetId};
use super::resolve::put_cells;
use super::resolved::{Kind, Tuple};

/// Describes the records that refer to a given record through one reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    /// The class of the referring records.
    pub class: String,
    /// The name of the reference.
    pub reference: String,
    /// Whether the referenced record owns the referring records.
    pub belongs: bool,
    /// The values of the referring columns.
    pub values: Tuple,
}

impl ReferenceGraph {
    /// For each reference that can point to `record`, returns the referring class and the column values that a
    /// referring record would hold.
    pub fn incoming(&self, class: &str, record: &[u8]) -> Result<Vec<Incoming>, Malformed> {
        let Some(plan) = self.plan(class) else { return Ok(Vec::new()) };
        let mut slots = Vec::new();
        plan.cells(record, &mut slots)?;
        let mut found = Vec::new();
        plan.visit_sets(&slots, &mut Scratch::default(), &mut |set, values| {
            for referring in &self.plans {
                for reference in &referring.references {
                    found.extend(referring_values(referring, reference, set, values).into_iter().map(|values| {
                        Incoming {
                            class: referring.schema.name.clone(),
                            reference: reference.name.clone(),
                            belongs: belongs(referring, reference),
                            values,
                        }
                    }));
                }
            }
            Ok::<(), Malformed>(())
        })?;
        Ok(found)
    }
}

/// Whether a reference's target owns the referring record. Owner rules decide if the class has any. Otherwise the
/// target is the owner if the source declares the reference and the referring columns are not nullable.
fn belongs(plan: &ClassPlan, reference: &PlannedReference) -> bool {
    if plan.references.iter().any(|known| known.owner) {
        return reference.owner;
    }
    let never_empty = |id: &ColumnId| plan.schema.column(*id).is_some_and(|column| !column.nullable);
    !plan.may_dangle && reference.kind == Kind::Declared && reference.columns.iter().all(never_empty)
}

/// The values that the columns of `reference` must hold to point to a given record. That record is identified by its
/// `values` in the columns of `set`.
fn referring_values(plan: &ClassPlan, reference: &PlannedReference, set: SetId, values: &[u8]) -> Vec<Tuple> {
    let tuple = |key_values: Vec<KeyValue<'_>>| {
        let pairs: Vec<(&ColumnId, KeyValue<'_>)> = reference.columns.iter().zip(key_values).collect();
        Tuple { columns: reference.columns.clone(), cells: put_cells(&plan.schema, &pairs) }
    };
    match &reference.resolution {
        Resolution::Set(to) if *to == set => vec![tuple(Values::new(values).collect())],
        Resolution::Generic(types) => {
            let of = types.types_of(set);
            of.map(|of| tuple(Values::new(of).chain(Values::new(values)).collect())).collect()
        }
        _ => Vec::new(),
    }
}
