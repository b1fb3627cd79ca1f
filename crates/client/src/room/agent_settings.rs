//! `ROOM/agent.toml`: hooks and rate limits for the backups of a plain room.
//!
//! The keys are those of an agent's `config.toml`, and `up` copies them there.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use serde::Deserialize;
use strongroom_agent::daemon::Settings;
use strongroom_agent::hooks::Hooks;
use strongroom_core::error::Code;

use super::Room;
use crate::failure::{Attempt as _, Failure};

const FILE: &str = "agent.toml";

/// The keys of the file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Document {
    /// The maximum replication lag of a standby that is backed up, in seconds. Default: no limit.
    standby_behind_s_max: Option<u32>,
    /// The maximum read rate over all sources, in bytes per second. Default: no limit.
    read_bytes_s_max: Option<u64>,
    /// The maximum write rate to the depot, in bytes per second. Default: no limit.
    bandwidth_bytes_s_max: Option<u64>,
    /// The hooks by source name. `"*"` applies to sources that are not named.
    hooks: BTreeMap<String, Hooks>,
}

impl Room {
    /// The default settings of an agent that has this name and these members, with the room's file applied.
    pub(crate) fn agent_settings(&self, name: &str, members: Vec<String>) -> Result<Settings, Failure> {
        let path = self.root().join(FILE);
        let what = || format!("{} can't be used", path.display());
        let next =
            "Correct the file; it takes hooks, read_bytes_s_max, bandwidth_bytes_s_max and standby_behind_s_max.";
        let document: Document = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Document::default(),
            read => toml::from_str(&read.attempt(what)?)
                .map_err(|error| Failure::because(Code::Usage, what(), error).advise(next))?,
        };
        let mut settings = Settings::new(name.to_owned(), members);
        settings.standby_behind_s_max = document.standby_behind_s_max;
        settings.read_bytes_s_max = document.read_bytes_s_max;
        settings.bandwidth_bytes_s_max = document.bandwidth_bytes_s_max;
        settings.hooks = document.hooks;
        strongroom_host::settings::Settings::check(&settings)
            .map_err(|fault| Failure::because(Code::Usage, what(), fault).advise(next))?;
        Ok(settings)
    }
}
