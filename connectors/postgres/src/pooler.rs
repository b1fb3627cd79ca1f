//! Detects a connection pooler in transaction mode, before any setting is changed.
//!
//! Such a pooler runs each transaction on whichever server connection is free. Session settings would then be missing
//! where values are read, and stay behind for other clients. `pg_dump` has the same problem, so the pooler is refused.
//! A pooler in session mode is harmless. Any pooler shows itself by announcing a process id that is not the server's.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use super::driver::Refusal;
use super::endpoint::Endpoint;
use super::failure::Side;
use super::session::Session;

/// Other clients of a busy pool can hide the sharing in a single round.
const ROUNDS: usize = 5;

/// Refuses a session whose server connection is shared with other clients.
pub(super) fn refuse_transaction_pooling(session: &mut Session, endpoint: &Endpoint) -> Result<(), Refusal> {
    if !session.backend_changed()? || endpoint.is_session_pooled().get().is_some() {
        return Ok(());
    }
    if !is_shared(session, &mut Session::connect(&endpoint.along(session.route()), Side::Source)?)? {
        endpoint.is_session_pooled().get_or_init(|| ());
        return Ok(());
    }
    let message = "the server is a connection pooler (such as PgBouncer) in transaction mode: session settings would \
                   not persist, so values could be rounded, and the settings would leak to the pool's other clients";
    Err(SourceError::engine(Code::PoolerUnsupported, endpoint.to_string(), message).into())
}

/// Whether the session loses its server process while another client holds a transaction open.
fn is_shared(session: &mut Session, other: &mut Session) -> Result<bool, SourceError> {
    for _ in 0..ROUNDS {
        // A pooler in statement mode refuses transactions.
        if other.try_batch("BEGIN").is_err() {
            return Ok(true);
        }
        other.backend_changed()?;
        let is_shared = other.pid() == session.pid() || session.backend_changed()?;
        other.batch("ROLLBACK")?;
        if is_shared {
            return Ok(true);
        }
    }
    Ok(false)
}
