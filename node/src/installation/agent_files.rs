//! Gives operations the settings, hooks and spool of an agent on this host.

use std::error::Error;
use std::sync::Arc;

use strongroom_agent::daemon::Settings;
use strongroom_agent::hooks::{AfterRestoreHook, RestoreHooks};
use strongroom_agent::spool;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_host::{Home, Members};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::agents::{AgentFiles, FreezeHooks, RestoreHook};

use crate::layout::daemons::RoomDaemons;
use crate::room::agent_settings;

pub(super) struct LocalAgentFiles;

fn stored_settings(agent: &AgentFolder) -> Result<(Home, Settings), Failure> {
    let what = || "can't read the agent's settings";
    let home = Home::open(agent.path()).attempt(what)?;
    let settings = home.settings().attempt(what)?.ok_or_else(|| {
        Failure::because(Code::NotFound, what(), "the agent has not enrolled").advise("Run `strongroom join` first.")
    })?;
    Ok((home, settings))
}

/// The stored settings, with the room's `agent.toml` if the agent is the room's.
fn effective_settings(client: &Client, agent: &AgentFolder) -> Result<Settings, Failure> {
    let defaults = &client.installation().defaults;
    if defaults.has_owner && defaults.agent.as_ref().is_none_or(|own| own == agent.path()) {
        let root = client.room_path()?;
        return agent_settings::settings(&root, RoomDaemons::of(&root)?.as_ref());
    }
    Ok(stored_settings(agent)?.1)
}

impl AgentFiles for LocalAgentFiles {
    fn name(&self, agent: &AgentFolder) -> Result<String, Failure> {
        Ok(stored_settings(agent)?.1.name)
    }

    fn registered_sources(&self, client: &Client, agent: &AgentFolder) -> Result<Vec<SourceId>, Failure> {
        let (what, (home, settings)) = (|| "can't check which sources are still registered", stored_settings(agent)?);
        let members = Members::new(Arc::new(home.transport(&client.clock).attempt(what)?), settings.members);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.attempt(|| "failed to start the async runtime")?;
        let sources = runtime.block_on(strongroom_agent::group::sources(&members)).map_err(|error| {
            Failure::because(error.code(), what(), error).advise("Try again when the coordinator can be reached.")
        })?;
        Ok(sources.into_iter().map(|it| it.source).collect())
    }

    fn freeze_hooks(
        &self,
        client: &Client,
        agent: &AgentFolder,
        source: &str,
    ) -> Result<Option<Box<dyn FreezeHooks>>, Failure> {
        let hooks = effective_settings(client, agent)?.hooks_of(source);
        let source = agent.named(source).attempt(|| "the agent's sources can't be read")?;
        Ok(source
            .and_then(|it| RestoreHooks::new(hooks, it.facts.id, it.name))
            .map(|it| Box::new(SourceHooks(it)) as _))
    }

    fn after_restore_hook(
        &self,
        client: &Client,
        agent: &AgentFolder,
        source: &str,
    ) -> Result<Option<Box<dyn RestoreHook>>, Failure> {
        Ok(effective_settings(client, agent)?.after_restore_of(source).map(|it| Box::new(LocalRestoreHook(it)) as _))
    }

    fn spooled_snapshots(&self, agent: &AgentFolder, source: SourceId) -> Result<Vec<SnapshotId>, Failure> {
        spool::waiting_snapshots(agent.disk().as_ref(), source)
            .attempt(|| format!("can't read this host's spool of source {source}"))
    }

    fn unconfirmed_segments(&self, agent: &AgentFolder, source: SourceId) -> Result<usize, Failure> {
        spool::unsent_segments(agent, source).attempt(|| format!("can't read this host's spool of source {source}"))
    }

    fn discard_spool(&self, agent: &AgentFolder, source: SourceId) -> Result<(), Failure> {
        spool::discard(agent.disk(), source).attempt(|| format!("can't empty this host's spool of source {source}"))
    }

    fn set_delivered(&self, agent: &AgentFolder, source: SourceId, sequence: u64) -> Result<(), Failure> {
        spool::set_delivered(agent.disk(), source, sequence)
            .attempt(|| format!("can't update this host's spool of source {source}"))
    }
}

struct SourceHooks(RestoreHooks);

impl FreezeHooks for SourceHooks {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn thaw_command(&self) -> &[String] {
        self.0.thaw_command()
    }

    fn freeze(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(self.0.freeze()?)
    }

    fn thaw(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(self.0.thaw()?)
    }
}

struct LocalRestoreHook(AfterRestoreHook);

impl RestoreHook for LocalRestoreHook {
    fn command(&self) -> &[String] {
        self.0.command()
    }

    fn run(&self, input: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(self.0.run(input)?)
    }
}
