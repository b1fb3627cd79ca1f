//! Validates and saves a source's thresholds for suspect snapshots, on the host of its agent or its standby.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::capture::anomaly::Threshold;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::stored_policy::KeyChange;

/// The word that stands for no rules.
const DEFAULT: &str = "default";

/// Validated thresholds, which replace the saved ones.
pub struct ThresholdChange {
    folder: AgentFolder,
    source: String,
    thresholds: Vec<Threshold>,
    /// The difference, if there is one.
    pub changes: Vec<KeyChange>,
}

/// Parses rules as a user has typed them.
pub fn parse(rules: &[String]) -> Result<Vec<Threshold>, Failure> {
    let parse = |rule: &String| {
        rule.parse::<Threshold>().map_err(|error| {
            Failure::new(Code::Usage, error.to_string()).advise(
                "Give one rule at a time, such as removed=20%, ci.last_scan:off or stale=3d, or `default` for none.",
            )
        })
    };
    rules.iter().filter(|rule| rule.trim() != DEFAULT).map(parse).collect()
}

/// The saved rules of a source.
pub fn saved(folder: &AgentFolder, source: &str) -> Result<Vec<String>, Failure> {
    let thresholds = folder.thresholds(source).attempt(|| format!("can't read the thresholds of {source}"))?;
    Ok(thresholds.iter().map(ToString::to_string).collect())
}

/// This host's agent, if a `setting` of the source has an effect there.
pub(super) fn local_agent(client: &Client, source: &str, setting: &str, is_new: bool) -> Result<AgentFolder, Failure> {
    if let Some(folder) = client.local_agent()?
        && (is_new
            || crate::installation::login::kept_as(&folder, source)?.is_some()
            || super::standby::saved(&folder, source)?.is_some())
    {
        return Ok(folder);
    }
    Err(Failure::new(Code::NotFound, format!("no agent on this host has the source {source}")).advise(format!(
        "Check the name with `strongroom source ls`, and set {setting} on the host of its agent or its standby, with \
         --agent DIR for a stand-alone agent."
    )))
}

impl ThresholdChange {
    /// Validates rules, and compares them with the saved ones.
    pub fn plan(folder: &AgentFolder, source: &str, rules: &[String]) -> Result<Self, Failure> {
        let thresholds = parse(rules)?;
        let shown = |rules: Vec<String>| if rules.is_empty() { DEFAULT.to_owned() } else { rules.join(", ") };
        let before = saved(folder, source).map_or_else(|_| "(unreadable)".to_owned(), shown);
        let after = shown(thresholds.iter().map(ToString::to_string).collect());
        let change = (before != after).then(|| KeyChange { key: "thresholds".to_owned(), before, after });
        Ok(Self {
            folder: folder.clone(),
            source: source.to_owned(),
            thresholds,
            changes: change.into_iter().collect(),
        })
    }

    /// The same for this host's agent, which must have the source or be its standby, unless it `is_new` here.
    pub fn on_this_host(client: &Client, source: &str, rules: &[String], is_new: bool) -> Result<Self, Failure> {
        Self::plan(&local_agent(client, source, "thresholds", is_new)?, source, rules)
    }

    /// Saves the thresholds in the agent's directory.
    pub fn save(&self) -> Result<(), Failure> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let saved = self.folder.set_thresholds(&self.source, &self.thresholds);
        saved.attempt(|| format!("can't save the thresholds of {}", self.source))
    }
}
