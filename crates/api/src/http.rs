//! A blocking HTTP client with a login, a rate limit and retries. Several threads may share it.
//!
//! A request may be processed twice, unless it is marked with [`Request::not_idempotent`].

mod clock;
mod message;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clock::ClockBounds;
pub use message::{Request, Response, Side};
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::{MonotonicTime, WallTime};
use transport::{Cause, Fault, Transport};
use zeroize::Zeroizing;

use crate::{Credentials, HttpEndpoint, Json, OAuthClient, retry};

/// The longest `Retry-After` that is waited for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// Receives the body of a response.
pub trait Download: Write {
    /// Discards what was written. It is called before each attempt.
    fn restart(&mut self) -> std::io::Result<()>;
}

impl Download for &File {
    fn restart(&mut self) -> std::io::Result<()> {
        self.set_len(0)?;
        self.rewind()
    }
}

impl Download for Vec<u8> {
    fn restart(&mut self) -> std::io::Result<()> {
        self.clear();
        Ok(())
    }
}

/// A client of one service.
pub struct HttpClient {
    endpoint: HttpEndpoint,
    side: Side,
    transport: Transport,
    credentials: Mutex<Arc<Credentials>>,
    clock: Mutex<Option<ClockBounds>>,
    /// When the next request may start.
    next_slot: Mutex<MonotonicTime>,
    has_answered: AtomicBool,
}

impl HttpClient {
    /// Prepares the connection and logs in.
    pub fn new(endpoint: &HttpEndpoint, side: Side) -> Result<Self, SourceError> {
        let client = Self {
            endpoint: endpoint.clone(),
            side,
            transport: Transport::new(endpoint)?,
            credentials: Mutex::default(),
            clock: Mutex::new(None),
            next_slot: Mutex::new(endpoint.clock.monotonic()),
            has_answered: AtomicBool::new(false),
        };
        client.log_in(&client.credentials())?;
        Ok(client)
    }

    /// The service and its login.
    pub const fn endpoint(&self) -> &HttpEndpoint {
        &self.endpoint
    }

