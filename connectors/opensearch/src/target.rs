//! A full restore, and its plan: which index each class is loaded into, and which indices it replaces.

mod planner;
mod review;
mod load;
mod settings;
mod aliases;
mod keep;
mod swap;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{Load, LoadPlan, Target};

use crate::definitions::{Definitions, Index};
use crate::server::Endpoint;
use crate::shared::SharedObjects;
use keep::{CopyNames, Replaced};

pub(crate) struct SearchTarget(pub(crate) Endpoint);

/// The restore of one class.
struct IndexPlan {
    /// The index in the snapshot. It has a data stream only if it is restored as part of that.
    wanted: Index,
    /// The index that is loaded. No application knows its name, so none writes to it.
    staging: String,
    /// The alias that marks it as unfinished.
    marker: String,
    /// The index after the swap: the original name if that is free, otherwise `staging`.
    published: String,
    /// Whether an interrupted restore of the same snapshot has created `staging`.
    is_resumed: bool,
    /// What other interrupted restores have left.
    leftovers: Vec<String>,
    replaced: Vec<Replaced>,
}

struct RestorePlan {
    snapshot: Definitions,
    /// The target's scripts, pipelines and templates.
    existing: SharedObjects,
    copy_names: CopyNames,
    /// By class.
    indices: BTreeMap<String, IndexPlan>,
    /// The data streams to create, each with the indices that have its name now.
    streams: BTreeMap<String, Vec<Replaced>>,
    /// Classes that the URL does not select.
    unselected: Vec<String>,
    /// Classes that exist in the target, and of which the snapshot has only the definition.
    kept: Vec<String>,
    /// Classes that can't be restored, each with the reason.
    rejected: BTreeMap<String, String>,
}

impl RestorePlan {
    /// The indices that are not part of a data stream.
    fn standalone(&self) -> impl Iterator<Item = &IndexPlan> {
        self.indices.values().filter(|index| index.wanted.stream.is_none())
    }

    fn replaced(&self) -> impl Iterator<Item = &Replaced> {
        self.indices.values().flat_map(|index| &index.replaced).chain(self.streams.values().flatten())
    }
}

impl Target for SearchTarget {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let (server, restore) = planner::prepare(&self.0, plan)?;
        review::findings(&server, &restore, plan.facts)
    }

    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        let (server, restore) = planner::prepare(&self.0, plan)?;
        Ok(Box::new(load::SearchLoad::begin(Arc::new(server), restore, plan)?))
    }
}
