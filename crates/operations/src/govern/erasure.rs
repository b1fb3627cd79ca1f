//! Adds, lists and withdraws the erasures of single records.
//!
//! The coordinator stores each source's encrypted list, and depots and the agent keep a copy. The decryptor applies the list
//! to every snapshot that it opens. Stored packs don't change: the data leaves them with retention.

mod change;
pub(crate) mod imported;
mod listing;
mod selection;

use std::sync::Arc;
use std::time::Duration;

pub use change::{ErasureChange, NewErasure};
pub use listing::{ErasureLine, list};
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::snapshot::erasure::{Eraser, needs_epoch_key};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::Failure;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_retention::erasures::ErasureList;

use crate::Client;
use crate::installation::agents::open_folder;
use crate::installation::coordinator::{Coordinator, rows};
use crate::read::erasure_cache::{is_outdated, of_agent, remember};
use crate::read::reader::SnapshotReader;

/// How long an undo waits for a coordinator that is down.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether an erasure of a source was added or changed since a time, so that what was read before must not be shown. If
/// that can't be told, it counts as changed.
#[doc(hidden)]
pub fn has_changed_since(client: &Client, source: &str, time: strongroom_core::time::WallTime) -> bool {
    let ask = || -> Result<bool, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let row = coordinator.source_rows(Some(source))?.swap_remove(0);
        let is_erased = coordinator.retention(&row.source)?.deletions.erased.is_some();
        Ok(is_erased || coordinator.erasures(&row)?.active().any(|it| it.changed >= time))
    };
    ask().unwrap_or_else(|failure| failure.code() != Code::NotFound)
}

/// The erasures that apply to a snapshot, if there are any.
pub(crate) fn of_snapshot(reader: &SnapshotReader, snapshot: &OpenSnapshot) -> Result<Option<Arc<Eraser>>, Failure> {
    let eraser = reader.decryptor().eraser(reader.manifests(), snapshot.manifest.head().source)?;
    Ok((!eraser.is_empty()).then_some(eraser))
}

/// Whether a list masks anything in a safety copy. Warns if it does.
fn applies_to_undo(client: &Client, name: &str, list: &ErasureList) -> bool {
    if list.active().next().is_none() {
        return false;
    }
    client.warn(format!(
        "{name} has erasures: the undo does not write erased personal data back; see `strongroom erasure ls`"
    ));
    true
}

/// The erasures in the local agent's list, or none. Fails if this host has seen others, or, with the newest guards,
/// has no list while the coordinator is down. `failure` is the coordinator's.
fn without_coordinator(
    client: &Client,
    name: &str,
    local: Option<(&AgentFolder, RegisteredSource)>,
    failure: Option<&Failure>,
) -> Result<Option<Eraser>, Failure> {
    let list = local.as_ref().map(|(agent, it)| of_agent(client, agent, it.facts.id)).transpose()?.unwrap_or_default();
    let cause = failure.map(|it| it.chain().join(": "));
    let is_unknown = local.is_none() && failure.is_some_and(|it| it.code() != Code::NotFound);
    if (is_unknown && crate::read::erasure_cache::has_guards(client)) || is_outdated(client, name, &list) {
        let cause = cause.as_deref().unwrap_or("the agent's copy is outdated");
        let what = format!("nothing was undone, because the erasures of {name} can't be read: {cause}");
        return Err(Failure::new(failure.map_or(Code::AgentUnavailable, Failure::code), what)
            .advise(format!("Repeat the undo when `strongroom erasure ls {name}` works and its agent runs.")));
    }
    let Some((agent, source)) = local else {
        if let Some(cause) = cause {
            client.warn(format!("this host knows of no erasure of {name}, and can't check for new ones: {cause}"));
        }
        return Ok(None);
    };
    let ids = IdFunctions::new(agent.profile(), &source.secrets.id_key());
    applies_to_undo(client, name, &list).then(|| Eraser::new(&ids, &list)).transpose()
}

/// The erasures that apply to the safety copies of a source. On its agent's host they need no coordinator.
/// Fails if the whole source is erased, because its list is then gone.
pub(crate) fn for_undo(client: &Client, name: &str, snapshot: SnapshotId) -> Result<Option<Eraser>, Failure> {
    let agent = match &client.location.from_agent {
        Some(directory) => Some(open_folder(directory, client)?),
        None => client.local_agent().ok().flatten(),
    };
    let local = agent.as_ref().and_then(|agent| Some((agent, agent.named(name).ok()??)));
    let ask = || -> Result<_, Failure> {
        let mut coordinator = Coordinator::look(&client.with_timeout(TIMEOUT).without_totp())?;
        let (row, is_erased) = coordinator.source_of_copy(name, snapshot)?;
        Ok((rows::id_of(&row)?, if is_erased { None } else { Some(coordinator.erasures(&row)?) }))
    };
    let has_coordinator = client.location.from_agent.is_none() && client.installation().exists;
    let (source, list) = match has_coordinator.then(ask).transpose() {
        Ok(Some((source, Some(list)))) => (source, list),
        Ok(Some((source, None))) => {
            return Err(Failure::new(
                Code::NotFound,
                format!("nothing was undone, because the source {name} is erased"),
            )
            .advise(format!("Delete this host's safety copies of it: strongroom source erase {source}")));
        }
        other => return without_coordinator(client, name, local, other.err().as_ref()),
    };
    remember(client, name, &list);
    if !applies_to_undo(client, name, &list) {
        return Ok(None);
    }
    if let Some((agent, it)) = local.filter(|(_, it)| it.facts.id == source && !needs_epoch_key(&list)) {
        return Eraser::new(&IdFunctions::new(agent.profile(), &it.secrets.id_key()), &list).map(Some);
    }
    let reader = SnapshotReader::open(&format!("{source}@latest"), client)?;
    let decryptor = reader.decryptor();
    Eraser::new(&decryptor.ids(source)?, &decryptor.erasures(reader.manifests(), source)?).map(Some)
}
