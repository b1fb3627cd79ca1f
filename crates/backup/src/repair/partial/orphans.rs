//! Finds the records that must be skipped because another one is. Pure.
//!
//! A part is not restored without its owner, a record not without what it refers to, and a referenced record not if all
//! that needed it are skipped.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::conflict::Conflict;
use super::plan::{Action, Plan, PlannedRecord};

/// How one record leads to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// The other is a part of it, or gets its reference to it back.
    Owns,
    /// It refers to the other.
    Needs,
}

/// Why the records of a restore were selected: a graph that also has the surviving records between them.
#[derive(Debug, Default)]
pub struct Dependencies {
    /// For each node, its position in the plan.
    pub(super) records: Vec<Option<usize>>,
    /// The nodes that the user named.
    pub(super) roots: HashSet<usize>,
    /// The nodes of key changes. If one is skipped, whatever has its key is another record.
    pub(super) rekeyed: HashSet<usize>,
    /// The nodes that no rule selected. Their conflicts never stop a restore.
    pub(super) optional: HashSet<usize>,
    pub(super) edges: Vec<(usize, Dependency, usize)>,
}

impl Dependencies {
    /// Whether a plan skips only optional records.
    pub(super) fn skips_only_optional(&self, plan: &Plan) -> bool {
        let optional = self.optional.iter().filter_map(|node| plan.records.get((*self.records.get(*node)?)?));
        optional.filter(|it| it.action == Action::Skipped).count() as u64 == plan.count(Action::Skipped)
    }

    /// The records that a plan still writes although they depend on a skipped one, each with its conflict.
    pub(super) fn orphans(&self, plan: &Plan) -> BTreeMap<usize, Conflict> {
        let position = |node: usize| self.records.get(node).copied().flatten();
        let record = |node: usize| plan.records.get(position(node)?);
        let skipped = |node: usize| record(node).filter(|record| record.action == Action::Skipped);
        let mut orphans = BTreeMap::new();
        let mut skip = |node: usize, cause: Option<&PlannedRecord>| {
            if let Some(at) = position(node).filter(|_| record(node).is_some_and(|it| it.action.is_change())) {
                orphans.entry(at).or_insert_with(|| Conflict::Orphan { of: cause.map(|it| plan.name_of(&it.triple)) });
            }
        };
        let mut next: HashMap<usize, Vec<usize>> = HashMap::new();
        for (from, dependency, to) in self.edges.iter().copied() {
            let is_followed = match dependency {
                Dependency::Owns => skipped(from).is_none_or(|owner| !is_absent(owner)),
                Dependency::Needs => skipped(from).is_none(),
            };
            next.entry(from).or_default().extend(is_followed.then_some(to));
            let (dependent, cause) = if dependency == Dependency::Owns { (to, from) } else { (from, to) };
            if let Some(cause) = skipped(cause).filter(|it| is_absent(it) || self.rekeyed.contains(&cause)) {
                skip(dependent, Some(cause));
            }
        }
        let (mut reached, mut pending) = (HashSet::new(), self.roots.iter().copied().collect::<Vec<_>>());
        while let Some(node) = pending.pop() {
            reached.insert(node);
            pending.extend(next.remove(&node).unwrap_or_default());
        }
        for node in (0..self.records.len()).filter(|node| !reached.contains(node)) {
            skip(node, None);
        }
        orphans
    }
}

/// Whether the target lacks a skipped record, can't take it back, or keeps it although it was to be deleted.
fn is_absent(record: &PlannedRecord) -> bool {
    let is_lost =
        |it: &Conflict| it.is_blocking() || matches!(it, Conflict::KeyReused { .. } | Conflict::Namesake { .. });
    record.triple.live.is_none() || record.triple.wanted.is_none() || record.conflicts.iter().any(is_lost)
}