    /// The server's clock, measured from the `Date` headers of its responses so far.
    pub fn clock(&self) -> Option<ServerClock> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner).map(ClockBounds::estimate)
    }

    /// The `Date` header of the latest successful response.
    pub fn server_time(&self) -> Option<WallTime> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner).map(|bounds| bounds.date)
    }

    /// Adds the server's clock to a snapshot's position, if it was measured.
    pub fn record_clock(&self, position: &mut BTreeMap<String, String>) {
        if let Some(clock) = self.clock() {
            clock.record(position);
        }
    }

    /// The service's address.
    pub fn place(&self) -> String {
        self.endpoint.place()
    }

    /// An error of the service that has no more specific code.
    pub fn error(&self, message: impl Into<String>) -> SourceError {
        SourceError::engine(self.side.code(), self.place(), message)
    }

    /// Sends a request and returns the final response, whatever its status. Only a refused login is an error.
    pub fn send(&self, request: &Request) -> Result<Response, SourceError> {
        self.authorized(request, None)
    }

    /// Sends a request that must succeed and return JSON.
    pub fn json(&self, request: &Request) -> Result<Json, SourceError> {
        self.send(request)?.json()
    }

    /// The same, but `None` if the object does not exist.
    pub fn optional_json(&self, request: &Request) -> Result<Option<Json>, SourceError> {
        let response = self.send(request)?;
        if response.status == 404 { Ok(None) } else { response.json().map(Some) }
    }

    /// Like [`Self::send`], but the body of a successful response replaces the content of a file.
    pub fn download(&self, request: &Request, mut file: &File) -> Result<Response, SourceError> {
        self.download_to(request, &mut file)
    }

    /// Like [`Self::send`], but the body of a successful response is streamed to `sink`.
    pub fn download_to(&self, request: &Request, sink: &mut dyn Download) -> Result<Response, SourceError> {
        self.authorized(request, Some(sink))
    }

    /// Sends a request without credentials, and returns the final response, whatever its status.
    pub fn send_anonymous(&self, request: &Request) -> Result<Response, SourceError> {
        self.with_retries(request, &Credentials::default(), None)
    }

    /// Requests an OAuth access token.
    pub fn oauth_token(&self, client: &OAuthClient) -> Result<Zeroizing<String>, SourceError> {
        let form = self.endpoint.login.token_request(client)?.into_bytes();
        let request = Request::path("POST", client.path).body("application/x-www-form-urlencoded", form);
        let response = self.send_anonymous(&request)?;
        if matches!(response.status, 400 | 401) {
            return Err(self.login_refused(&response));
        }
        Ok(response.json()?.get("access_token").text().to_owned().into())
    }

    /// The error for a response that refuses the login.
    pub fn login_refused(&self, response: &Response) -> SourceError {
        let next = match &self.endpoint.login.advice {
            _ if self.endpoint.login.is_anonymous() => {
                "Add a user to the URL, as USER@HOST, and give the password with --password-file."
            }
            Some(advice) => advice.as_str(),
            None => "Check the user in the URL, the password in --password-file, and any token or client secret.",
        };
        let message = format!("the login was refused: {}", response.reason());
        SourceError::engine(Code::SourceLogin, self.place(), message).advise(next)
    }

    fn authorized(
        &self,
        request: &Request,
        mut sink: Option<&mut (dyn Download + '_)>,
    ) -> Result<Response, SourceError> {
        let credentials = self.credentials();
        let mut response = self.with_retries(request, &credentials, sink.as_deref_mut())?;
        if self.endpoint.login.authenticator.as_ref().is_some_and(|it| it.is_expired(&response)) {
            self.log_in(&credentials)?;
            response = self.with_retries(request, &self.credentials(), sink)?;
        }
        if response.status == 401 { Err(self.login_refused(&response)) } else { Ok(response) }
    }

    fn credentials(&self) -> Arc<Credentials> {
        Arc::clone(&self.credentials.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces expired credentials, unless another thread has done so: a new token may revoke the previous one.
    fn log_in(&self, expired: &Arc<Credentials>) -> Result<(), SourceError> {
        let mut current = self.credentials.lock().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&current, expired) {
            *current = Arc::new(self.endpoint.login.credentials(self)?);
        }
        drop(current);
        Ok(())
    }

    fn with_retries(
        &self,
        request: &Request,
        credentials: &Credentials,
        mut sink: Option<&mut (dyn Download + '_)>,
    ) -> Result<Response, SourceError> {
        let mut attempt = 0;
        loop {
            self.wait_for_slot();
            let result = self.once(request, credentials, sink.as_deref_mut());
            // A server that has never answered has a wrong address more often than a short outage.
            let is_known = self.has_answered.fetch_or(result.is_ok(), Ordering::Relaxed);
            let cause = match &result {
                Ok(response) if matches!(response.status, 502 | 504) => Cause::Slow,
                Ok(response) if retry::is_transient(response.status) => Cause::NotProcessed,
                Err(fault) if is_known => fault.cause,
                _ => Cause::Permanent,
            };
            let may_repeat = match cause {
                Cause::Permanent => false,
                Cause::NotProcessed => true,
                Cause::Slow => request.is_idempotent && request.retries_when_slow,
                Cause::Lost => request.is_idempotent,
            };
            let wait = retry::delay(attempt, result.as_ref().ok().and_then(|it| retry::retry_after(&it.headers)));
            if !may_repeat || attempt >= self.endpoint.retries || wait > RETRY_AFTER_MAX {
                return result.map_err(|fault| fault.error);
            }
            self.hold_back(wait);
            attempt += 1;
        }
    }

    fn once(
        &self,
        request: &Request,
        credentials: &Credentials,
        mut sink: Option<&mut (dyn Download + '_)>,
    ) -> Result<Response, Fault> {
        if let Some(sink) = &mut sink {
            sink.restart().map_err(|error| Fault::of_file(&error))?;
        }
        let response = self.transport.exchange(request, credentials, self.side, sink)?;
        if let Some(latest) = response.clock {
            let mut bounds = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
            *bounds = Some(bounds.map_or(latest, |earlier| earlier.narrowed_by(latest)));
        }
        Ok(response)
    }

    fn wait_for_slot(&self) {
        let mut next = self.next_slot.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.endpoint.clock.monotonic();
        let slot = now.max(*next);
        *next = slot.plus(self.endpoint.interval);
        drop(next);
        pause(slot.since(now));
    }

    /// Delays the next request of every thread.
    fn hold_back(&self, time: Duration) {
        let mut next = self.next_slot.lock().unwrap_or_else(PoisonError::into_inner);
        *next = self.endpoint.clock.monotonic().plus(time).max(*next);
    }
}

/// Blocks the thread between two attempts.
pub fn pause(time: Duration) {
    if !time.is_zero() {
        let (_sender, never) = std::sync::mpsc::sync_channel::<()>(0);
        let _ = never.recv_timeout(time);
    }
}
