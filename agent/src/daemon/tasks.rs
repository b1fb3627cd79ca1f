//! Switches sources to new key epochs, deletes the files of erased sources and the records of sources that have moved
//! away, and confirms each to the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_host::chain_of;
use strongroom_model::agent_tasks::{AgentTasks, LocalSources};
use strongroom_model::former_agents::{AgentOrders, AgentReport};
use strongroom_platform::clock::pause;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::agent_state::AgentState;
use crate::folder::FolderError;
use crate::group::sync_sources;
use crate::spool;

/// How often the agent asks the coordinator for pending tasks (key switches and erasures). The leader also triggers
/// such a sync whenever an operator views the pending tasks.
const SYNC_INTERVAL: Duration = Duration::from_mins(10);
/// The interval between syncs with the coordinator while a key switch or an erasure is incomplete.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum interval between two requests to the coordinator for pending tasks.
const INTERVAL_MIN: Duration = Duration::from_millis(500);

type TaskError = Box<dyn Error + Send + Sync>;

/// Fetches and performs the agent's pending key switches and erasures whenever a leader is connected.
pub(super) async fn keep_in_sync(agent: Arc<AgentState>, mut presence: watch::Receiver<bool>) {
    loop {
        let has_leader = *presence.borrow_and_update();
        let is_idle = !has_leader || sync(&agent, None).await;
        pause(INTERVAL_MIN).await;
        tokio::select! {
            _ = presence.changed() => {}
            () = agent.sync_request().notified() => {}
            () = pause(if is_idle { SYNC_INTERVAL } else { RETRY_INTERVAL }) => {}
        }
    }
}

/// Performs the pending key switches and erasures, and returns whether all are complete. If `only` is set, performs
/// only that source's key switch; the caller must hold that source's lock.
pub(super) async fn sync(agent: &Arc<AgentState>, only: Option<SourceId>) -> bool {
    let synced = try_sync(agent, only).await;
    synced
        .inspect_err(|error| {
            tracing::info!(error = chain_of(error.as_ref()), "failed to check for new keys and erasures");
        })
        .unwrap_or_default()
}

async fn try_sync(agent: &Arc<AgentState>, only: Option<SourceId>) -> Result<bool, TaskError> {
    let (mut erased, mut discarded, mut previous) = (BTreeSet::new(), BTreeSet::new(), AgentOrders::default());
    loop {
        let own = Arc::clone(agent);
        let mut report = spawn_blocking(move || report(&own, only)).await??;
        (report.local.erased, report.discarded) = (erased.clone(), discarded.clone());
        let orders = sync_sources(agent.members(), &report).await?;
        let is_done = orders == AgentOrders::default();
        if is_done || orders == previous {
            return Ok(is_done);
        }
        previous = orders.clone();
        let AgentOrders { tasks, discard: moved } = orders;
        for source in moved {
            match discard(agent, source, report.waiting.get(&source).map_or(&[], Vec::as_slice)).await {
                Ok(is_discarded) => discarded.extend(is_discarded.then_some(source)),
                Err(error) => {
                    tracing::error!(%source, error = chain_of(error.as_ref()), "failed to delete the cache of a source that has moved");
                }
            }
        }
        for source in &tasks.erase {
            match erase(agent, *source).await {
                Ok(is_erased) => erased.extend(is_erased.then_some(*source)),
                Err(error) => {
                    tracing::error!(%source, error = chain_of(error.as_ref()), "failed to delete the files of an erased source");
                }
            }
        }
        let own = Arc::clone(agent);
        spawn_blocking(move || switch(&own, &tasks)).await?;
    }
}

fn report(agent: &AgentState, only: Option<SourceId>) -> Result<AgentReport, FolderError> {
    let local = local_sources(agent, only)?;
    // A spool that can't be read is listed again before anything is deleted.
    let waiting =
        |source: &SourceId| Some((*source, spool::waiting_snapshots(agent.folder().disk().as_ref(), *source).ok()?));
    let waiting = local.epochs.keys().filter_map(waiting).filter(|(_, it)| !it.is_empty()).collect();
    Ok(AgentReport { local, waiting, discarded: BTreeSet::new() })
}

/// Deletes the cache and the spool of a source that has moved away, unless they have something that the depots lack.
/// `stored` has the snapshots that the coordinator knows to be in depots.
async fn discard(agent: &Arc<AgentState>, source: SourceId, stored: &[SnapshotId]) -> Result<bool, TaskError> {
    super::continuous::refresh(agent, source).await;
    let Some(_source_lock) = agent.try_source_lock(source) else { return Ok(false) };
    let disk = Arc::clone(agent.folder().disk());
    if agent.followers().is_following(source)
        || spool::waiting_snapshots(disk.as_ref(), source)?.iter().any(|it| !stored.contains(it))
        || spool::unsent_segments(agent.folder(), source)? > 0
    {
        return Ok(false);
    }
    agent.release(source).await;
    let folder = agent.folder().clone();
    spawn_blocking(move || Ok::<_, TaskError>(spool::discard(&disk, source).map(|()| folder.remove_cache(source))??))
        .await??;
    tracing::info!(%source, "deleted the cache of a source that has moved to another agent");
    Ok(true)
}

fn local_sources(agent: &AgentState, only: Option<SourceId>) -> Result<LocalSources, FolderError> {
    let sources = only.map_or_else(|| agent.folder().sources_with_files(), |source| Ok([source].into()))?;
    let epochs = sources.iter().map(|source| (*source, agent.folder().epoch_of(*source))).collect();
    // Check for running backups after reading the key epochs: a backup that starts later uses those epochs or newer
    // ones.
    let busy =
        sources.into_iter().filter(|source| only.is_none() && agent.try_source_lock(*source).is_none()).collect();
    Ok(LocalSources { epochs, busy, erased: BTreeSet::new(), takes_erasures: only.is_none() })
}

fn switch(agent: &AgentState, tasks: &AgentTasks) {
    let parsed = tasks.keyrings.values().filter_map(|json| Keyring::from_json(json.as_bytes()).ok());
    let keyrings: BTreeMap<_, _> = parsed.map(|keyring| (keyring.domain(), keyring)).collect();
    for (source, endorsements) in &tasks.switch {
        let switched = agent.folder().keyring(*source).and_then(|stored| {
            let published = stored.and_then(|it| keyrings.get(&it.domain()));
            agent.folder().switch_epoch(*source, published.ok_or(FolderError::NoKeyring { id: *source })?, endorsements)
        });
        if let Err(error) = switched {
            tracing::error!(%source, error = chain_of(&error), "failed to switch to the new key epoch");
        }
    }
}

/// Deletes the local files of an erased source. Returns `false` while a backup or a log follower still uses them.
async fn erase(agent: &Arc<AgentState>, source: SourceId) -> Result<bool, TaskError> {
    super::continuous::refresh(agent, source).await;
    let Some(_source_lock) = agent.try_source_lock(source) else { return Ok(false) };
    agent.release(source).await;
    if agent.followers().is_following(source) {
        return Ok(false);
    }
    let folder = agent.folder().clone();
    spawn_blocking(move || folder.erase(source)).await??;
    tracing::info!(%source, "deleted the files of an erased source");
    Ok(true)
}
