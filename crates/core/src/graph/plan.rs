//! The plan for extracting references from records. It is built once for all classes, so that each record is cheap to
//! process. The plan holds no records.
//!
//! A [`GraphBuilder`](super::GraphBuilder) determines which columns of each class are relevant. `ClassPlan::cells`
//! extracts those columns from a record into a vector. A column's index in that vector is its *slot*.
//!
//! The plan of a class lists the slots to read for each of these purposes:
//!
//! - References from the record. Each yields a target, unless it is empty or incomplete, or its target class is
//!   missing.
//! - Target sets: the key or other unique columns, by which other records refer to this one.
//! - Edges: the values that identify a record that links other records.
//! - Ends: the values that identify a record that is an endpoint of another, such as one end of a cable.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::codec::Malformed;
use crate::record::{Cell, Cells, ClassSchema, ColumnId};

use super::document::DocumentPath;
use super::key_value::ValueNormaliser;
use super::resolved::Kind;
use super::types::{TypeMap, TypeTarget};

/// The index of a [`TargetSet`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SetId(pub(super) u32);

impl SetId {
    /// A number unique to this `TargetSet`. It is hashed together with column values, so that equal values in different
    /// sets get different digests.
    pub const fn domain(self) -> u64 {
        self.0 as u64
    }

    pub(super) const fn at(self) -> usize {
        self.0 as usize
    }
}

/// Columns of a class whose values other records refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetSet {
    /// The index of the class.
    pub class: usize,
    /// The referenced columns, in the order in which their values are encoded for comparison.
    pub columns: Vec<ColumnId>,
    /// Whether the columns are the class's key, in key order.
    pub is_key: bool,
    /// Whether this target set combines the keys of all classes whose key is a single text column. If so, `class` is
    /// the first of those classes.
    pub spans_classes: bool,
}

/// A column whose cell a `ClassPlan` extracts from each record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) column: ColumnId,
    pub(super) normaliser: ValueNormaliser,
    pub(super) is_array: bool,
}

/// How a reference's target is determined.
#[derive(Clone, Debug)]
pub(super) enum Resolution {
    /// The reference always points to the same class and columns: this `TargetSet`.
    Set(SetId),
    /// The target class is unavailable, so the reference can't be checked.
    Elsewhere,
    /// The reference has two columns: the first holds the target's type, and the second the target's key.
    Generic(Arc<TypeMap>),
    /// The values at this path in a JSON document or array are `type:id` strings.
    Typed(DocumentPath, Arc<TypeMap>),
    /// The values at this path in a JSON document or array are keys of records in this `TargetSet`.
    Keys(DocumentPath, SetId),
    /// The path selects JSON objects whose members hold record keys. The map gives the target class for each member
    /// name.
    Fields(DocumentPath, BTreeMap<String, TypeTarget>),
}

/// A reference of a class.
#[derive(Clone, Debug)]
pub struct PlannedReference {
    /// The name of the foreign key constraint, or the name that a profile's rule gives the reference.
    pub name: String,
    /// How the reference is defined.
    pub kind: Kind,
    /// The referring columns.
    pub columns: Vec<ColumnId>,
    /// Whether the target is the record's owner.
    pub owner: bool,
    /// Whether a record without this reference is an orphan.
    pub required: bool,
    pub(super) slots: Vec<usize>,
    pub(super) resolution: Resolution,
    pub(super) none: Option<Vec<u8>>,
    /// The reference applies only to records that meet this condition.
    pub(super) when: Condition,
    /// The conditions of earlier rules for the same columns. Those rules take precedence, so this reference does not
    /// apply to a record that meets any of these conditions.
    pub(super) unless: Vec<Condition>,
}

/// Requires certain columns of a record to hold `values`. `slots` gives the columns as indexes into the record's
/// extracted cells. A condition without columns is always met.
#[derive(Clone, Debug, Default)]
pub(super) struct Condition {
    pub(super) slots: Vec<usize>,
    pub(super) values: Vec<u8>,
}

