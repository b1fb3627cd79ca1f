//! Requests and responses, and the errors that statuses map to.

use std::time::Duration;

use reqwest::header::HeaderMap;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;

use super::clock::ClockBounds;
use crate::Json;

/// The characters of a server's message that an error repeats.
const REASON_CHARS_MAX: usize = 400;

/// What a client is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// A backup or a comparison.
    Source,
    /// A restore.
    Target,
}

impl Side {
    /// The code of a request that the server refused.
    pub const fn code(self) -> Code {
        match self {
            Self::Source => Code::SourceFailed,
            Self::Target => Code::TargetFailed,
        }
    }
}

/// A request.
#[derive(Clone, Debug)]
pub struct Request {
    pub(super) method: &'static str,
    pub(super) segments: Vec<String>,
    pub(super) query: Vec<(&'static str, String)>,
    pub(super) body: Option<(&'static str, Vec<u8>)>,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) timeout: Duration,
    pub(super) is_idempotent: bool,
    pub(super) retries_when_slow: bool,
}

impl Request {
    /// A request for a path below the endpoint's base. Each segment is percent-encoded.
    pub fn new(method: &'static str, segments: &[&str]) -> Self {
        let segments = segments.iter().map(|segment| (*segment).to_owned()).collect();
        Self {
            method,
            segments,
            query: Vec::new(),
            body: None,
            headers: Vec::new(),
            timeout: Duration::from_mins(2),
            is_idempotent: true,
            retries_when_slow: true,
        }
    }

    /// A request for a path whose segments are separated by slashes. A trailing slash is kept.
    pub fn path(method: &'static str, path: &str) -> Self {
        Self::new(method, &path.trim_start_matches('/').split('/').collect::<Vec<_>>())
    }

    /// Sets a header, in place of the client's own of that name.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Repeats the request only if the server has not processed it: after 429, 503 or a failure to connect.
    #[must_use]
    pub fn not_idempotent(self) -> Self {
        Self { is_idempotent: false, ..self }
    }

    /// Returns a timeout, a 502 or a 504 at once, for a caller that then requests less.
    #[must_use]
    pub fn no_retry_when_slow(self) -> Self {
        Self { retries_when_slow: false, ..self }
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.query.push((name, value.into()));
        self
    }

    /// Sets a body with its media type.
    #[must_use]
    pub fn body(self, media_type: &'static str, content: Vec<u8>) -> Self {
        Self { body: Some((media_type, content)), ..self }
    }

    /// Sets a JSON body.
    #[must_use]
    pub fn json(self, value: impl Into<Json>) -> Self {
        self.body("application/json", value.into().to_string().into_bytes())
    }

    /// Lets the server take up to six hours, unless the URL sets a timeout.
    #[must_use]
    pub fn long_running(self) -> Self {
        Self { timeout: Duration::from_hours(6), ..self }
    }
}

/// A response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The server's time, to the second.
    pub date: Option<WallTime>,
    /// The body, unless it was written to a file.
    pub body: Vec<u8>,
    pub(super) headers: HeaderMap,
    pub(super) clock: Option<ClockBounds>,
    /// The method and the URL without its query.
    pub(super) subject: String,
    pub(super) side: Side,
}

impl Response {
    /// Whether the status is 2xx.
    pub const fn is_success(&self) -> bool {
        matches!(self.status, 200..=299)
    }

    /// The first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// All values of a header.
    pub fn headers(&self, name: &str) -> impl Iterator<Item = &str> {
        self.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok())
    }

    /// The response, or the error that its status stands for.
    pub fn success(self) -> Result<Self, SourceError> {
        let (code, next) = match self.status {
            200..=299 => return Ok(self),
            300..=399 => {
                (Code::SourceUnreachable, "Redirects are not followed. Give the server's own address in the URL.")
            }
            403 => (Code::SourcePrivilege, "Give the login the roles that the source's page in docs/sources lists."),
            404 => (self.side.code(), "Check the URL's port and path, and that the object exists."),
            429 => (self.side.code(), "Lower the request rate with rate=N in the URL, or raise the server's limit."),
            _ => (self.side.code(), "Correct the cause that the server gives above or in its log, then try again."),
        };
        Err(SourceError::engine(code, &self.subject, self.reason()).advise(next))
    }

    /// The JSON of a successful response.
    pub fn json(self) -> Result<Json, SourceError> {
        let this = self.success()?;
        Json::parse(&this.body).map_err(|error| {
            SourceError::engine(this.side.code(), &this.subject, format!("the response is not valid JSON: {error}"))
                .advise("Check that the URL leads to the service's API and not to a login page, then try again.")
        })
    }

    /// The status, and the server's explanation.
    pub fn reason(&self) -> String {
        let body = Json::parse(&self.body).unwrap_or_default();
        let error = body.get("error");
        let cause = error.get("root_cause").items().first().unwrap_or(error);
        let parts = [
            error,
            body.get("error_description"),
            body.get("errorMessage"),
            cause.get("type"),
            cause.get("reason"),
            error.get("message"),
            error.get("detail"),
            body.get("detail"),
            body.get("message"),
            body.get("msg"),
        ];
        let status = format!("HTTP {}", self.status);
        let is_plain = self.header("content-type").is_some_and(|it| it.starts_with("text/plain"));
        let plain = std::str::from_utf8(&self.body).ok().filter(|_| is_plain && !self.is_success());
        let first_line = plain.and_then(|text| text.lines().next());
        let parts: Vec<&str> =
            std::iter::once(status.as_str()).chain(parts.map(Json::text)).chain(first_line).collect();
        let text = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
        text.chars().take(REASON_CHARS_MAX).collect()
    }
}
