//! The connection to a coordinator: over mTLS to a cluster or a room that is `up`, or in memory to any other room.
//!
//! The operator's certificate is renewed after half of its lifetime and written back to its directory. If the renewal fails,
//! the operation continues with a warning, unless the certificate has expired.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_host::renewal::renewed;
use strongroom_host::{Home, HostError, Transport};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::clock::pause;
use strongroom_platform::rng::random_array;
use strongroom_platform::tls::{HotIdentity, Role, SpiffeId, TrustBundle};
use strongroom_proto::client::{AskError, Client as RpcClient};
use tokio::runtime::Runtime;

use crate::Client;
use crate::installation::coordinator_access::{CoordinatorLink, Dialer, EmbeddedCoordinator, Purpose};
use crate::installation::observer::Observer;

/// How long to wait for the coordinator if the location sets no timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between attempts to renew an expired certificate.
const RENEWAL_RETRY: Duration = Duration::from_millis(500);

/// What a connection needs from its client to make requests.
pub(crate) struct Requester {
    pub(crate) reason: Option<String>,
    pub(crate) observer: Arc<dyn Observer>,
    /// Whether commands are only checked.
    pub(crate) is_plan: bool,
}

impl Requester {
    fn of(client: &Client) -> Self {
        Self { reason: client.reason.clone(), observer: Arc::clone(&client.observer), is_plan: false }
    }
}

/// A connection to the coordinator.
pub struct Connection {
    rpc: RpcClient<Dialer>,
    roots: Option<TrustBundle>,
    own: SpiffeId,
    timeout: Duration,
    pub(crate) embedded: Option<EmbeddedCoordinator>,
    /// Why the embedded coordinator has ended, if it has.
    embedded_failure: Option<Arc<Failure>>,
    pub(crate) requester: Requester,
    runtime: Runtime,
}

impl Connection {
    /// Connects. A room is opened for writing only if the purpose is a change.
    pub fn open(purpose: Purpose, client: &Client) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.attempt(|| "failed to start the async runtime")?;
        let (session, requester) = (session(client)?, Requester::of(client));
        let timeout = Some(client.location.timeout).filter(|it| !it.is_zero()).unwrap_or(DEFAULT_TIMEOUT);
        let CoordinatorLink { dialer, addresses, roots, own, embedded } =
            client.installation().coordinator.connect(client, purpose, &runtime)?;
        let rpc = RpcClient::new(dialer, addresses, session);
        Ok(Self { rpc, roots, own, timeout, embedded, embedded_failure: None, requester, runtime })
    }

    /// The roots that the operator trusts; a room has none before its first `up`.
    pub const fn roots(&self) -> Option<&TrustBundle> {
        self.roots.as_ref()
    }

    /// When each source of a stopped room was last protected, if that was read when it was opened.
    pub fn protected_at(&self) -> Option<&std::collections::BTreeMap<String, strongroom_core::time::WallTime>> {
        self.embedded.as_ref()?.protected_at.as_ref()
    }

    /// Fails if the coordinator is read-only. `what` describes the failed operation.
    pub(crate) fn require_writable(&self, what: &str) -> Result<(), Failure> {
        if self.embedded.as_ref().is_none_or(|it| it.may_change) {
            return Ok(());
        }
        Err(Failure::new(Code::VolumeFailed, format!("{what}: the room can't be written: its volume is read-only")))
    }

    /// The caller's identity.
    pub const fn own(&self) -> &SpiffeId {
        &self.own
    }

    /// Sends a request and waits for the response.
    pub fn ask<T>(&mut self, ask: impl AsyncFnOnce(&mut RpcClient<Dialer>, Duration) -> T) -> T {
        self.runtime.block_on(ask(&mut self.rpc, self.timeout))
    }

    /// Like [`Self::ask`], but fails as soon as an embedded coordinator ends, since no other member can take over.
    pub(crate) fn request<T>(
        &mut self,
        purpose: Purpose,
        what: &str,
        ask: impl AsyncFnOnce(&mut RpcClient<Dialer>, Duration) -> Result<T, AskError>,
    ) -> Result<T, Failure> {
        if let Some(cause) = &self.embedded_failure {
            return Err(Failure::because(cause.code(), what, Arc::clone(cause)));
        }
        let service = self.embedded.as_ref().and_then(|it| it.service.as_ref());
        let ended = service.map_or_else(|| Box::pin(std::future::pending()) as _, |it| it.ended());
        let response = self.ask(async |rpc, timeout| {
            tokio::select! {
                biased;
                response = ask(rpc, timeout) => Some(response),
                () = ended => None,
            }
        });
        if let Some(response) = response {
            return response.map_err(|error| unanswered(error, what));
        }
        let cause = self.stop_embedded().unwrap_or_else(|| Failure::new(Code::Internal, "the coordinator has stopped"));
        let cause = Arc::clone(self.embedded_failure.insert(Arc::new(cause)));
        if purpose == Purpose::Read {
            return Err(Failure::because(cause.code(), what, cause));
        }
        let next = format!("{} The change may already have been applied.", cause.next());
        Err(Failure::because(Code::GroupUnknown, what, cause).advise(next))
    }

    /// Stops the embedded coordinator, and returns the error with which it had ended.
    fn stop_embedded(&mut self) -> Option<Failure> {
        self.embedded.as_mut()?.service.take()?.stop(&self.runtime).err()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(failure) = self.stop_embedded() {
            tracing::warn!(error = failure.causes(), "the member ended with an error");
        }
    }
}

