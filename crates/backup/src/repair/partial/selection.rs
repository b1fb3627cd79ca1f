//! Selects the records of a restore, by following references and ownership in the snapshot to a fixed point.
//!
//! Every record that the walk meets becomes a [`Node`], with its counterpart in the target. Only some nodes are written:
//! the others are parts that survived, or related records that are merely reported. The walk proceeds level by level, so
//! that the snapshot and the target are asked once for each level and class.

mod changes;
mod classes;
mod cleared;
mod counterparts;
mod deletion;
mod entity_parts;
mod erasures;
mod extra_parts;
mod extracted;
mod key_changes;
mod multisets;
mod namesakes;
mod natural_keys;
mod new_keys;
mod omissions;
mod references;
mod referrers;
mod removals;
mod triples;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::take;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_connector::row::Row;
use strongroom_core::graph::Kind;
use strongroom_core::profile::Profile;
use strongroom_core::record::ColumnId;

use self::changes::PendingChange;
use self::classes::Class;
pub(super) use self::erasures::Erasures;
use self::omissions::Omissions;
use super::conflict::Conflict;
use super::error::PartialError;
use super::keyless::label;
use super::options::{Adaptation, LaterSnapshots};
use super::orphans::{Dependencies, Dependency};
use super::plan::{Origin, Policy};
use super::related::Related;
use super::request::{Asked, Gathered};
use super::session::{CachedSession, RECORDS_MAX, ROW_BYTES_MAX, too_much};
use super::snapshot::{KeyedRows, Rows};
use crate::repair::changeset::{ChangeFilter, ChangeSet};
use crate::repair::events::Events;
use crate::snapshot::entity::EntityLinks;
use crate::snapshot::field::is_soft_deleted;
use crate::snapshot::identity::Likeness;
use crate::snapshot::key_changes::KeyHash;

/// The walk may look at this many times as many records as one restore may change.
const VISITS_PER_CHANGE: usize = 4;

/// The inputs of a selection.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) rows: &'a dyn Rows,
    pub(super) newest: Option<&'a dyn Rows>,
    pub(super) later: Option<&'a dyn LaterSnapshots>,
    pub(super) erasures: Option<Erasures<'a>>,
    pub(super) related: &'a Related,
    pub(super) entities: &'a EntityLinks,
    pub(super) profile: Option<&'a Profile>,
    pub(super) asked: &'a Asked,
    pub(super) adaptation: &'a Adaptation,
    pub(super) first_keys: &'a RefCell<HashMap<String, i64>>,
    pub(super) changes: Option<&'a ChangeSet>,
    /// The events after the snapshot, and the command that reverts them all.
    pub(super) events: Option<(&'a Events, &'a str)>,
    /// Receives the number of their records that are left as they are.
    pub(super) records_left: &'a Cell<u64>,
    pub(super) filter: &'a ChangeFilter,
    pub(super) policy: Policy,
    pub(super) is_target_empty: bool,
    pub(super) has_default_policy: bool,
}

/// The position of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct NodeId(usize);

/// How the walk came to follow a record's parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    /// Through a reference.
    Referenced,
    /// Through ownership alone.
    Owned,
    /// The user named the record.
    Named,
}

/// What the target has of a record.
enum Counterpart {
    /// The target has not been asked, or can't be.
    Unknown,
    /// Nothing.
    Missing,
    /// A row with its key or natural key.
    Found(Row, Likeness),
}

/// A reference of a record, resolved in the snapshot.
#[derive(Clone)]
struct Parent {
    node: NodeId,
    name: String,
    kind: Kind,
    /// The referring columns. In a generic reference, the type comes first.
    columns: Vec<ColumnId>,
    target_columns: Vec<ColumnId>,
    /// Whether the profile names the parent as the owner.
    is_owner: bool,
}

/// A record of the snapshot that the walk has met. Its column ids are the snapshot's.
struct Node {
    class: Rc<Class>,
    row: Row,
    counterpart: Counterpart,
    /// Why the whole record is written, if it is.
    origin: Option<Origin>,
    /// Single fields that are written: a column, or a member of its JSON object.
    fields: BTreeSet<(ColumnId, Option<String>)>,
    /// References to derived records that are not restored.
    stale: Vec<ColumnId>,
    reach: Option<Reach>,
    parents: Option<Vec<Parent>>,
    /// Classes of independent objects from which the walk came up to this record. Their siblings are not restored.
    siblings: BTreeSet<String>,
    new_key: Option<i64>,
    conflicts: Vec<Conflict>,
    /// The change that is reverted or reapplied.
    change: Option<PendingChange>,
}

