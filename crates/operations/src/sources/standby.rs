//! Validates and saves the restore target of a source for which this host's agent is the standby.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::SourceRow;

use super::connection::Connection;
use super::{NewSource, registration};
use crate::Client;
use crate::installation::stored_policy::KeyChange;

/// The name of the drill as which the coordinator knows a warm standby.
pub(crate) const WARM_DRILL: &str = "warm-standby";

/// A warm standby has no deadline of its own: `status` compares it with the source's snapshots. This is the year 9000.
pub(crate) const NO_DEADLINE_US: i64 = 221_845_392_000_000_000;

/// Whether a source has a warm standby.
pub(crate) fn is_warm(row: &SourceRow) -> bool {
    row.drill_deadlines.get(WARM_DRILL) == Some(&NO_DEADLINE_US)
}

/// A validated target, and how it differs from the saved one.
pub struct TargetChange {
    folder: AgentFolder,
    source: String,
    target: StandbyTarget,
    /// The settings that change.
    pub changes: Vec<KeyChange>,
}

/// Validates connection details as a target. The database need not exist yet.
pub(crate) fn target_of(client: &Client, details: &NewSource<'_>) -> Result<StandbyTarget, Failure> {
    let Connection { url, password, password_file, profile } = Connection::of_new(client, details)?;
    Ok(StandbyTarget { url, password: password.map(|text| text.to_string()), password_file, profile })
}

/// The saved target for a source.
pub fn saved(folder: &AgentFolder, source: &str) -> Result<Option<StandbyTarget>, Failure> {
    folder.standby_target(source).attempt(|| format!("can't read this host's standby target for {source}"))
}

impl TargetChange {
    /// Validates a standby target, and compares it with the saved one.
    pub fn plan(client: &Client, folder: &AgentFolder, source: &str, details: &NewSource<'_>) -> Result<Self, Failure> {
        registration::fit_name(source)?;
        // One that can't be read is replaced.
        let before = saved(folder, source).ok().flatten();
        let shown = before.as_ref().filter(|it| client.redact(&it.url) == details.url);
        let target = target_of(client, &NewSource { url: shown.map_or(details.url, |it| &it.url), ..*details })?;
        let text = |value: Option<&String>| value.cloned().unwrap_or_else(|| "-".to_owned());
        let change = |key: &str, before: String, after: String| KeyChange { key: key.to_owned(), before, after };
        let mut changes = Vec::new();
        let old = before.as_ref();
        if old.is_none_or(|old| old.url != target.url) {
            let shown = old.map(|old| client.redact(&old.url));
            changes.push(change("standby_url", text(shown.as_ref()), client.redact(&target.url)));
        }
        let old_file = old.and_then(|old| old.password_file.as_ref());
        if old_file != target.password_file.as_ref() {
            changes.push(change("standby_password_file", text(old_file), text(target.password_file.as_ref())));
        } else if old.is_some_and(|old| old.password != target.password) {
            changes.push(change("standby_password", "(old)".to_owned(), "(new)".to_owned()));
        }
        if let Some(old) = old.filter(|old| old.profile != target.profile) {
            changes.push(change("profile", old.profile.clone(), target.profile.clone()));
        }
        Ok(Self { folder: folder.clone(), source: source.to_owned(), target, changes })
    }

    /// Saves the target in the agent's directory.
    pub fn save(&self) -> Result<(), Failure> {
        let saved = self.folder.set_standby_target(&self.source, &self.target);
        saved.attempt(|| format!("can't save the standby target for {}", self.source))
    }
}
