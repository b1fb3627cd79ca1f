//! Extracts a record's references, and the values by which other records can refer to it.
//!
//! The input is not the whole record but its `Slots`: the relevant cells, which `ClassPlan::cells` has already
//! extracted. The caller checks whether a target exists.

use serde_json::Value;

use crate::codec::Malformed;
use crate::record::Cell;

use super::document;
use super::key_value::{put_integer, put_text, tuple_text, undashed};
use super::plan::{ClassPlan, Condition, NeededEnds, PlannedEdge, PlannedReference, Resolution, SetId, Slots};
use super::types::{TypeMap, TypeTarget};

/// The target of one reference of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReferenceTarget<'a> {
    /// The reference points to the record that has these values in the columns of this `TargetSet`.
    To(SetId, &'a [u8]),
    /// The reference points to a class that does not exist. Holds the name that the record gives for that class.
    NoClass(String),
    /// A reference by type and id is incomplete: only one of the two values is set.
    Half,
    /// No target: the reference is empty.
    Nowhere,
}

/// Callback that returns the content of a blob cell.
pub type Large<'l, E> = dyn FnMut(&Cell<'_>) -> Result<Vec<u8>, E> + 'l;

/// Callback that receives a reference and its target.
pub type LeadVisit<'v, E> = dyn FnMut(&PlannedReference, ReferenceTarget<'_>) -> Result<(), E> + 'v;

/// Callback that receives the id of a `TargetSet` (columns that other records can refer to), and the record's values in
/// those columns.
pub type SetVisit<'v, E> = dyn FnMut(SetId, &[u8]) -> Result<(), E> + 'v;

/// Callback for a record that is an endpoint of another record, such as one end of a cable. It receives the index of
/// the `EndsRule`, the key of the other record (the cable), and the value that identifies which end this is.
pub type EndVisit<'v, E> = dyn FnMut(usize, &[u8], &[u8]) -> Result<(), E> + 'v;

/// Buffers that are reused across records.
#[derive(Clone, Debug, Default)]
pub struct Scratch {
    values: Vec<u8>,
    of: Vec<u8>,
}

impl ClassPlan {
    /// Visits every reference of the record whose cells are in `slots`. A reference inside a JSON document or array is
    /// visited once per occurrence. References that can't be checked are skipped.
    pub fn visit_references<E: From<Malformed>>(
        &self,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        large: &mut Large<'_, E>,
        visit: &mut LeadVisit<'_, E>,
    ) -> Result<(), E> {
        for reference in &self.references {
            if !self.applies(reference, slots, scratch)? {
                continue;
            }
            match &reference.resolution {
                Resolution::Set(set) => self.visit_plain(reference, *set, slots, scratch, visit)?,
                Resolution::Generic(types) => self.visit_generic(reference, types, slots, scratch, visit)?,
                Resolution::Elsewhere => {}
                Resolution::Typed(..) | Resolution::Keys(..) | Resolution::Fields(..) => {
                    self.visit_document(reference, slots, scratch, large, visit)?;
                }
            }
        }
        Ok(())
    }

    /// Whether a reference applies to a record. The record must meet the reference's condition, and must not meet the
    /// condition of an earlier rule for the same columns.
    fn applies(
        &self,
        reference: &PlannedReference,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
    ) -> Result<bool, Malformed> {
        let mut meets = |condition: &Condition| {
            scratch.values.clear();
            Ok::<_, Malformed>(
                self.put_tuple(&condition.slots, slots, &mut scratch.values)? && scratch.values == condition.values,
            )
        };
        for earlier in &reference.unless {
            if meets(earlier)? {
                return Ok(false);
            }
        }
        meets(&reference.when)
    }

    /// Visits the values by which other records can refer to the record.
    pub fn visit_sets<E: From<Malformed>>(
        &self,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        visit: &mut SetVisit<'_, E>,
    ) -> Result<(), E> {
        self.sets.iter().try_for_each(|(set, of)| {
            scratch.values.clear();
            if self.put_tuple(of, slots, &mut scratch.values)? { visit(*set, &scratch.values) } else { Ok(()) }
        })
    }