impl Node {
    fn name(&self) -> String {
        format!("{}:{}", self.class.schema.name, label(&self.class.schema, &self.row))
    }

    /// The target's row, if that is the same record.
    fn live(&self) -> Option<&Row> {
        match &self.counterpart {
            Counterpart::Found(row, likeness) if *likeness != Likeness::Different => Some(row),
            _ => None,
        }
    }

    /// Whether the record has been marked as deleted since the snapshot.
    fn is_soft_deleted(&self) -> bool {
        let (Some(live), Some(target)) = (self.live(), self.class.target()) else { return false };
        let rule = self.class.rule.deleted.as_ref();
        is_soft_deleted(rule, target.schema(), live) && !is_soft_deleted(rule, &self.class.schema, &self.row)
    }

    fn is_deleted(&self) -> bool {
        self.live().is_none() || self.is_soft_deleted()
    }

    fn is_written(&self) -> bool {
        self.origin.is_some() || !self.fields.is_empty()
    }

    /// Whether the record will be missing after the restore.
    fn stays_deleted(&self) -> bool {
        self.origin.is_none() && self.reach.is_none() && self.is_deleted()
    }

    fn parents(&self) -> &[Parent] {
        self.parents.as_deref().unwrap_or_default()
    }
}

/// All nodes. None is ever removed.
#[derive(Default)]
struct Nodes(Vec<Node>);

impl Nodes {
    fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..self.0.len()).map(NodeId)
    }
}

impl Index<NodeId> for Nodes {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        self.0.index(id.0)
    }
}

impl IndexMut<NodeId> for Nodes {
    fn index_mut(&mut self, id: NodeId) -> &mut Node {
        self.0.index_mut(id.0)
    }
}

/// A selection under construction.
pub(super) struct Selection<'a, 's> {
    inputs: Inputs<'a>,
    pub(super) session: &'a mut CachedSession<'s>,
    pub(super) gathered: Gathered,
    dependencies: Dependencies,
    classes: HashMap<String, Rc<Class>>,
    nodes: Nodes,
    by_key: HashMap<(String, Vec<u8>), NodeId>,
    bytes: usize,
    /// Records whose referrers are still to be visited.
    downward: Vec<NodeId>,
    /// Records whose references are still to be followed.
    upward: Vec<NodeId>,
    /// Deleted parts of referenced records. Each is restored once all of its owners will exist.
    waiting: BTreeSet<NodeId>,
    /// Rows of the target to delete, each with the named record that it belongs to, if any.
    deletions: Vec<(Rc<Class>, Row, Option<NodeId>)>,
    /// The records of each group of a transaction's key changes.
    key_changes: BTreeMap<KeyHash, BTreeSet<NodeId>>,
    omissions: Omissions,
}

impl<'a, 's> Selection<'a, 's> {
    pub(super) fn new(inputs: Inputs<'a>, session: &'a mut CachedSession<'s>) -> Self {
        Self {
            inputs,
            session,
            gathered: Gathered::default(),
            dependencies: Dependencies::default(),
            classes: HashMap::new(),
            nodes: Nodes::default(),
            by_key: HashMap::new(),
            bytes: 0,
            downward: Vec::new(),
            upward: Vec::new(),
            waiting: BTreeSet::new(),
            deletions: Vec::new(),
            key_changes: BTreeMap::new(),
            omissions: Omissions::default(),
        }
    }

    /// Adds records that the user named, singly or by their class.
    pub(super) fn add_named(&mut self, class: &str, rows: KeyedRows) -> Result<(), PartialError> {
        let nodes = self.nodes_of(class, rows)?;
        self.dependencies.roots.extend(nodes.iter().map(|node| node.0));
        self.locate(&nodes, Hold::Change)?;
        let Some(filter) = self.inputs.filter.of(class) else { return Ok(()) };
        for id in nodes {
            let node = &self.nodes[id];
            let live = node.class.target().map(classes::Table::schema).zip(node.live());
            if !filter.matches(&[(&node.class.schema, &node.row)].into_iter().chain(live).collect::<Vec<_>>()) {
                continue;
            }
            if filter.fields.is_empty() {
                self.write_whole(id, Origin::Asked);
                self.visit(id, Reach::Named);
            } else if live.is_some() {
                self.write_whole(id, Origin::Field);
                self.follow_only(id, &filter);
            } else {
                self.omissions.gone.insert(id);
            }
        }
        Ok(())
    }

    /// Adds rows of the target that are to be deleted.
    pub(super) fn add_deletions(&mut self, class: &Rc<Class>, rows: Vec<Row>) {
        self.deletions.extend(rows.into_iter().map(|row| (Rc::clone(class), row, None)));
    }

