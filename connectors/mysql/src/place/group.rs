//! Asks a member of MySQL Group Replication to catch up with its group.
//!
//! `SHOW REPLICA STATUS` omits the group's channels, and a backup login may not read the Performance Schema.

use strongroom_connector::source::SourceError;

use crate::failure::Failure;
use crate::session::Session;

const GROUP_NAME: &str = "group_replication_group_name";

/// The server limits the wait by `wait_timeout`. A timeout in the client would leave the session waiting on the server.
const LIMIT_WAIT: &str = "SET @wait_timeout = @@session.wait_timeout, \
    SESSION wait_timeout = 5, SESSION group_replication_consistency = 'BEFORE'";
const RESET: &str = "SET SESSION wait_timeout = @wait_timeout, SESSION group_replication_consistency = 'EVENTUAL'";

/// The result of an attempt to catch up.
pub(super) enum Membership {
    /// It has applied everything that the group had committed.
    Current,
    /// It is in the group, and did not apply its commits in time.
    Behind,
    /// It is offline, recovering, or in a minority.
    Outside,
}

/// Whether the server is set up as a member, whatever its present state.
pub(super) fn is_configured(session: &mut Session) -> Result<bool, Failure> {
    Ok(!session.server.is_mariadb && session.variables(&[GROUP_NAME])?.values().any(|name| !name.is_empty()))
}

pub(super) fn synchronise(session: &mut Session) -> Result<Membership, SourceError> {
    // A server that has left its group ignores the consistency level. This function fails there, and needs no privilege.
    if session.attempt("SELECT group_replication_get_write_concurrency()")?.is_some() {
        return Ok(Membership::Outside);
    }
    let refusal = session.attempt(format!("{LIMIT_WAIT}; START TRANSACTION READ ONLY; COMMIT"))?;
    session.execute(RESET)?;
    Ok(if refusal.is_some() { Membership::Behind } else { Membership::Current })
}
