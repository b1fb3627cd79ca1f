//! Validates and saves the time zone of a source's zoneless times, on the host of its agent or its standby.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_connector::time_zone::SourceZone;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::stored_policy::KeyChange;

const DEFAULT: &str = "UTC";

/// A validated time zone, which replaces the saved one.
pub struct TimeZoneChange {
    folder: AgentFolder,
    source: String,
    zone: String,
    /// The difference, if there is one.
    pub changes: Vec<KeyChange>,
}

/// The standard spelling of a zone that a user has typed. Without one, it is UTC.
pub fn parse(text: Option<&str>) -> Result<String, Failure> {
    let text = text.unwrap_or(DEFAULT);
    SourceZone::find(text).map(|zone| zone.name().to_owned()).ok_or_else(|| {
        Failure::new(Code::Usage, format!("unknown time zone {text:?}")).advise(
            "Give UTC, an offset such as +02:00, or a name such as Europe/Berlin. Names need the package tzdata.",
        )
    })
}

/// The saved zone of a source, unless it is UTC.
pub fn saved(folder: &AgentFolder, source: &str) -> Result<Option<String>, Failure> {
    folder.time_zone(source).attempt(|| format!("can't read the time zone of {source}"))
}

impl TimeZoneChange {
    /// Validates a zone, and compares it with the saved one.
    pub fn plan(folder: &AgentFolder, source: &str, zone: Option<&str>) -> Result<Self, Failure> {
        let (zone, before) = (parse(zone)?, saved(folder, source));
        let before = before.as_ref().map_or("(unreadable)", |it| it.as_deref().unwrap_or(DEFAULT)).to_owned();
        let change = (before != zone).then(|| KeyChange { key: "time_zone".to_owned(), before, after: zone.clone() });
        Ok(Self { folder: folder.clone(), source: source.to_owned(), zone, changes: change.into_iter().collect() })
    }

    /// The same for this host's agent, which must have the source or be its standby, unless it `is_new` here.
    pub fn on_this_host(client: &Client, source: &str, zone: Option<&str>, is_new: bool) -> Result<Self, Failure> {
        Self::plan(&super::thresholds::local_agent(client, source, "the time zone", is_new)?, source, zone)
    }

    /// Saves the zone in the agent's directory.
    pub fn save(&self) -> Result<(), Failure> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let saved = self.folder.set_time_zone(&self.source, Some(self.zone.as_str()).filter(|zone| *zone != DEFAULT));
        saved.attempt(|| format!("can't save the time zone of {}", self.source))
    }
}
