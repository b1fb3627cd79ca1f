//! The calls of hosts, watched for those that no honest one makes.
//!
//! Owns which refusals are incidents. It lies around all services, so that one which is added is watched without knowing of it.
//! What the state machine refuses of privileged commands is in the audit log anyway.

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

/// Refusals that no accident leads to.
const TELLING: [&str; 9] = [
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

/// What a service has noticed of a call, and the word for it. It goes with the answer as far as [`Watched`].
#[derive(Clone, Copy)]
pub(crate) struct Noticed(pub IncidentKind, pub &'static str);

/// The answer to a host, with what is to be noticed of its refusal.
pub(crate) fn answer<T, R>(result: Result<T, Failure>, reply: impl FnOnce(Result<T, Failure>) -> R) -> Response<R> {
    let word = result.as_ref().err().and_then(|failure| TELLING.into_iter().find(|word| *word == failure.code));
    let mut response = Response::new(reply(result));
    if let Some(word) = word {
        response.extensions_mut().insert(Noticed(IncidentKind::RefusedCall, word));
    }
    response
}

/// Services whose incidents are written down before they answer.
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
                // In a task of its own, since whoever hangs up at once ends this one.
                drop(tokio::spawn(async move { incidents.witness(kind, suspect, reason).await }).await);
            }
            Ok(response)
        })
    }
}

/// The incident that an answer stands for. Only calls that exist get such answers, so the reason holds no word of the caller's.
fn noticed<B>(path: &str, response: &http::Response<B>) -> Option<(IncidentKind, Reason)> {
    let is_denied = Status::from_header_map(response.headers()).is_some_and(|it| it.code() == Code::PermissionDenied);
    let denied = is_denied.then_some(Noticed(IncidentKind::RefusedCall, "wrong-role"));
    let Noticed(kind, word) = denied.or_else(|| response.extensions().get().copied())?;
    let (_, call) = path.rsplit_once('.')?;
    Some((kind, Reason::new(&format!("{call}/{word}")).ok()?))
}
