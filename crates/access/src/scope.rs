//! Limits an operator's roles to some sources.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_core::contract::Label;
use strongroom_core::id::SourceId;

/// The sources for which an operator's roles hold: those that are listed, and those in a listed environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The sources.
    pub sources: BTreeSet<SourceId>,
    /// The environments.
    pub environments: Vec<Label>,
}

impl Scope {
    /// Whether it covers a source in an environment.
    pub fn covers(&self, source: SourceId, environment: Option<&Label>) -> bool {
        self.sources.contains(&source) || environment.is_some_and(|label| self.environments.contains(label))
    }
}
