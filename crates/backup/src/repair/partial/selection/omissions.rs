//! Reports the related records that a restore leaves as they are.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::rc::Rc;

use strongroom_connector::source::Finding;
use strongroom_core::record::ColumnId;

use super::cleared::LinkState;
use super::{NodeId, Reach, Selection};
use crate::snapshot::field::is_soft_deleted;

/// Keys that a finding lists for one class.
pub(super) const KEYS_SHOWN_MAX: usize = 10;

/// Candidates for the report. The walk may still reach them by another way.
#[derive(Default)]
pub(super) struct Omissions {
    /// Deleted parts, in a restore without parts.
    pub(super) owned: BTreeSet<NodeId>,
    /// Deleted records of which only fields were to be written.
    pub(super) gone: BTreeSet<NodeId>,
    /// Referenced records whose keys may have been used again.
    pub(super) doubtful: BTreeSet<NodeId>,
    /// Large classes that may have more of those.
    pub(super) uncounted: BTreeSet<String>,
    /// Other related records that are deleted.
    pub(super) missing: BTreeSet<NodeId>,
    /// Classes whose related records could not be compared with the target, each with the reason.
    pub(super) unchecked: BTreeMap<String, String>,
    /// The number of parts that were added since the snapshot, by class.
    pub(super) added: BTreeMap<String, u64>,
    /// Surviving records whose reference is not restored, by its state and column.
    unlinked: BTreeMap<(LinkState, String), BTreeSet<(NodeId, ColumnId)>>,
}

impl Selection<'_, '_> {
    /// Notes a related record that can't be looked up in the target.
    pub(super) fn report_unchecked(&mut self, id: NodeId) {
        let class = &self.nodes[id].class;
        let reason = class.table.as_ref().err().map_or("their unique key contains NULL", |it| &it.reason);
        self.omissions.unchecked.insert(class.schema.name.clone(), reason.to_owned());
    }

    /// The same for a record that the restore needs. It refuses the restore if the user can remove the cause.
    pub(super) fn report_unusable(&mut self, id: NodeId) {
        let class = Rc::clone(&self.nodes[id].class);
        if class.table.as_ref().is_err_and(|it| !it.is_tolerated) {
            self.plan_class(&class);
        } else {
            self.report_unchecked(id);
        }
    }

    pub(super) fn report_unlinked(&mut self, id: NodeId, columns: &[ColumnId], state: LinkState) {
        let class = &self.nodes[id].class;
        let column = columns.last().and_then(|column| class.schema.column(*column));
        if let Some(column) = column.filter(|column| !class.rule.is_derived(&column.name)) {
            self.omissions.unlinked.entry((state, column.name.clone())).or_default().insert((id, column.id));
        }
    }

    pub(super) fn report_omissions(&mut self) {
        let Omissions { owned, gone, doubtful, uncounted, missing, unchecked, added, unlinked } =
            take(&mut self.omissions);
        let mut findings = Vec::new();
        let mut warn = |subject: &str, before: &str, list: Vec<String>, after: &str| {
            let message = format!("{before}: {}. {after}", list.join(", "));
            findings.extend((!list.is_empty()).then(|| Finding::warning(subject, message)));
        };
        let is_missing = |id: &NodeId| self.nodes[*id].stays_deleted() && !self.nodes[*id].class.is_derived;

        let selector = self.inputs.changes.and_then(|it| it.point.as_deref()).unwrap_or("SNAPSHOT");
        let next = &format!("`strongroom restore {selector} --record CLASS:KEY` brings one back");
        warn("deleted records", "not in the target, and not re-created", self.list(gone.into_iter()), next);
        let next = "Check that their keys have not been used for other records";
        warn("referenced records", "renamed and edited since", self.list(doubtful.into_iter()), next);

        let parts = self.by_class(owned.iter().copied().filter(is_missing));
        let parts = parts.iter().map(|(class, nodes)| format!("{} in {}", nodes.len(), class.schema.name));
        let parts = parts.chain(uncounted.iter().map(|class| format!("any in {class}")));
        warn("owned records", "not restored", parts.collect(), "Add --with-owned to restore them too");

        let missing = missing.union(&self.waiting).copied().filter(|id| is_missing(id) && !owned.contains(id));
        let (keyless, keyed): (Vec<NodeId>, Vec<NodeId>) =
            missing.partition(|id| self.nodes[*id].class.schema.is_keyless());
        let state =
            if self.is_copying() { "not in the target, and not copied" } else { "deleted too, and not restored" };
        warn("related records", state, self.list(keyed.into_iter()), "Restore them with --record CLASS:KEY");
        let next = "Restore them with --class CLASS --where COLUMN=VALUE";
        warn("related records", state, self.list(keyless.into_iter()), next);

        for ((state, name), nodes) in unlinked {
            let is_left = |(id, column): &(NodeId, ColumnId)| {
                self.nodes[*id].origin.is_none() && !self.nodes[*id].fields.contains(&(*column, None))
            };
            let (what, next) = match state {
                LinkState::Cleared => {
                    ("has been cleared", "Add --with-references --overwrite-references to set it again")
                }
                _ => (
                    "refers to another record now",
                    "If they were moved, --record CLASS:KEY moves them back; if their keys were reused, add --new-keys",
                ),
            };
            let list = self.list(nodes.into_iter().filter(is_left).map(|(id, _)| id));
            warn("related records", &format!("{name} {what}, and is not restored"), list, next);
        }

        let added = added.iter().map(|(class, count)| format!("{count} in {class}")).collect();
        warn("added parts", "not in the snapshot, and kept", added, "Add --delete-extra to delete them");

        let is_flagged = |id: &NodeId| {
            let (node, class) = (&self.nodes[*id], &self.nodes[*id].class);
            let is_named = node.reach == Some(Reach::Named) && !class.is_whole;
            is_named && is_soft_deleted(class.rule.deleted.as_ref(), &class.schema, &node.row)
        };
        let next = "Find the last snapshot before the deletion with `strongroom search SNAPSHOT NAME --deleted`";
        warn(
            "deleted records",
            "marked as deleted in this snapshot",
            self.list(self.nodes.ids().filter(is_flagged)),
            next,
        );

        for (class, reason) in unchecked {
            findings.push(Finding::warning(&class, format!("has related records that are not restored: {reason}")));
        }
        self.gathered.findings.extend(findings);
    }

    /// Some records by class, with their keys.
    pub(super) fn list(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<String> {
        let groups = self.by_class(nodes).into_iter().map(|(class, nodes)| {
            if class.schema.is_keyless() {
                return format!("{} in {} (no key)", nodes.len(), class.schema.name);
            }
            let keys = nodes.iter().take(KEYS_SHOWN_MAX).map(|id| self.nodes[*id].row.key_text(&class.schema));
            let keys: Vec<String> = keys.chain((nodes.len() > KEYS_SHOWN_MAX).then(|| "…".to_owned())).collect();
            format!("{} in {} ({})", nodes.len(), class.schema.name, keys.join("; "))
        });
        groups.collect()
    }
}
