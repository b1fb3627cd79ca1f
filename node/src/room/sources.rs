//! Finds and stops the sources of a room that is not `up`.

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::state::query;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::coordinator::rows;

use super::Room;
use super::coordinator::state_unreadable;

/// The connection details of a source.
pub(crate) fn named(room: &Room, name: &str) -> Result<RegisteredSource, Failure> {
    let coordinator = room.read_coordinator()?;
    match coordinator.source_id(name)? {
        Some(id) => coordinator.stored_source(name, id),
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
    let mut coordinator = room.open_coordinator()?;
    coordinator.submit(coordinator.abandon_commands(id)?, || format!("can't cancel an unfinished run of {name}"))?;
    drop(coordinator);
    room.mark_removing(id)?;
    let removed = remove();
    if removed.is_err() && query::source(room.read_coordinator()?.rows(), &id).attempt(state_unreadable)?.is_some() {
        room.unmark_removing(id)?;
    }
    removed
}
