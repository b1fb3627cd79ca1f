//! Gives a snapshot on MySQL an exact binlog position without blocking commits, by starting it between two of them.
//!
//! ```text
//!   end of the binlog ─► no session is committing ─► START TRANSACTION ─► the same end
//! ```
//!
//! A transaction is logged before it becomes visible. If no session is committing, the snapshot therefore has everything
//! before that end. If the end has not moved, it has nothing after it.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::source::SourceError;

use crate::metadata;
use crate::privileges::Privileges;
use crate::session::{Session, pause};

const ATTEMPTS: usize = 200;
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// States in which a session is not between its binlog write and the end of its commit. Any other state is a reason to try
/// again.
const NOT_COMMITTING: [&str; 20] = [
    "executing",
    "Sending data",
    "Sending to client",
    "statistics",
    "update",
    "updating",
    "User sleep",
    "User lock",
    "altering table",
    "copy to tmp table",
    "Waiting for table metadata lock",
    "Waiting for table flush",
    "Waiting on empty queue",
    "Waiting for next activation",
    "Waiting for an event from Coordinator",
    "Waiting for source to send event",
    "Waiting for master to send event",
    "Replica has read all relay log; waiting for more updates",
    "Slave has read all relay log; waiting for more updates",
    "Waiting until SOURCE_DELAY seconds after source executed event",
];

/// A snapshot that started between two commits.
pub(crate) struct Started<T> {
    pub(crate) result: T,
    pub(crate) position: BTreeMap<String, String>,
}

/// Calls `start` until it has run between two commits. `None` if the server is too busy for that, or the login can't see
/// the other sessions.
pub(crate) fn attempt<T>(
    session: &mut Session,
    mut start: impl FnMut(&mut Session) -> Result<T, SourceError>,
) -> Result<Option<Started<T>>, SourceError> {
    if !Privileges::read(session)?.has("PROCESS", "") {
        return Ok(None);
    }
    let committing = format!(
        "SELECT COUNT(*) FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND command <> 'Sleep' \
         AND command NOT LIKE 'Binlog Dump%' AND COALESCE(state, '') NOT IN ('{}')",
        NOT_COMMITTING.join("', '")
    );
    for _ in 0..ATTEMPTS {
        let position = metadata::current_position(session, true)?;
        if position.is_empty() {
            break;
        }
        if session.value(&committing)? == "0" {
            let result = start(session)?;
            if metadata::current_position(session, true)? == position {
                return Ok(Some(Started { result, position }));
            }
        }
        pause(RETRY_PAUSE);
    }
    Ok(None)
}