/// The columns of an `EdgeRule`, as indexes into a record's extracted cells. Records with equal values in `same` are
/// duplicates, and the columns in `filled` must not be empty.
#[derive(Clone, Debug, Default)]
pub(super) struct PlannedEdge {
    pub(super) same: Vec<usize>,
    pub(super) filled: Vec<usize>,
}

/// The columns of a record that is an endpoint of another record, such as one end of a cable. `by` refers to the cable,
/// and `end` identifies which end this is. Both are indexes into the record's extracted cells.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlannedEnd {
    /// The index of the `EndsRule` in the profile.
    pub rule: usize,
    pub(super) by: usize,
    pub(super) end: usize,
}

/// The number of endpoints that each record of a class must have, such as two for a cable.
#[derive(Clone, Copy, Debug)]
pub struct NeededEnds {
    /// The index of the `EndsRule` in the profile.
    pub rule: usize,
    /// The minimum number of distinct endpoints per record.
    pub least: u32,
    /// The `TargetSet` for the class's key, which the endpoint records refer to.
    pub set: SetId,
}

/// The columns and references to read from the records of one class.
#[derive(Clone, Debug)]
pub struct ClassPlan {
    pub(super) schema: ClassSchema,
    pub(super) may_dangle: bool,
    pub(super) slots: Vec<Slot>,
    pub(super) slot_of: Vec<u16>,
    pub(super) references: Vec<PlannedReference>,
    pub(super) sets: Vec<(SetId, Vec<usize>)>,
    pub(super) edge: Option<PlannedEdge>,
    pub(super) ends: Vec<PlannedEnd>,
    pub(super) needs: Vec<NeededEnds>,
    pub(super) tracked: Vec<(ColumnId, usize)>,
    /// The target sets that consist of one `char(32)` column. Django stores a UUID there without dashes, but writes it
    /// with dashes in JSON documents.
    pub(super) undashed_sets: Arc<[SetId]>,
}

/// The cells that a `ClassPlan` has extracted from one record. A *slot* is an index into this vector. The vector is
/// reused across records.
pub type Slots<'r> = Vec<Option<Cell<'r>>>;

impl ClassPlan {
    pub(super) fn new(schema: ClassSchema, may_dangle: bool) -> Self {
        Self {
            schema,
            may_dangle,
            slots: Vec::new(),
            slot_of: Vec::new(),
            references: Vec::new(),
            sets: Vec::new(),
            edge: None,
            ends: Vec::new(),
            needs: Vec::new(),
            tracked: Vec::new(),
            undashed_sets: Arc::default(),
        }
    }

    /// The class's schema.
    pub const fn schema(&self) -> &ClassSchema {
        &self.schema
    }

    /// Whether the class stores history, so that the targets of its references may have been deleted.
    pub const fn may_dangle(&self) -> bool {
        self.may_dangle
    }

    /// The references of the class.
    pub fn references(&self) -> &[PlannedReference] {
        &self.references
    }

    /// Whether no column needs to be read from the class's records to check references.
    pub fn is_idle(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether the class's records link other records (`EdgeRule`), or need a minimum number of endpoints (`EndsRule`).
    pub fn has_shape(&self) -> bool {
        self.edge.is_some() || !self.needs.is_empty()
    }

    /// The number of columns registered with `GraphBuilder::track`, whose maximum values the caller computes.
    pub fn tracked(&self) -> usize {
        self.tracked.len()
    }

    /// Extracts a record's relevant cells into `slots`.
    pub fn cells<'r>(&self, record: &'r [u8], slots: &mut Slots<'r>) -> Result<(), Malformed> {
        slots.clear();
        slots.resize(self.slots.len(), None);
        let mut cells = Cells::new(record);
        while let Some(cell) = cells.next_cell()? {
            let at = cell.column.0 as usize;
            let Some(slot) = self.slot_of.get(at) else { break };
            if let Some(place) = slots.get_mut(usize::from(*slot)) {
                *place = Some(cell);
            }
        }
        Ok(())
    }