    fn visit_plain<E: From<Malformed>>(
        &self,
        reference: &PlannedReference,
        set: SetId,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        visit: &mut LeadVisit<'_, E>,
    ) -> Result<(), E> {
        scratch.values.clear();
        // A reference with a NULL column has no target, as in SQL's MATCH SIMPLE.
        let whole = self.put_tuple(&reference.slots, slots, &mut scratch.values)?;
        let is_none = !whole || reference.none.as_ref() == Some(&scratch.values);
        visit(reference, if is_none { ReferenceTarget::Nowhere } else { ReferenceTarget::To(set, &scratch.values) })
    }

    fn visit_generic<E: From<Malformed>>(
        &self,
        reference: &PlannedReference,
        types: &TypeMap,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        visit: &mut LeadVisit<'_, E>,
    ) -> Result<(), E> {
        const EMPTY: &[u8] = &[3, 0];
        let [of, id] = reference.slots.as_slice() else { return Ok(()) };
        scratch.of.clear();
        scratch.values.clear();
        let has_type = self.put_tuple(&[*of], slots, &mut scratch.of)? && scratch.of != EMPTY;
        let has_id = self.put_tuple(&[*id], slots, &mut scratch.values)?
            && scratch.values != EMPTY
            && reference.none.as_ref() != Some(&scratch.values);
        let lead = match (has_type, has_id) {
            (false, false) => ReferenceTarget::Nowhere,
            (true, true) => match types.get(&scratch.of) {
                Some(TypeTarget::Set(set)) => ReferenceTarget::To(*set, &scratch.values),
                Some(TypeTarget::Elsewhere) => return Ok(()),
                Some(TypeTarget::NoClass(name)) => ReferenceTarget::NoClass(name.clone()),
                None => ReferenceTarget::NoClass(format!("type {}", tuple_text(&scratch.of))),
            },
            _ => ReferenceTarget::Half,
        };
        visit(reference, lead)
    }

    fn visit_document<E: From<Malformed>>(
        &self,
        reference: &PlannedReference,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        large: &mut Large<'_, E>,
        visit: &mut LeadVisit<'_, E>,
    ) -> Result<(), E> {
        let at = reference.slots.first().copied().unwrap_or_default();
        let (Some(cell), Some(slot)) = (slots.get(at).copied().flatten(), self.slots.get(at)) else { return Ok(()) };
        let content;
        let whole = if cell.blob()?.is_some() {
            content = large(&cell)?;
            Cell { kind: cell.kind.out_of_blob(), bytes: &content, ..cell }
        } else {
            cell
        };
        let document = document::read(slot.normaliser.document(&whole)?, slot.is_array);
        let Some(document) = document else { return Ok(()) };
        let values = &mut scratch.values;
        let visit: &mut LeadVisit<'_, E> = &mut |reference, lead| match lead {
            ReferenceTarget::To(set, tuple) if self.undashed_sets.contains(&set) => {
                visit(reference, ReferenceTarget::To(set, &undashed(tuple)))
            }
            lead => visit(reference, lead),
        };
        match &reference.resolution {
            Resolution::Typed(document_path, types) => {
                document_path.visit(&document, &mut |value| typed(reference, types, value, values, visit))
            }
            Resolution::Keys(document_path, set) => {
                let lead = TypeTarget::Set(*set);
                document_path.visit(&document, &mut |value| keyed(reference, &lead, value, values, visit))
            }
            Resolution::Fields(document_path, fields) => document_path.visit(&document, &mut |value| {
                fields.iter().try_for_each(|(name, lead)| match value.get(name) {
                    Some(Value::Array(keys)) => {
                        keys.iter().try_for_each(|key| keyed(reference, lead, key, values, visit))
                    }
                    Some(key) => keyed(reference, lead, key, values, visit),
                    None => Ok(()),
                })
            }),
            Resolution::Set(_) | Resolution::Elsewhere | Resolution::Generic(_) => Ok(()),
        }
    }

    /// For an edge (a record that links other records), appends the values by which duplicate edges are detected.
    /// Returns false if the record is not an edge, or if its rule does not check for duplicates.
    pub fn put_edge(&self, slots: &Slots<'_>, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let same = self.edge.as_ref().map_or(&[][..], |edge| &edge.same);
        // Some edges have no second endpoint. Encode every missing value as 0, so that duplicates of such edges are
        // still detected.
        for at in same {
            if !self.put_tuple(&[*at], slots, out)? {
                out.push(0);
            }
        }
        Ok(!same.is_empty())
    }

    /// The names of the columns that are empty in this record although its `EdgeRule` requires a value.
    pub fn empty_ends<'p>(&'p self, slots: &'p Slots<'_>) -> impl Iterator<Item = &'p str> {
        let filled = self.edge.as_ref().map_or(&[][..], |PlannedEdge { filled, .. }| filled);
        let is_empty =
            |at: &&usize| slots.get(**at).copied().flatten().is_none_or(|cell| self.is_empty_text(**at, &cell));
        filled.iter().filter(is_empty).filter_map(|at| {
            let column = self.schema.column(self.slots.get(*at)?.column)?;
            Some(column.name.as_str())
        })
    }

    fn is_empty_text(&self, at: usize, cell: &Cell<'_>) -> bool {
        let mut key_value = Vec::new();
        let put = self.slots.get(at).map(|slot| slot.normaliser.put(cell, &mut key_value));
        matches!(put, Some(Ok(true))) && key_value == [3, 0]
    }

    /// Calls `visit` for each `EndsRule` under which this record is an endpoint of another record, such as one end of a
    /// cable. Passes the rule's index, the other record's key, and the value that identifies which end this is.
    pub fn visit_ends<E: From<Malformed>>(
        &self,
        slots: &Slots<'_>,
        scratch: &mut Scratch,
        visit: &mut EndVisit<'_, E>,
    ) -> Result<(), E> {
        self.ends.iter().try_for_each(|planned| {
            scratch.values.clear();
            scratch.of.clear();
            let leads = self.put_tuple(&[planned.by], slots, &mut scratch.values)?;
            let tells = self.put_tuple(&[planned.end], slots, &mut scratch.of)?;
            if leads && tells { visit(planned.rule, &scratch.values, &scratch.of) } else { Ok(()) }
        })
    }

    /// The number of endpoints that each record of the class must have, such as two for a cable. There is one entry per
    /// `EndsRule`.
    pub fn needs(&self) -> &[NeededEnds] {
        &self.needs
    }

    /// Visits the record's integer values in the columns registered with `GraphBuilder::track`. Each value comes with
    /// its column's index among those columns.
    pub fn visit_tracked(&self, slots: &Slots<'_>, visit: &mut dyn FnMut(usize, i64)) -> Result<(), Malformed> {
        let mut key_value = Vec::new();
        for (number, (_, at)) in self.tracked.iter().enumerate() {
            key_value.clear();
            if self.put_tuple(&[*at], slots, &mut key_value)?
                && let Some((1, bytes)) = key_value.split_first()
                && let Ok(bytes) = bytes.try_into()
            {
                visit(number, i64::from_be_bytes(bytes));
            }
        }
        Ok(())
    }
}