    /// Adds the related records, and returns all that are written.
    pub(super) fn finish(mut self) -> Result<(Gathered, Dependencies), PartialError> {
        // Under new keys, a reference that no rule describes would not be mapped.
        let mut pending =
            self.inputs.events.filter(|_| self.inputs.asked.with_owned && !self.inputs.adaptation.new_keys);
        while self.gathered.refusals.is_empty() {
            // A record that is both owned and referenced counts as owned, so the walk goes down first.
            while !self.downward.is_empty() {
                let level = take(&mut self.downward);
                self.visit_entity_parts(&level)?;
                self.visit_referrers(&level)?;
                self.visit_contained(&level)?;
                self.restore_custom_field_values(&level)?;
            }
            while !self.upward.is_empty() {
                let level = take(&mut self.upward);
                self.follow_references(&level)?;
            }
            self.admit_waiting()?;
            if self.downward.is_empty() && self.upward.is_empty() {
                if let Some((events, _)) = pending.take() {
                    self.add_consequences(events)?;
                    continue;
                }
                self.settle_derived_records()?;
                self.find_extra_parts()?;
                self.allocate_keys()?;
                self.report_omissions();
                self.report_remainder();
                break;
            }
        }
        self.build_triples()?;
        self.check_key_changes()?;
        self.check_removals()?;
        self.check_namesakes()?;
        self.extract_records()?;
        Ok((self.gathered, self.dependencies))
    }

    /// The nodes of some rows of the snapshot, in the order of their keys.
    fn nodes_of(&mut self, class: &str, rows: KeyedRows) -> Result<Vec<NodeId>, PartialError> {
        rows.into_iter().map(|(key, row)| self.node_of(class, key, row)).collect()
    }

    fn node_of(&mut self, class: &str, key: Vec<u8>, row: Row) -> Result<NodeId, PartialError> {
        let name = (class.to_owned(), key);
        if let Some(node) = self.by_key.get(&name) {
            return Ok(*node);
        }
        let id = NodeId(self.nodes.0.len());
        self.bytes += row.as_bytes().len();
        if id.0 >= RECORDS_MAX * VISITS_PER_CHANGE || self.bytes > ROW_BYTES_MAX * VISITS_PER_CHANGE {
            return Err(too_much());
        }
        let class = self.class(class)?;
        self.nodes.0.push(Node {
            class,
            row,
            counterpart: Counterpart::Unknown,
            origin: None,
            fields: BTreeSet::new(),
            stale: Vec::new(),
            reach: None,
            parents: None,
            siblings: BTreeSet::new(),
            new_key: None,
            conflicts: Vec::new(),
            change: None,
        });
        self.by_key.insert(name, id);
        Ok(id)
    }

    /// Schedules a record to be written as the snapshot has it.
    fn write_whole(&mut self, id: NodeId, origin: Origin) {
        let node = &mut self.nodes[id];
        if matches!(node.counterpart, Counterpart::Unknown) {
            self.report_unusable(id);
        } else if node.origin.is_none() {
            node.origin = Some(origin);
            self.upward.push(id);
        }
    }

    /// Schedules a deleted record to come back, with its own parts.
    fn bring_back(&mut self, id: NodeId, origin: Origin, reach: Reach) {
        let node = &mut self.nodes[id];
        if let Some(flag) = node.class.deletion_flag().filter(|_| node.is_soft_deleted()) {
            node.fields.insert(flag);
        } else {
            self.write_whole(id, origin);
        }
        self.visit(id, reach);
    }

    /// Schedules a record's referrers to be visited.
    fn visit(&mut self, id: NodeId, reach: Reach) {
        let node = &mut self.nodes[id];
        if node.reach < Some(reach) && !matches!(node.counterpart, Counterpart::Unknown) {
            node.reach = Some(reach);
            self.downward.push(id);
        }
    }

    /// Follows ownership from a record to one of its parts.
    fn add_part(&mut self, owner: NodeId, part: NodeId) {
        self.depend(owner, Dependency::Owns, part);
        let reach = self.nodes[owner].reach.map_or(Reach::Referenced, |reach| reach.min(Reach::Owned));
        if !self.nodes[part].is_deleted() {
            self.visit(part, reach);
        } else if reach == Reach::Referenced || self.nodes[part].class.is_derived {
            self.waiting.insert(part);
        } else {
            self.bring_back(part, Origin::Owned, reach);
        }
    }

    fn depend(&mut self, from: NodeId, dependency: Dependency, to: NodeId) {
        self.dependencies.edges.push((from.0, dependency, to.0));
    }
}