/// TLS as the client's operator, whose certificate is first renewed if that is due, and the roots that it trusts.
pub(crate) fn renewed_transport(client: &Client, runtime: &Runtime) -> Result<(Transport, TrustBundle), Failure> {
    let folder = client.identity();
    let (transport, roots) = transport(folder.as_deref(), client)?;
    // A member renews its own certificate.
    let folder = folder.filter(|_| transport.own.current().id().role != Role::Coordinator);
    if let Some(folder) = folder {
        let home = Home::open(&folder).attempt(|| "the identity can't be opened")?;
        runtime.block_on(renew(&home, &transport, &client.installation().addresses, client))?;
    }
    Ok((transport, roots))
}

/// Renews the operator's certificate if that is due. An expired one can't authenticate, so its renewal is repeated
/// until the timeout.
async fn renew(home: &Home, transport: &Transport, addresses: &[String], client: &Client) -> Result<(), Failure> {
    let (clock, started) = (client.clock.as_ref(), client.clock.monotonic());
    loop {
        let Err(error) = renewed(home, transport, addresses, clock).await else { return Ok(()) };
        let validity = transport.own.current().validity();
        if validity.since_end(clock.wall()).is_none() {
            client.warn(format!("the operator's certificate was not renewed: {error}"));
            return Ok(());
        }
        let next = match &error {
            HostError::NoAnswer { .. } if clock.monotonic().since(started) < client.location.timeout => {
                pause(RENEWAL_RETRY).await;
                continue;
            }
            HostError::NoAnswer { .. } => format!(
                "Check that a majority of the members are running, and that this operator was not removed. If the \
                 members' issuers have expired: {RENEW_ISSUERS}"
            ),
            HostError::Expired(failure) => failure.remedy.clone(),
            _ => format!("Make {} writable, then run the command again.", home.path().display()),
        };
        let expired = text::time(validity.not_after());
        let what = format!("the certificate in {} expired at {expired}, and was not renewed", home.path().display());
        return Err(Failure::because(error.code(), what, error).advise(next));
    }
}

fn session(client: &Client) -> Result<[u8; 16], Failure> {
    random_array(client.entropy.as_ref()).attempt(|| "can't generate a random session id")
}

/// TLS as the operator whose identity is in a directory, and the roots that it trusts.
pub fn transport(folder: Option<&Path>, client: &Client) -> Result<(Transport, TrustBundle), Failure> {
    let folder = folder.ok_or_else(|| {
        let failure = Failure::new(Code::WrongKey, "no operator identity was given");
        failure.advise(
            "Run the command on the cluster's first host, or give --identity DIR. To create an identity, see \
             docs/operations/access.md.",
        )
    })?;
    let what = || format!("the identity in {} can't be used", folder.display());
    let read = || Home::open(folder).and_then(|home| Ok((home.identity("")?, home.roots("")?)));
    let (own, roots) = read().attempt(what).map_err(|failure| match failure.code() {
        Code::NoMember => failure.advise(
            "Give --identity the directory that `strongroom operator enrol` created. See docs/operations/access.md.",
        ),
        _ => failure,
    })?;
    Ok((Transport::new(Arc::new(HotIdentity::new(own)), roots.clone(), Arc::clone(&client.clock)), roots))
}

/// Marks a failure as waiting for the approval of a request.
pub(crate) fn awaiting(failure: Failure, id: &str) -> Failure {
    let next = format!("Ask another operator to run `strongroom approve {id}`, then run the same command again.");
    failure.advise(next).awaiting(id)
}

/// Converts a missing response or a refusal into an operation's error.
pub fn unanswered(error: AskError, what: impl Into<String>) -> Failure {
    if let AskError::Rejected(failure) = &error
        && failure.code == "approval-needed"
    {
        let needed = Failure::because(Code::ApprovalNeeded, what, failure.message.clone());
        // An older leader names the request only in its message.
        return match failure.approval_request.as_str() {
            "" => needed.advise(&failure.remedy),
            id => awaiting(needed, id),
        };
    }
    let code = match &error {
        AskError::Rejected(failure) if failure.code.starts_with("totp-") => Code::TotpNeeded,
        AskError::Rejected(_) | AskError::Refused(_) => Code::GroupRefused,
        AskError::NotDone { .. } => Code::NoLeader,
        AskError::Unknown { .. } => Code::GroupUnknown,
    };
    let remedy = match &error {
        AskError::Rejected(failure) if !failure.remedy.is_empty() => Some(failure.remedy.clone()),
        // A member closes the connection of a revoked identity without a message.
        AskError::NotDone { last } if last == "transport error" => Some(format!(
            "{} If they are, this identity may have been removed or revoked: ask an administrator.",
            Code::NoLeader.remedy()
        )),
        _ => None,
    };
    let failure = Failure::because(code, what, error);
    match remedy {
        Some(remedy) => failure.advise(remedy),
        None => failure,
    }
}

/// The command that renews the issuers and the root.
pub const RENEW_ISSUERS: &str = "strongroom coordinator issuer renew --root-key FILE";
