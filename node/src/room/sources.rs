//! Finds and stops the sources of a room that is not `up`.

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::state::query;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::coordinator::rows;

use super::Room;
use super::coordinator::unread;

/// The connection details of a source.
pub(crate) fn named(room: &Room, name: &str) -> Result<RegisteredSource, Failure> {
    let coordinator = room.look()?;
    match coordinator.source_id(name)? {
        Some(id) => coordinator.kept(name, id),
        None => Err(rows::unknown(name, &coordinator.sources()?.into_keys().collect::<Vec<_>>())),
    }
}

/// Ends a source's unfinished run, and calls `remove` under the source's lock.
///
/// The source's file is renamed first, so that a coordinator that is rebuilt after a crash does not register it again.
pub(crate) fn with_stopped(
    room: &Room,
    id: SourceId,
    name: &str,
    remove: &dyn Fn() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let _lock = room.lock_source(id, name)?;
    let mut coordinator = room.group()?;
    coordinator.submit(coordinator.abandoning(id)?, || format!("can't cancel an unfinished run of {name}"))?;
    drop(coordinator);
    room.set_aside(id)?;
    let removed = remove();
    if removed.is_err() && query::source(room.look()?.rows(), &id).attempt(unread)?.is_some() {
        room.put_back(id)?;
    }
    removed
}
