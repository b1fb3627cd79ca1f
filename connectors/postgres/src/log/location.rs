//! Checks, on a new connection, that a source's URL still leads to the server that is being followed.
//!
//! Open connections stay with the former primary when a name, a virtual address or a proxy moves to another server.

use std::time::Duration;

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::MonotonicTime;
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::error::SqlState;

use super::RESPONSE_TIMEOUT;
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::place::Place;
use crate::session::Session;

/// The longest time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Where a reader is connected.
pub(super) struct Location {
    pub(super) endpoint: Endpoint,
    pub(super) place: Place,
    was_read_only: bool,
    checked: MonotonicTime,
}

impl Location {
    pub(super) fn new(session: &mut Session, endpoint: Endpoint, place: Place) -> Result<Self, SourceError> {
        Ok(Self { endpoint, place, was_read_only: is_read_only(session)?, checked: SystemClock.monotonic() })
    }

    /// Fails if the URL leads elsewhere. A server that was made read-only is probably being switched over, so it is
    /// checked at every call.
    pub(super) fn check(&mut self, followed: &mut Session) -> Result<(), SourceError> {
        let now = SystemClock.monotonic();
        let is_fenced = !self.was_read_only && is_read_only(followed)?;
        if !is_fenced && now.since(self.checked) < CHECK_INTERVAL {
            return Ok(());
        }
        let mut session = match Session::try_open(&self.endpoint, Side::Source) {
            // A snapshot may be using all of the login's connections.
            Err(refusal) if refusal.state == Some(SqlState::TOO_MANY_CONNECTIONS) && !is_fenced => return Ok(()),
            opened => opened.map_err(|refusal| refusal.error)?,
        };
        session.set_response_timeout(RESPONSE_TIMEOUT);
        if Place::read(&mut session)? != self.place {
            let message = "the URL now leads to another server";
            let error = SourceError::engine(Code::SourceLost, self.endpoint.to_string(), message);
            return Err(error.advise("The agent connects to that server by itself."));
        }
        self.checked = now;
        Ok(())
    }
}

fn is_read_only(session: &mut Session) -> Result<bool, SourceError> {
    Ok(session.texts("SELECT current_setting('default_transaction_read_only')")? == ["on"])
}
