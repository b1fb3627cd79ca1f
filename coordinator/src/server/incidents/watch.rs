//! Middleware that detects calls that no honest host makes.
//!
//! Defines which refusals are incidents. It wraps all services, so a new service is covered automatically. Privileged
//! commands that the state machine refuses are already in the audit log.

use std::task::{Context, Poll};

use strongroom_core::incident::IncidentKind;
use strongroom_host::incidents::suspect_of;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use tonic::codegen::{BoxFuture, http};
use tonic::{Code, Response, Status};
use tower::Service;

use super::IncidentService;
use crate::state::base::text::Reason;

/// The refusal codes that an honest host can't cause by accident, and that therefore count as incidents.
const SUSPICIOUS_CODES: [&str; 9] = [
    "not-yours",
    "bad-head",
    "bad-signature",
    "other-key",
    "other-region",
    "unknown-agent",
    "unknown-depot",
    "malformed",
    "too-long",
];

/// The kind and reason of an incident that a service detected. A response extension carries it to [`Watched`].
#[derive(Clone, Copy)]
pub(crate) struct DetectedIncident(pub IncidentKind, pub &'static str);

/// Builds the response to a host, and marks a suspicious refusal as an incident.
pub(crate) fn answer<T, R>(result: Result<T, Failure>, reply: impl FnOnce(Result<T, Failure>) -> R) -> Response<R> {
    let word =
        result.as_ref().err().and_then(|failure| SUSPICIOUS_CODES.into_iter().find(|word| *word == failure.code));
    let mut response = Response::new(reply(result));
    if let Some(word) = word {
        response.extensions_mut().insert(DetectedIncident(IncidentKind::RefusedCall, word));
    }
    response
}

/// Wraps services so that their incidents are recorded before the response is sent.
#[derive(Clone)]
pub(crate) struct Watched<S>(pub S, pub IncidentService);

impl<S, In, Out> Service<http::Request<In>> for Watched<S>
where
    S: Service<http::Request<In>, Response = http::Response<Out>, Future: Send + 'static>,
    Out: Send,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<S::Response, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<In>) -> Self::Future {
        let suspect = request.extensions().get::<PeerIdentity>().and_then(|peer| suspect_of(&peer.id));
        let (uri, incidents, answering) = (request.uri().clone(), self.1.clone(), self.0.call(request));
        Box::pin(async move {
            let response = answering.await?;
            if let Some((suspect, (kind, reason))) = suspect.zip(noticed(uri.path(), &response)) {
                // Use a separate task, because this future is dropped if the caller disconnects.
                drop(tokio::spawn(async move { incidents.witness(kind, suspect, reason).await }).await);
            }
            Ok(response)
        })
    }
}

/// The incident that a response indicates, if any. The reason includes the method name from `path`. Only methods that
/// exist give such responses, so a caller can't inject its own text.
fn noticed<B>(path: &str, response: &http::Response<B>) -> Option<(IncidentKind, Reason)> {
    let is_denied = Status::from_header_map(response.headers()).is_some_and(|it| it.code() == Code::PermissionDenied);
    let denied = is_denied.then_some(DetectedIncident(IncidentKind::RefusedCall, "wrong-role"));
    let DetectedIncident(kind, word) = denied.or_else(|| response.extensions().get().copied())?;
    let (_, call) = path.rsplit_once('.')?;
    Some((kind, Reason::new(&format!("{call}/{word}")).ok()?))
}
