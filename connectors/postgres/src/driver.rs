//! Drives one asynchronous connection on the thread that uses it.
//!
//! The client library is asynchronous, but agents read with plain threads. Each driver has its own runtime and polls
//! the request and the connection alternately on the calling thread, so no row crosses threads or waits in a queue.
//!
//! ```text
//!   worker thread ─────► request.poll ──pending──► connection.poll ──► socket
//!                             ▲                         │ batch of messages
//!                             └─────────────────────────┘
//! ```

use std::collections::BTreeSet;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use strongroom_connector::source::SourceError;
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client, Error};

use super::connect::{Link, NotReached, Reached, reach, unreachable};
use super::endpoint::{Endpoint, WantedServer};
use super::route::{Address, Route};
use super::socket::Tail;

/// How long a connection that ends waits for its goodbye to be taken.
const GOODBYE_WAIT: Duration = Duration::from_secs(2);

/// A login that lacks the right to grant or revoke gets a warning instead of an error.
const IGNORED_GRANT: [SqlState; 2] = [SqlState::WARNING_PRIVILEGE_NOT_GRANTED, SqlState::WARNING_PRIVILEGE_NOT_REVOKED];

/// A connection and the runtime that polls it.
pub(crate) struct Driver {
    runtime: Runtime,
    link: Option<Link>,
    /// The server's warnings that a `GRANT` or `REVOKE` had no effect.
    pub(super) ignored_grants: BTreeSet<String>,
    /// How long a request may take before the connection is closed.
    pub(super) timeout: Option<Duration>,
}

/// What is known of a connection once it stands.
pub(crate) struct Connected {
    /// The driver.
    pub(crate) driver: Driver,
    /// The client library's end.
    pub(crate) client: Client,
    /// How it got to the server.
    pub(crate) route: Route,
    /// The last bytes that came.
    pub(crate) tail: Tail,
    /// The server's major version.
    pub(crate) version: i32,
    /// Whether the database holds bytes in no known encoding.
    pub(crate) is_ascii: bool,
    /// The process id that the server, or a pooler in its place, announced at login.
    pub(crate) announced_pid: Option<i32>,
}

/// A statement that failed, with the SQLSTATE where the server gave one.
pub(crate) struct Refusal {
    /// The SQLSTATE.
    pub(crate) state: Option<SqlState>,
    /// The failure as the caller's error.
    pub(crate) error: SourceError,
}

impl From<SourceError> for Refusal {
    fn from(error: SourceError) -> Self {
        Self { state: None, error }
    }
}

impl Driver {
    /// Connects to the first address at which the wanted kind of server answers.
    pub(crate) fn connect(endpoint: &Endpoint) -> Result<Connected, Refusal> {
        let subject = endpoint.to_string();
        let mut last = unreachable(&subject, "no address is given", None).into();
        let mut second_best = None;
        for address in endpoint.addresses() {
            let mut connected = match Self::connect_to(endpoint, address) {
                Ok(connected) => connected,
                Err(NotReached { refusal, is_final: true }) => return Err(refusal),
                Err(NotReached { refusal, .. }) => {
                    last = refusal;
                    continue;
                }
            };
            let (WantedServer::Only(condition) | WantedServer::Preferred(condition)) = endpoint.wanted() else {
                return Ok(connected);
            };
            let answer =
                connected.driver.drive(connected.client.query_typed(&format!("SELECT WHERE {condition}"), &[]));
            if answer.is_ok_and(|rows| !rows.is_empty()) {
                return Ok(connected);
            }
            if matches!(endpoint.wanted(), WantedServer::Preferred(_)) {
                second_best.get_or_insert(connected);
            }
            let error = unreachable(&subject, "no server matches target_session_attrs", None);
            last = error.advise("Add a matching server to the hosts, or remove target_session_attrs.").into();
        }
        second_best.ok_or(last)
    }

    fn connect_to(endpoint: &Endpoint, address: &Address) -> Result<Connected, NotReached> {
        let runtime = Builder::new_current_thread().enable_io().enable_time().build().map_err(|error| {
            let error = unreachable(&endpoint.to_string(), "failed to start the async runtime", Some(error));
            NotReached { refusal: error.into(), is_final: true }
        })?;
        let Reached { client, link, tail, route } = reach(&runtime, endpoint, address)?;
        let version = link.parameter("server_version").map_or(0, major_version);
        let is_ascii = link.parameter("server_encoding") == Some("SQL_ASCII");
        let (driver, announced_pid) =
            (Self { runtime, link: Some(link), ignored_grants: BTreeSet::new(), timeout: None }, tail.announced_pid());
        Ok(Connected { driver, client, route, tail, version, is_ascii, announced_pid })
    }

    /// Whether the connection stands.
    pub(crate) const fn is_open(&self) -> bool {
        self.link.is_some()
    }

    /// Drops the connection without a goodbye: what still comes is not waited for.
    pub(crate) fn cut(&mut self) {
        self.link = None;
    }

    /// Says goodbye. The client must have been dropped before.
    pub(crate) fn close(&mut self) {
        if let Some(link) = self.link.take() {
            let _ = self.runtime.block_on(async { tokio::time::timeout(GOODBYE_WAIT, link).await });
        }
    }

    /// Runs a request to its end on this thread.
    pub(crate) fn drive<T>(&mut self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let Self { runtime, link, ignored_grants, timeout } = self;
        let mut expiry = pin!(async {
            match *timeout {
                Some(limit) => _ = tokio::time::timeout(limit, pending::<()>()).await,
                None => pending().await,
            }
        });
        let mut request = pin!(request);
        let mut broken = None;
        let done = runtime.block_on(poll_fn(|cx| {
            if let Poll::Ready(done) = request.as_mut().poll(cx) {
                return Poll::Ready(done);
            }
            while let Some(open) = link.as_mut() {
                match open.poll_message(cx) {
                    Poll::Ready(Some(Ok(AsyncMessage::Notice(notice)))) if IGNORED_GRANT.contains(notice.code()) => {
                        ignored_grants.insert(notice.message().to_owned());
                    }
                    Poll::Ready(Some(Ok(_))) => {}
                    Poll::Ready(Some(Err(error))) => {
                        broken = Some(error);
                        *link = None;
                    }
                    Poll::Ready(None) => *link = None,
                    Poll::Pending if expiry.as_mut().poll(cx).is_ready() => *link = None,
                    Poll::Pending => break,
                }
            }
            request.as_mut().poll(cx)
        }));
        match (done, broken) {
            (Err(error), Some(cause)) if error.is_closed() => Err(cause),
            (done, _) => done,
        }
    }
}

/// The major version in `15.18 (Debian …)` or `17beta1`.
fn major_version(text: &str) -> i32 {
    let digits: String = text.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_major_version_stands_first() {
        for (text, major) in [("15.18 (Debian 15.18-0)", 15), ("17beta1", 17), ("", 0)] {
            assert_eq!(super::major_version(text), major);
        }
    }
}
