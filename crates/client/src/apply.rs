//! Makes an installation match a TOML file, and prints an installation as such a file.
//!
//! One file serves all hosts. With an operator's identity, `apply` changes sites, sources and policies in the coordinator.
//! On an agent's host it saves the connection details of that agent's sources, which never pass through the coordinator.
//! A source on another host is registered once its agent has those details, from the ids and the public key that the
//! agent reports.

mod execute;
mod file;
mod plan;
pub mod show;
mod sources;

use std::path::Path;

use execute::Action;
use serde::Serialize;

use crate::residency::change::ResidencyPlan;
use crate::schedule::KeyChange;
use crate::{Client, Failure};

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
    /// The changes, in the order in which they are made.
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
    actions: Vec<Action>,
}

impl Plan {
    /// Compares a file with the installation, and validates every change. With `prune`, what the file lacks is removed.
    pub fn new(client: &Client, path: &Path, prune: bool) -> Result<Self, Failure> {
        plan::plan(client, &file::File::read(path)?, prune)
    }

    /// Whether something would be removed.
    pub fn has_removals(&self) -> bool {
        self.changes.iter().any(|change| change.action == "remove")
    }

    /// Makes the changes in order. After a failure, applying the file again continues with the rest.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        std::mem::take(&mut self.actions).into_iter().try_for_each(|action| action.execute(client))?;
        self.done = true;
        Ok(())
    }

    fn push(&mut self, action: &'static str, object: String, settings: Vec<KeyChange>) {
        self.changes.push(Change { action, object, settings });
    }
}