    /// Appends the normalised values of the cells in `slots` at the indexes `of`. Returns false and leaves `out`
    /// unchanged if one of the cells is NULL or stored in a blob.
    pub(super) fn put_tuple(&self, of: &[usize], slots: &Slots<'_>, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let start = out.len();
        for at in of {
            let cell = slots.get(*at).copied().flatten();
            let whole = match (cell, self.slots.get(*at)) {
                (Some(cell), Some(slot)) => slot.normaliser.put(&cell, out)?,
                _ => false,
            };
            if !whole {
                out.truncate(start);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Appends the record's values in the columns of `set`, which must be a `TargetSet` of this class. Returns false if
    /// a value is missing.
    pub fn put_set(&self, set: SetId, slots: &Slots<'_>, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let of = self.sets.iter().find(|(known, _)| *known == set);
        of.map_or(Ok(false), |(_, of)| self.put_tuple(of, slots, out))
    }

    /// Registers a column for extraction from records, if necessary, and returns its index in `Slots`. Returns `None`
    /// if the class lacks the column.
    pub(super) fn slot(&mut self, id: ColumnId) -> Option<usize> {
        if let Some(at) = self.slots.iter().position(|slot| slot.column == id) {
            return Some(at);
        }
        let column = self.schema.column(id)?;
        let is_array = column.source_type.ends_with("[]");
        self.slots.push(Slot { column: id, normaliser: ValueNormaliser::of(column), is_array });
        let at = self.slots.len() - 1;
        let place = id.0 as usize;
        if self.slot_of.len() <= place {
            self.slot_of.resize(place + 1, u16::MAX);
        }
        *self.slot_of.get_mut(place)? = u16::try_from(at).ok()?;
        Some(at)
    }
}

/// The references of all classes.
#[derive(Clone, Debug)]
pub struct ReferenceGraph {
    pub(super) plans: Vec<ClassPlan>,
    pub(super) by_name: BTreeMap<String, usize>,
    pub(super) sets: Vec<TargetSet>,
    pub(super) idle_rules: Vec<String>,
    pub(super) unjudged: Vec<(String, String)>,
}

impl ReferenceGraph {
    /// The plans of all classes, in the order in which the schemas were given.
    pub fn plans(&self) -> &[ClassPlan] {
        &self.plans
    }

    /// The plan of a class.
    pub fn plan(&self, class: &str) -> Option<&ClassPlan> {
        self.plans.get(*self.by_name.get(class)?)
    }

    /// Locates a column registered with `GraphBuilder::track`. Returns the index of its class, and the column's index
    /// among the tracked columns of that class.
    pub fn tracked(&self, class: &str, column: &str) -> Option<(usize, usize)> {
        let at = *self.by_name.get(class)?;
        let plan = self.plans.get(at)?;
        let id = plan.schema.column_named(column)?.id;
        Some((at, plan.tracked.iter().position(|(tracked, _)| *tracked == id)?))
    }

    /// The target set with this id.
    pub fn set(&self, id: SetId) -> Option<&TargetSet> {
        self.sets.get(id.at())
    }

    /// The class name of a target set.
    pub fn class_of(&self, id: SetId) -> &str {
        if self.set(id).is_some_and(|set| set.spans_classes) {
            return "any class";
        }
        let plan = self.set(id).and_then(|set| self.plans.get(set.class));
        plan.map_or("", |plan| plan.schema.name.as_str())
    }

    /// Descriptions of the rules that match no existing class or column.
    pub fn idle_rules(&self) -> &[String] {
        &self.idle_rules
    }

    /// The (class, reference) names of references that can't be checked, because their target class is unavailable.
    pub fn unjudged(&self) -> &[(String, String)] {
        &self.unjudged
    }
}
