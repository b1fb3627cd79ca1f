//! Derives where a source was stored at a given time from the events of the audit log, and from nothing else.

use serde::{Deserialize, Serialize};
use strongroom_core::audit::AuditEvent;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::time::WallTime;

use crate::events::Event;
use crate::inventory::Inventory;

/// A source's copy in one depot, from its beginning to its removal. Times are RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct StoredCopy {
    /// The depot's name.
    pub depot: String,
    /// Its id.
    pub depot_id: DepotId,
    /// The jurisdiction of its site.
    pub jurisdiction: String,
    /// When it began to store the source; null if that is not recorded.
    pub since: Option<String>,
    /// The snapshots in its newest inventory.
    pub snapshots: u64,
    /// The packs in it.
    pub packs: u64,
    /// Their size.
    pub bytes: u64,
    /// When the depot signed that inventory; null if it has signed none.
    pub confirmed: Option<String>,
    /// Until when Object Lock prevents the removal of a forbidden copy.
    pub locked_until: Option<String>,
    /// When the depot confirmed that it has nothing left.
    pub removed: Option<String>,
    /// The depot's signature over that confirmation.
    pub removal_signature: Option<String>,
    /// The audit log positions of the supporting events.
    pub events: Vec<u64>,
}

impl StoredCopy {
    /// A copy of which only the depot is known.
    pub const fn new(depot: String, depot_id: DepotId, jurisdiction: String) -> Self {
        Self {
            depot,
            depot_id,
            jurisdiction,
            since: None,
            snapshots: 0,
            packs: 0,
            bytes: 0,
            confirmed: None,
            locked_until: None,
            removed: None,
            removal_signature: None,
            events: Vec::new(),
        }
    }

    /// Takes over an inventory.
    pub fn confirm(&mut self, inventory: &Inventory, time: WallTime) {
        (self.snapshots, self.packs, self.bytes) = (inventory.snapshots, inventory.packs, inventory.bytes);
        (self.confirmed, self.locked_until) =
            (Some(time.to_rfc3339()), inventory.locked_until.map(WallTime::to_rfc3339));
    }
}

/// Where a source was stored at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct PlacementAt {
    /// The source.
    pub source_id: SourceId,
    /// Its name, if the log has it.
    pub source: Option<String>,
    /// The time, in RFC 3339.
    pub at: String,
    /// When the log begins to record the source's placement; null if that is after `at`.
    pub recorded_since: Option<String>,
    /// The countries in which it could be stored and decrypted, if the log has them.
    pub rules: Option<String>,
    /// Its copies, including those that were removed by then.
    pub copies: Vec<StoredCopy>,
}

/// Follows the audit log.
pub struct History {
    at: WallTime,
    found: PlacementAt,
}

impl History {
    /// Starts before the first event.
    pub fn new(source_id: SourceId, at: WallTime) -> Self {
        let (source, recorded_since, rules, copies) = (None, None, None, Vec::new());
        let found = PlacementAt { source_id, source, at: at.to_rfc3339(), recorded_since, rules, copies };
        Self { at, found }
    }

    /// Takes the next event.
    pub fn observe(&mut self, leaf: u64, event: &AuditEvent) {
        if event.wall > self.at || !event.result.as_str().is_empty() {
            return;
        }
        let Some(decoded) = Event::decode(self.found.source_id, event.action.as_str(), event.object.as_str()) else {
            return;
        };
        let time = event.wall.to_rfc3339();
        self.found.recorded_since.get_or_insert_with(|| time.clone());
        match decoded {
            Event::Policy { name, rules } => (self.found.source, self.found.rules) = (Some(name), Some(rules)),
            Event::Begin { depot, name, jurisdiction } => {
                let copy = StoredCopy::new(name, depot, jurisdiction);
                self.found.copies.push(StoredCopy { since: Some(time), events: vec![leaf], ..copy });
            }
            Event::Confirm(depot, inventory) => drop(self.confirm(depot, &inventory, leaf, event.wall)),
            Event::End(depot, signed) => {
                if let Some(copy) = self.confirm(depot, &signed.inventory, leaf, event.wall) {
                    (copy.removed, copy.removal_signature) = (Some(time), Some(signed.signature));
                }
            }
        }
    }

    fn confirm(&mut self, depot: DepotId, inventory: &Inventory, leaf: u64, time: WallTime) -> Option<&mut StoredCopy> {
        let copy = self.found.copies.iter_mut().rfind(|copy| copy.depot_id == depot && copy.removed.is_none())?;
        copy.confirm(inventory, time);
        copy.events.truncate(1);
        copy.events.push(leaf);
        Some(copy)
    }

    /// The placement after all events.
    pub fn finish(self) -> PlacementAt {
        self.found
    }
}
