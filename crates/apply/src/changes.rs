//! The plan for a file, and its execution.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::residency_plan::ResidencyPlan;
use strongroom_operations::installation::stored_policy::KeyChange;

use crate::execute::{Action, require_approval};

/// One difference between the file and the installation.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Change {
    /// What is done.
    #[schemars(extend("enum" = ["create", "change", "remove"]))]
    pub action: &'static str,
    /// To what, such as `site paris in eu-west` or `source cmdb`.
    pub object: String,
    /// The settings that differ, without secrets.
    pub settings: Vec<KeyChange>,
}

/// What `apply` does, or did.
#[derive(Default, Serialize, schemars::JsonSchema)]
pub struct Plan {
    /// The changes.
    pub changes: Vec<Change>,
    /// Parts of the file that have to wait for another host, each with the next step.
    pub waiting: Vec<String>,
    /// What is not in the file, and is kept.
    pub kept: Vec<String>,
    /// What the changes mean for the sources whose residency rules change.
    pub residency: Vec<ResidencyPlan>,
    /// Whether only this host's own settings are covered, because it has no operator's identity.
    pub host_only: bool,
    /// Whether the changes were made.
    pub done: bool,
    #[serde(skip)]
    pub(crate) actions: Vec<Action>,
    /// The snapshots that the new policies drop.
    #[doc(hidden)]
    #[serde(skip)]
    pub retention: Vec<strongroom_operations::govern::retention::impact::RetentionImpact>,
}

impl Plan {
    /// Whether something would be removed.
    pub fn has_removals(&self) -> bool {
        self.changes.iter().any(|change| change.action == "remove")
    }

    /// Makes the changes in order. After a failure, applying the file again continues with the rest.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        require_approval(client, &self.actions)?;
        std::mem::take(&mut self.actions).into_iter().try_for_each(|action| action.execute(client))?;
        self.done = true;
        Ok(())
    }

    pub(crate) fn push(&mut self, action: &'static str, object: String, settings: Vec<KeyChange>) {
        self.changes.push(Change { action, object, settings });
    }
}
