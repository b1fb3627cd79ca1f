//! One HTTP exchange, with TLS, a proxy and timeouts.

use std::io::Write;
use std::time::Duration;

use reqwest::Method;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::{Request, Response, Side};
use crate::connection::root_cause;
use crate::{HttpEndpoint, retry};

/// The largest response that is held in memory.
const BODY_BYTES_MAX: usize = 128 << 20;

/// An exchange that did not end with a response.
pub(super) struct Fault {
    pub(super) error: SourceError,
    /// Whether another attempt may succeed.
    pub(super) is_transient: bool,
}

impl Fault {
    pub(super) fn of_file(error: &std::io::Error) -> Self {
        let code = if error.kind() == std::io::ErrorKind::StorageFull { Code::NoSpace } else { Code::VolumeFailed };
        Self { error: SourceError::engine(code, "a temporary file", error.to_string()), is_transient: false }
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
        authorization: Option<&str>,
        side: Side,
        sink: Option<&mut dyn Write>,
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
        // Atlas can be configured to refuse requests that lack the last header.
        let mut builder = self.client.request(method, url).header(ACCEPT, "application/json, */*;q=0.5");
        builder = builder.header("X-XSRF-HEADER", "strongroom");
        if let Some(value) = authorization {
            builder = builder.header(AUTHORIZATION, value);
        }
        if let Some((media_type, content)) = &request.body {
            builder = builder.header(CONTENT_TYPE, *media_type).body(content.clone());
        }
        let limit = self.endpoint.timeout.unwrap_or(request.timeout);
        let (silent, broken) = (|_| timed_out(&subject, limit), |error| connection_fault(&subject, &error));
        self.runtime.block_on(async {
            let mut incoming = timeout(limit, builder.send()).await.map_err(silent)?.map_err(broken)?;
            let (status, retry_after) = (incoming.status(), retry::retry_after(incoming.headers()));
            let date = retry::date(incoming.headers()).map(|date| WallTime(date.as_microsecond()));
            let (mut sink, mut body) = (sink.filter(|_| status.is_success()), Vec::new());
            while let Some(chunk) = timeout(limit, incoming.chunk()).await.map_err(silent)?.map_err(broken)? {
                match &mut sink {
                    Some(sink) => sink.write_all(&chunk).map_err(|error| Fault::of_file(&error))?,
                    None if body.len() + chunk.len() > BODY_BYTES_MAX => return Err(too_large(&subject)),
                    None => body.extend_from_slice(&chunk),
                }
            }
            Ok(Response { status: status.as_u16(), date, body, retry_after, subject: subject.clone(), side })
        })
    }
}

fn timed_out(subject: &str, limit: Duration) -> Fault {
    let message = format!("the server sent nothing for {} s", limit.as_secs());
    let error = SourceError::engine(Code::SourceLost, subject, message);
    Fault { error: error.advise("Check the server's load, or raise timeout in the URL."), is_transient: true }
}

fn too_large(subject: &str) -> Fault {
    let message = format!("the response is larger than {} MiB", BODY_BYTES_MAX >> 20);
    let error = SourceError::engine(Code::SourceUnsupported, subject, message);
    Fault { error: error.advise("Lower page_size in the URL, or exclude the class."), is_transient: false }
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
    Fault { error, is_transient: code != Code::SourceTls }
}
