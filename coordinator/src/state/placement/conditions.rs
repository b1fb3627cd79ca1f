//! The leader's in-memory view of depots, which is not replicated: which respond, and how much space they have.

use std::collections::BTreeMap;

use strongroom_core::id::DepotId;
use strongroom_failover::detector::Assessment;

/// The depots' health and free space at one moment. By default nothing is known, and every depot is assumed to work.
#[derive(Clone, Debug, Default)]
pub struct DepotConditions {
    /// The health of each depot that the leader has heard from.
    pub heard: BTreeMap<DepotId, Assessment>,
    /// The health assumed for depots that the leader has not heard from.
    pub unheard: Assessment,
    /// The free space that each depot has reported.
    pub free_bytes: BTreeMap<DepotId, u64>,
}

impl DepotConditions {
    /// The leader's assessment of a depot's health.
    pub fn of(&self, depot: &DepotId) -> Assessment {
        self.heard.get(depot).copied().unwrap_or(self.unheard)
    }
}
