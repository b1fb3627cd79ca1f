//! Removes a source. Its name becomes free, and its snapshots stay.
//!
//! The coordinator retires the source and keeps its catalog entries. The keyring keeps its id key, so its snapshots can
//! still be listed, restored and verified: by id, and by name until that is reused. The URL, password, signing key, checkpoint and cache are deleted: the
//! same system, registered again, starts a new chain.

use std::path::PathBuf;

use serde::Serialize;
use strongroom_agent::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_proto::operators::v1::RetireSource;
use strongroom_proto::operators::v1::execute_request::Command;

use super::cluster;
use super::registry::{self, Listed};
use crate::Client;
use crate::coordinator::Coordinator;
use crate::failure::Failure;
use crate::room::Room;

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
        if client.is_cluster() {
            return Self::plan_in_cluster(client, name);
        }
        let room = client.room()?;
        let Listed { name, id, kept, .. } = registry::listed(&room, name)?;
        let manifests = room.manifests()?;
        let snapshots = match manifests.require_here(id) {
            Ok(()) => manifests.of_source(id).count(),
            Err(_) => Coordinator::look(client)?.snapshots(&id.to_string())?.len(),
        } as u64;
        let url = kept.inspect_err(|failure| client.warn(failure.chain().join(": "))).ok().map(|kept| kept.facts.url);
        Ok(Self { source: name, id, url, removed: false, snapshots, is_registered: true })
    }

    fn plan_in_cluster(client: &Client, name: &str) -> Result<Self, Failure> {
        let kept = client.agent_folder()?.map_or(Ok(None), |folder| cluster::kept_as(&folder, name))?;
        let mut coordinator = Coordinator::open(client)?;
        let row = coordinator.sources()?.remove(name);
        let id = match (&row, &kept) {
            (Some(row), _) => cluster::id_of(row)?,
            (None, Some(kept)) => kept.facts.id,
            (None, None) => {
                let failure = Failure::new(Code::NotFound, format!("there is no source {name}"));
                return Err(failure.advise("List the sources: strongroom source ls"));
            }
        };
        let url = kept.filter(|kept| kept.facts.id == id).map(|kept| kept.facts.url);
        let snapshots = coordinator.snapshots(&id.to_string())?.len() as u64;
        Ok(Self { source: name.to_owned(), id, url, removed: false, snapshots, is_registered: row.is_some() })
    }

    /// Removes the source.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        let (id, name) = (self.id, &self.source);
        if client.is_cluster() {
            if self.is_registered {
                let retire = Command::RetireSource(RetireSource { source: id.0.to_vec() });
                Coordinator::open(client)?.execute(retire, &format!("the source {name} was not removed"))?;
            }
            if let Some(folder) = client.agent_folder()?.filter(|_| self.url.is_some()) {
                cluster::forget(&folder, id)?;
                let state = [AgentFolder::cache_of(id), AgentFolder::spool_of(id), copies_of(id), folder.state_of(id)];
                remove_directories(client, state.map(|path| folder.path().join(path)));
            }
        } else {
            let room = client.room()?;
            let _lock = room.lock_source(id, name)?;
            registry::retire(&room, name, id)?;
            remove_state(&room, client, id);
        }
        self.removed = true;
        Ok(())
    }
}

fn copies_of(source: SourceId) -> String {
    format!("cache/copies/{source}")
}

/// Removes what only the next snapshot would have needed.
fn remove_state(room: &Room, client: &Client, source: SourceId) {
    let others = [AgentFolder::spool_of(source), copies_of(source)].map(|path| room.agent_path(&path));
    let all = [room.cache_dir(source)].into_iter().chain(others).chain([room.agent_dir(source)]);
    remove_directories(client, all.map(|path| room.root().join(path)));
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
