//! Removes a source. Its name becomes free, and its snapshots stay.
//!
//! The coordinator retires the source and keeps its catalog entries. The keyring keeps its id key, so its snapshots can
//! still be listed, restored and verified: by id, and by name until that is reused. The URL, password, signing key, checkpoint and cache are deleted: the
//! same system, registered again, starts a new chain.

use std::path::PathBuf;

use serde::Serialize;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::RetireSource;
use strongroom_proto::operators::v1::execute_request::Command;

use super::registration;
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};

/// A source that is to be removed, or was.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Removal {
    /// Its name.
    pub source: String,
    /// Its id.
    pub id: SourceId,
    /// Its URL without secrets; null if this host does not have it.
    pub url: Option<String>,
    /// Whether it was removed.
    pub removed: bool,
    /// The snapshots that stay.
    pub snapshots: u64,
    /// Whether the coordinator still knows it. An agent may keep a source that was retired elsewhere.
    #[serde(skip)]
    is_registered: bool,
}

impl Removal {
    /// Plans the removal of a source.
    pub fn plan(client: &Client, name: &str) -> Result<Self, Failure> {
        client.require_installation()?;
        let (agent, mut coordinator) = (client.local_agent()?, Coordinator::look(client)?);
        let row = coordinator.source_named(name)?;
        let stored = match (&agent, &row) {
            (Some(agent), Some(row)) => super::local::of_row(agent, row),
            // An interrupted command may have left the source with the agent alone.
            (Some(agent), None) => crate::installation::login::kept_as(agent, name),
            (None, _) => Ok(None),
        };
        let stored = stored.inspect_err(|failure| client.warn(failure.chain().join(": "))).ok().flatten();
        let id = row.as_ref().map(rows::id_of).transpose()?.or(stored.as_ref().map(|it| it.facts.id));
        let Some(id) = id else {
            return Err(rows::unknown(name, &coordinator.sources()?.into_keys().collect::<Vec<_>>()));
        };
        let snapshots = match coordinator.snapshots(&id.to_string()) {
            Err(failure) if failure.code() == Code::GroupRefused && row.is_none() => 0,
            listed => listed?.len() as u64,
        };
        if row.as_ref().map(rows::suspects).transpose()?.is_some_and(|it| !it.listed.is_empty()) {
            client.warn(format!(
                "{name} has a suspect change, and retention keeps the snapshots on both sides of it until you run: \
                 strongroom accept {id}@latest --with-earlier"
            ));
        }
        if row.as_ref().is_some_and(super::standby::is_warm) {
            client.warn(format!(
                "{name} has a warm standby. Its database stays on the standby's server, and gets no more refreshes or \
                 erasures: drop it there"
            ));
        }
        let url = stored.map(|it| it.facts.url);
        Ok(Self { source: name.to_owned(), id, url, removed: false, snapshots, is_registered: row.is_some() })
    }

    /// Removes the source.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        self.unregister(client, true)
    }

    /// The same. The settings that this host keeps under the source's name stay unless it `forgets_settings`.
    pub(super) fn unregister(&mut self, client: &Client, forgets_settings: bool) -> Result<(), Failure> {
        let (id, name) = (self.id, &self.source);
        client.installation().agents.with_source_stopped(client, id, name, &|| {
            if self.is_registered {
                let retire = Command::RetireSource(RetireSource { source: id.0.to_vec() });
                Coordinator::open(client)?.execute(retire, &format!("the source {name} was not removed"))?;
            }
            if let Some(folder) = client.local_agent()? {
                if forgets_settings {
                    super::thresholds::ThresholdChange::plan(&folder, name, &[])?.save()?;
                    super::time_zone::TimeZoneChange::plan(&folder, name, None)?.save()?;
                    let forgotten = folder.set_write_login(name, None).and_then(|()| folder.set_read_only(name, false));
                    forgotten.attempt(|| format!("can't remove the login for writing into {name}"))?;
                }
                // If this fails, the slot is dropped with the login that was recorded earlier.
                if let Ok(Some(source)) = folder.source(id) {
                    folder.refresh_slot_login(&source).ok();
                }
                // A follower that still found the source would report the loss of its slot, and create another.
                registration::forget(&folder, id)?;
                super::log::release(client, id);
                let state = [AgentFolder::cache_of(id), AgentFolder::spool_of(id), copies_of(id), folder.state_of(id)];
                remove_directories(client, state.map(|path| folder.path().join(path)));
            }
            Ok(())
        })?;
        self.removed = true;
        Ok(())
    }
}

fn copies_of(source: SourceId) -> String {
    format!("cache/copies/{source}")
}

/// The source is already removed, so a directory that remains is only a warning.
fn remove_directories(client: &Client, paths: impl IntoIterator<Item = PathBuf>) {
    for path in paths {
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                client.warn(format!("{} could not be removed: {error}", path.display()));
            }
            _ => {}
        }
    }
}
