//! The connection to a coordinator: over mTLS to a cluster or a room that is `up`, or in memory to any other room.
//!
//! The operator's certificate is renewed after half of its lifetime and written back to its directory. If the renewal fails,
//! the operation continues with a warning, unless the certificate has expired.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_coordinator::daemon::{DaemonError, Home};
use strongroom_coordinator::server::{LOCAL_ADDRESS, LocalDoor};
use strongroom_core::error::Code;
use strongroom_host::renewal::renewed;
use strongroom_host::{HostError, Transport};
use strongroom_platform::clock::pause;
use strongroom_platform::rng::random_array;
use strongroom_platform::tls::{HotIdentity, Role, SpiffeId, TrustBundle};
use strongroom_proto::client::{AskError, Client as RpcClient, Dial, DialFailed};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use crate::coordinator::issuers::RENEW_ISSUERS;
use crate::failure::{Attempt as _, Coded, Failure};
use crate::room::service::{Purpose, Served};
use crate::{Client, text};

/// The delay between attempts to renew an expired certificate.
const RENEWAL_RETRY: Duration = Duration::from_millis(500);

/// A group that can be asked.
pub(crate) struct Connection {
    rpc: RpcClient<Channels>,
    roots: Option<TrustBundle>,
    own: SpiffeId,
    timeout: Duration,
    served: Option<Served>,
    /// The site of a room that this process hosts.
    pub(crate) room_site: Option<String>,
    runtime: Runtime,
}

/// How a group is reached.
pub(crate) enum Channels {
    /// Over a network.
    Cluster(Transport),
    /// In this process.
    Room(LocalDoor),
}

impl Dial for Channels {
    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        match self {
            Self::Cluster(transport) => transport.dial(address).await,
            Self::Room(door) => door.dial(address).await,
        }
    }

    async fn dial_member(&self, address: &str, member: &str) -> Result<Channel, DialFailed> {
        match self {
            Self::Cluster(transport) => transport.dial_member(address, member).await,
            Self::Room(door) => door.dial_member(address, member).await,
        }
    }
}

impl Connection {
    /// Connects. A room is opened for writing only if the purpose is a change.
    pub(crate) fn open(purpose: Purpose, client: &Client) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.attempt(|| "failed to start the async runtime")?;
        match client.addresses() {
            Some(addresses) => Self::over_network(addresses, client, runtime),
            None => Self::in_room(purpose, client, runtime),
        }
    }

    fn over_network(addresses: Vec<String>, client: &Client, runtime: Runtime) -> Result<Self, Failure> {
        let (transport, roots) = renewed_transport(client, &runtime)?;
        let own = transport.own.current().id().clone();
        let rpc = RpcClient::new(Channels::Cluster(transport), addresses, session(client)?);
        Ok(Self {
            rpc,
            roots: Some(roots),
            own,
            timeout: client.location.timeout,
            served: None,
            room_site: None,
            runtime,
        })
    }

    fn in_room(purpose: Purpose, client: &Client, runtime: Runtime) -> Result<Self, Failure> {
        let room = client.room().map_err(|failure| match failure.code() {
            Code::NoRoom if !client.location.is_room_explicit => {
                Failure::new(Code::Usage, "no cluster endpoint was given")
                    .advise("Give --endpoint HOST:PORT, or set STRONGROOM_ENDPOINT; or name a room with --room DIR.")
            }
            _ => failure,
        })?;
        let roots = room.daemons().and_then(|daemons| Home::open(&daemons.identity()).ok()?.roots("").ok());
        let person = client.location.identity.as_deref().filter(|_| purpose == Purpose::ChangeInPerson);
        let person = person.map(|folder| person_in_room(folder, roots.as_ref(), client)).transpose()?;
        let served = room.serve(purpose, &runtime)?;
        let own = person.unwrap_or_else(|| served.owner().clone());
        let rpc =
            RpcClient::new(Channels::Room(served.door(own.clone())), vec![LOCAL_ADDRESS.to_owned()], session(client)?);
        Ok(Self {
            rpc,
            roots,
            own,
            timeout: client.location.timeout,
            served: Some(served),
            room_site: Some(room.settings().site.clone()),
            runtime,
        })
    }

    /// The roots that the operator trusts; a room has none before its first `up`.
    pub(crate) const fn roots(&self) -> Option<&TrustBundle> {
        self.roots.as_ref()
    }

    /// Whether it is a room's.
    pub(crate) const fn is_room(&self) -> bool {
        self.served.is_some()
    }

    /// When each source of a stopped room was last protected, if that was read when it was opened.
    pub(crate) fn protected_at(&self) -> Option<&std::collections::BTreeMap<String, strongroom_core::time::WallTime>> {
        self.served.as_ref()?.protected_at.as_ref()
    }

    /// Refuses where what is changed would not last: in a room that can only be read. `what` says what was not done.
    pub(crate) fn require_writable(&self, what: &str) -> Result<(), Failure> {
        if self.served.as_ref().is_none_or(Served::may_change) {
            return Ok(());
        }
        Err(Failure::new(Code::VolumeFailed, format!("{what}: the room can't be written: its volume is read-only")))
    }

    /// As whom the group is asked.
    pub(crate) const fn own(&self) -> &SpiffeId {
        &self.own
    }

    /// Asks, and waits for what comes.
    pub(crate) fn ask<T>(&mut self, ask: impl AsyncFnOnce(&mut RpcClient<Channels>, Duration) -> T) -> T {
        self.runtime.block_on(ask(&mut self.rpc, self.timeout))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(served) = self.served.take() {
            served.stop(&self.runtime);
        }
    }
}