/// Resolves a `type:id` string from a JSON document or array, and passes the target to `visit`.
fn typed<E: From<Malformed>>(
    reference: &PlannedReference,
    types: &TypeMap,
    value: &Value,
    values: &mut Vec<u8>,
    visit: &mut LeadVisit<'_, E>,
) -> Result<(), E> {
    let Value::String(text) = value else { return Ok(()) };
    let Some((of, id)) = text.split_once(':') else { return visit(reference, ReferenceTarget::Half) };
    values.clear();
    put_text(values, id.as_bytes());
    match types.of_text(of) {
        Some(TypeTarget::Set(set)) => visit(reference, ReferenceTarget::To(*set, values)),
        Some(TypeTarget::Elsewhere) => Ok(()),
        Some(TypeTarget::NoClass(name)) => visit(reference, ReferenceTarget::NoClass(name.clone())),
        None => visit(reference, ReferenceTarget::NoClass(format!("type {of}"))),
    }
}

/// Resolves a record key from a JSON document or array, and passes the target to `visit`.
fn keyed<E: From<Malformed>>(
    reference: &PlannedReference,
    lead: &TypeTarget,
    value: &Value,
    values: &mut Vec<u8>,
    visit: &mut LeadVisit<'_, E>,
) -> Result<(), E> {
    values.clear();
    match value {
        Value::String(text) if !text.is_empty() => put_text(values, text.as_bytes()),
        Value::Number(number) => match number.as_i64() {
            Some(number) => put_integer(values, number),
            None => put_text(values, number.to_string().as_bytes()),
        },
        _ => return Ok(()),
    }
    match lead {
        TypeTarget::Set(set) => visit(reference, ReferenceTarget::To(*set, values)),
        TypeTarget::Elsewhere => Ok(()),
        TypeTarget::NoClass(name) => visit(reference, ReferenceTarget::NoClass(name.clone())),
    }
}
