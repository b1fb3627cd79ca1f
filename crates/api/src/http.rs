//! A blocking HTTP client with a login, a rate limit and retries. Several threads may share it.
//!
//! Every request may be sent twice, so callers must only make idempotent ones.

mod message;
mod transport;

use std::fs::File;
use std::io::{Seek as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

pub use message::{Request, Response, Side};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::MonotonicTime;
use transport::{Fault, Transport};
use zeroize::Zeroizing;

use crate::{HttpEndpoint, Json, retry};

/// The longest `Retry-After` that is waited for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// A client of one service.
pub struct HttpClient {
    endpoint: HttpEndpoint,
    side: Side,
    transport: Transport,
    authorization: Mutex<Option<Zeroizing<String>>>,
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
            authorization: Mutex::new(None),
            next_slot: Mutex::new(endpoint.clock.monotonic()),
            has_answered: AtomicBool::new(false),
        };
        client.log_in()?;
        Ok(client)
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
    pub fn download(&self, request: &Request, file: &File) -> Result<Response, SourceError> {
        self.authorized(request, Some(file))
    }

    fn authorized(&self, request: &Request, file: Option<&File>) -> Result<Response, SourceError> {
        let attempt = || {
            let header = self.authorization.lock().unwrap_or_else(PoisonError::into_inner).clone();
            self.with_retries(request, header.as_deref().map(String::as_str), file)
        };
        let mut response = attempt()?;
        if response.status == 401 && self.endpoint.login.oauth.is_some() {
            self.log_in()?;
            response = attempt()?;
        }
        if response.status == 401 { Err(self.login_refused(&response)) } else { Ok(response) }
    }

    fn log_in(&self) -> Result<(), SourceError> {
        let login = &self.endpoint.login;
        let header = match &login.oauth {
            None => login.header()?,
            Some(client) => {
                let form = login.token_request(client)?.into_bytes();
                let request = Request::new("POST", &[client.path]).body("application/x-www-form-urlencoded", form);
                let response = self.with_retries(&request, None, None)?;
                if matches!(response.status, 400 | 401) {
                    return Err(self.login_refused(&response));
                }
                Some(format!("Bearer {}", response.json()?.get("access_token").text()).into())
            }
        };
        *self.authorization.lock().unwrap_or_else(PoisonError::into_inner) = header;
        Ok(())
    }

    fn login_refused(&self, response: &Response) -> SourceError {
        let next = if self.endpoint.login.is_anonymous() {
            "Add a user to the URL, as USER@HOST, and give the password with --password-file."
        } else {
            "Check the user in the URL, the password in --password-file, and any token or client secret."
        };
        let message = format!("the login was refused: {}", response.reason());
        SourceError::engine(Code::SourceLogin, self.place(), message).advise(next)
    }

    fn with_retries(
        &self,
        request: &Request,
        header: Option<&str>,
        file: Option<&File>,
    ) -> Result<Response, SourceError> {
        let mut attempt = 0;
        loop {
            self.wait_for_slot();
            let result = self.once(request, header, file);
            // A server that has never answered has a wrong address more often than a short outage.
            let is_known = self.has_answered.fetch_or(result.is_ok(), Ordering::Relaxed);
            let wait = match &result {
                Ok(response) if retry::is_transient(response.status) => {
                    Some(retry::delay(attempt, response.retry_after))
                }
                Err(fault) if fault.is_transient && is_known => Some(retry::delay(attempt, None)),
                _ => None,
            };
            match wait.filter(|wait| attempt < self.endpoint.retries && *wait <= RETRY_AFTER_MAX) {
                Some(wait) => self.hold_back(wait),
                None => return result.map_err(|fault| fault.error),
            }
            attempt += 1;
        }
    }

    fn once(&self, request: &Request, header: Option<&str>, file: Option<&File>) -> Result<Response, Fault> {
        let Some(mut file) = file else { return self.transport.exchange(request, header, self.side, None) };
        file.set_len(0).and_then(|()| file.rewind()).map_err(|error| Fault::of_file(&error))?;
        self.transport.exchange(request, header, self.side, Some(&mut file as &mut dyn Write))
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
