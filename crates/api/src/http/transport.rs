//! One HTTP exchange, with TLS, a proxy and timeouts.

use std::time::Duration;

use reqwest::Method;
use reqwest::header::AGE;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::{Interval, WallTime};
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::clock::ClockBounds;
use super::{Download, Request, Response, Side};
use crate::connection::root_cause;
use crate::{Credentials, HttpEndpoint, retry};

/// The largest response that is held in memory.
const BODY_BYTES_MAX: usize = 128 << 20;

/// An exchange that did not end with a response.
pub(super) struct Fault {
    pub(super) error: SourceError,
    pub(super) cause: Cause,
}

/// Why an attempt failed, which decides whether it is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Another attempt would fail too.
    Permanent,
    /// The server has not processed the request.
    NotProcessed,
    /// The server took too long, and may have processed the request.
    Slow,
    /// The connection was lost, and the server may have processed the request.
    Lost,
}

impl Fault {
    pub(super) fn of_file(error: &std::io::Error) -> Self {
        let code = if error.kind() == std::io::ErrorKind::StorageFull { Code::NoSpace } else { Code::VolumeFailed };
        Self { error: SourceError::engine(code, "a temporary file", error.to_string()), cause: Cause::Permanent }
    }
}

pub(super) struct Transport {
    endpoint: HttpEndpoint,
    client: reqwest::Client,
    runtime: Runtime,
}

impl Transport {
    pub(super) fn new(endpoint: &HttpEndpoint) -> Result<Self, SourceError> {
        let failed = |code, message: String| SourceError::engine(code, endpoint.place(), message);
        let client = endpoint.connection.client(&endpoint.base);
        let client = client.map_err(|error| failed(Code::SourceTls, error.to_string()).advise(error.advice()))?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime =
            runtime.map_err(|it| failed(Code::Internal, format!("failed to start the async runtime: {it}")))?;
        Ok(Self { endpoint: endpoint.clone(), client, runtime })
    }

    /// Sends a request. The body of a successful response goes to `sink` if there is one.
    pub(super) fn exchange(
        &self,
        request: &Request,
        credentials: &Credentials,
        side: Side,
        sink: Option<&mut (dyn Download + '_)>,
    ) -> Result<Response, Fault> {
        let mut url = self.endpoint.base.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(&request.segments);
        }
        let subject = format!("{} {url}", request.method);
        if !request.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&request.query);
        }
        let method = Method::from_bytes(request.method.as_bytes()).unwrap_or_default();
        let mut builder = self.client.request(method, url);
        for (name, value) in headers(request, credentials) {
            builder = builder.header(name, value);
        }
        if let Some((_, content)) = &request.body {
            builder = builder.body(content.clone());
        }
        let limit = self.endpoint.timeout.unwrap_or(request.timeout);
        let (silent, broken) = (|_| timed_out(&subject, limit), |error| connection_fault(&subject, &error));
        self.runtime.block_on(async {
            let sent = SystemClock.reading().wall;
            let mut incoming = timeout(limit, builder.send()).await.map_err(silent)?.map_err(broken)?;
            let exchange = Interval { lo: sent, hi: SystemClock.reading().wall };
            let (status, headers) = (incoming.status(), incoming.headers().clone());
            let date = retry::date(&headers).map(|date| WallTime(date.as_microsecond()));
            // An error may come from a proxy, and a cached response has the date of the original.
            let is_current = status.is_success() && !headers.contains_key(AGE);
            let clock = date.filter(|_| is_current).map(|date| ClockBounds::new(date, exchange));
            let (mut sink, mut body) = (sink.filter(|_| status.is_success()), Vec::new());
            while let Some(chunk) = timeout(limit, incoming.chunk()).await.map_err(silent)?.map_err(broken)? {
                match &mut sink {
                    Some(sink) => sink.write_all(&chunk).map_err(|error| Fault::of_file(&error))?,
                    None if body.len() + chunk.len() > BODY_BYTES_MAX => return Err(too_large(&subject)),
                    None => body.extend_from_slice(&chunk),
                }
            }
            Ok(Response { status: status.as_u16(), date, body, headers, clock, subject: subject.clone(), side })
        })
    }
}

fn headers<'a>(request: &'a Request, credentials: &'a Credentials) -> Vec<(&'static str, &'a str)> {
    // Atlas can be configured to refuse requests that lack the second header.
    let mut headers = vec![("Accept", "application/json, */*;q=0.5"), ("X-XSRF-HEADER", "strongroom")];
    headers.extend(request.body.as_ref().map(|(media_type, _)| ("Content-Type", *media_type)));
    headers.retain(|(name, _)| !request.headers.iter().any(|(own, _)| own.eq_ignore_ascii_case(name)));
    headers.extend(request.headers.iter().map(|(name, value)| (*name, value.as_str())));
    headers.extend(credentials.0.iter().map(|(name, value)| (*name, value.as_str())));
    headers
}

fn timed_out(subject: &str, limit: Duration) -> Fault {
    let message = format!("the server sent nothing for {} s", limit.as_secs());
    let error = SourceError::engine(Code::SourceLost, subject, message);
    Fault { error: error.advise("Check the server's load, or raise timeout in the URL."), cause: Cause::Slow }
}

fn too_large(subject: &str) -> Fault {
    let message = format!("the response is larger than {} MiB", BODY_BYTES_MAX >> 20);
    let error = SourceError::engine(Code::SourceUnsupported, subject, message);
    Fault { error: error.advise("Lower page_size in the URL, or exclude the class."), cause: Cause::Permanent }
}

fn connection_fault(subject: &str, error: &reqwest::Error) -> Fault {
    let cause = root_cause(error);
    let is_tls = ["certificate", "corrupt message", "alert", "handshake"].iter().any(|word| cause.contains(word));
    let (code, what, next) = match (error.is_connect(), is_tls) {
        (true, true) => (
            Code::SourceTls,
            "failed to establish the TLS connection",
            "Set ca_file in the URL to the server's CA, and use a host name that its certificate lists. For a server \
             without TLS, end the scheme in +http.",
        ),
        (true, false) => {
            (Code::SourceUnreachable, "the server can't be reached", "Check the URL's host and port, and any proxy.")
        }
        (false, _) => (
            Code::SourceLost,
            "the connection to the server was lost",
            "Check whether the server expects TLS, and look at its log. Then run the command again.",
        ),
    };
    let error = SourceError::engine(code, subject, format!("{what}: {cause}")).advise(next);
    let cause = match code {
        Code::SourceTls => Cause::Permanent,
        Code::SourceUnreachable => Cause::NotProcessed,
        _ => Cause::Lost,
    };
    Fault { error, cause }
}
