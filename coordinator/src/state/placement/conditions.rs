//! What the leader's memory adds to the replicated state: which depots respond, and how much space they have.

use std::collections::BTreeMap;

use strongroom_core::id::DepotId;
use strongroom_failover::detector::Assessment;

/// The depots' conditions at one moment. By default nothing is known, and every depot is assumed to work.
#[derive(Clone, Debug, Default)]
pub struct DepotConditions {
    /// The depots that have been heard.
    pub heard: BTreeMap<DepotId, Assessment>,
    /// All others.
    pub unheard: Assessment,
    /// The space that each has reported.
    pub free_bytes: BTreeMap<DepotId, u64>,
}

impl DepotConditions {
    /// The assessment of a depot.
    pub fn of(&self, depot: &DepotId) -> Assessment {
        self.heard.get(depot).copied().unwrap_or(self.unheard)
    }
}