/// TLS as the client's operator, whose certificate is first renewed if that is due, and the roots that it trusts.
pub(crate) fn renewed_transport(client: &Client, runtime: &Runtime) -> Result<(Transport, TrustBundle), Failure> {
    let folder = client.identity();
    let (transport, roots) = transport(folder.as_deref(), client)?;
    // A member renews its own certificate.
    let folder = folder.filter(|_| transport.own.current().id().role != Role::Coordinator);
    if let Some((folder, addresses)) = folder.zip(client.addresses()) {
        let home = Home::open(&folder).attempt(|| "the identity can't be opened")?;
        runtime.block_on(renew(&home, &transport, &addresses, client))?;
    }
    Ok((transport, roots))
}

/// Renews the operator's certificate if that is due. An expired one opens nothing, so its renewal is repeated until the timeout.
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

/// The holder of an identity that this room has issued. Nothing can renew it while the room is stopped, so it may have expired.
fn person_in_room(folder: &Path, roots: Option<&TrustBundle>, client: &Client) -> Result<SpiffeId, Failure> {
    let (transport, trusted) = transport(Some(folder), client)?;
    let id = transport.own.current().id().clone();
    let is_ours =
        id.role == Role::Operator && roots.is_some_and(|roots| roots.certificates() == trusted.certificates());
    is_ours.then_some(id).ok_or_else(|| {
        Failure::new(Code::WrongKey, format!("{} is not the identity of an operator of this room", folder.display()))
            .advise("Enrol the operator while the room is `up`; see docs/operations/access.md.")
    })
}

fn session(client: &Client) -> Result<[u8; 16], Failure> {
    random_array(client.entropy.as_ref()).attempt(|| "can't generate a random session id")
}

/// TLS as the operator whose identity lies in a folder, and the roots that it trusts.
pub(crate) fn transport(folder: Option<&Path>, client: &Client) -> Result<(Transport, TrustBundle), Failure> {
    let folder = folder.ok_or_else(|| {
        let failure = Failure::new(Code::WrongKey, "no operator identity was given");
        failure.advise(
            "Run the command on the cluster's first host, or give --identity DIR. To create an identity, see \
             docs/operations/access.md.",
        )
    })?;
    let what = || format!("the identity in {} can't be used", folder.display());
    let home = Home::open(folder).attempt(what)?;
    let (own, roots) = (home.identity("").attempt(what)?, home.roots("").attempt(what)?);
    Ok((Transport::new(Arc::new(HotIdentity::new(own)), roots.clone(), Arc::clone(&client.clock)), roots))
}

impl Coded for HostError {
    fn stable_code(&self) -> Code {
        self.code()
    }
}

impl Coded for DaemonError {
    fn stable_code(&self) -> Code {
        self.code()
    }
}

/// What a group that did not answer, or answered no, means for a verb.
pub(crate) fn unanswered(error: AskError, what: impl Into<String>) -> Failure {
    if let AskError::Rejected(failure) = &error
        && failure.code == "approval-needed"
        && let Some(id) =
            failure.message.split(' ').find(|word| word.len() == 16 && u64::from_str_radix(word, 16).is_ok())
    {
        let next = format!("Ask another operator to run `strongroom approve {id}`, then run the same command again.");
        return Failure::because(Code::ApprovalNeeded, what, failure.message.clone()).advise(next).awaiting(id);
    }
    let code = match &error {
        AskError::Rejected(failure) if failure.code.starts_with("totp-") => Code::TotpNeeded,
        AskError::Rejected(_) | AskError::Refused(_) => Code::GroupRefused,
        AskError::NotDone { .. } => Code::NoLeader,
        AskError::Unknown { .. } => Code::GroupUnknown,
    };
    let remedy = match &error {
        AskError::Rejected(failure) if !failure.remedy.is_empty() => Some(failure.remedy.clone()),
        _ => None,
    };
    let failure = Failure::because(code, what, error);
    match remedy {
        Some(remedy) => failure.advise(remedy),
        None => failure,
    }
}
