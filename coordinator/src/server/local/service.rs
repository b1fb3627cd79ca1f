//! Serves the gRPC API of a single-member cluster to clients in the same process. A request takes this path:
//!
//! ```text
//!   LocalConnector ─ connect ─► in-memory pipe ─► operator, agent, depot and clock services ─► the member's thread
//! ```
//!
//! These are the same services that a coordinator daemon runs, and they authorise each caller by its identity. No
//! socket is opened, and no scheduler runs. The member's directory may be opened again once the services have stopped.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use strongroom_host::dial::dial_through;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::Disk;
use strongroom_platform::tls::{PeerIdentity, SpiffeId};
use strongroom_proto::agents::v1::agents_server::AgentsServer;
use strongroom_proto::client::{Dial, DialFailed};
use strongroom_proto::clocks::v1::clocks_server::ClocksServer;
use strongroom_proto::depots::v1::depots_server::DepotsServer;
use strongroom_proto::operators::v1::operators_server::OperatorsServer;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Server};

use super::view::LocalView;
use super::{LocalError, LocalMember};
use crate::member::MemberError;
use crate::server::agents::AgentService;
use crate::server::api::{Backups, OperatorService};
use crate::server::clocks::ClockService;
use crate::server::depots::DepotService;
use crate::server::engine::Engine;
use crate::server::peers::Links;
use crate::server::run::beat;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::LocalConnector as LocalDoor;

/// The placeholder address of the in-process service.
pub const LOCAL_ADDRESS: &str = "local:0";
/// The buffer size of a pipe in each direction: enough for a few messages of a listing.
const PIPE_BYTES: usize = 64 * 1024;
/// Maximum in-memory connections waiting to be served.
const PIPES_MAX: usize = 4;
/// The tick interval. Ticks only advance cluster time, since there are no peers to time out.
const TICK: Duration = Duration::from_millis(50);

/// Serves a single member to clients in the same process.
pub struct LocalService {
    engine: Engine,
    thread: JoinHandle<Result<(), MemberError>>,
    door: LocalConnector,
}

/// Connects a client to the service.
#[derive(Clone)]
pub struct LocalConnector {
    caller: PeerIdentity,
    pipes: mpsc::Sender<io::Result<Pipe>>,
}

/// The server's end of an in-memory connection.
struct Pipe {
    stream: DuplexStream,
    caller: PeerIdentity,
}

impl LocalService {
    /// Serves a writable member to one caller, after signing the existing audit log.
    pub async fn start(
        mut member: LocalMember,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        caller: SpiffeId,
    ) -> Result<Self, LocalError> {
        let signer = member.signer.take();
        let service = Self::serve(member, disk, clock, caller)?;
        // A signing failure must not block other requests.
        if let Some(signer) = signer
            && let Err(error) = signer.sign(&service.engine).await
        {
            tracing::warn!(%error, "the audit log was not signed");
        }
        Ok(service)
    }

    /// Serves a read-only view to one caller. The caller must not request changes, because they are discarded.
    pub fn show(
        view: LocalView,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        caller: SpiffeId,
    ) -> Result<Self, LocalError> {
        Self::serve(view.into_member(), disk, clock, caller)
    }

    /// Serves a writable member, without signing the audit log first.
    pub fn serve(
        member: LocalMember,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        caller: SpiffeId,
    ) -> Result<Self, LocalError> {
        let member = member.member;
        let me = member.identity().member;
        let links = Links::new(me, trustless_tls_config()?, disk, tokio::runtime::Handle::current());
        let (engine, thread) = Engine::start(member, Arc::new(links), Arc::clone(&clock), TICK);
        tokio::spawn(beat(engine.clone(), TICK));
        let (pipes, waiting) = mpsc::channel(PIPES_MAX);
        let backups = Backups::new(Arc::clone(&clock));
        let operators = OperatorService::alone(engine.clone()).in_stopped_room(Arc::clone(&clock));
        let services = Server::builder()
            .add_service(OperatorsServer::new(operators.with_backups(backups.clone())))
            .add_service(AgentsServer::new(AgentService::new(engine.clone(), Arc::default(), Arc::clone(&clock))))
            .add_service(DepotsServer::new(DepotService::new(engine.clone(), backups, Arc::clone(&clock))))
            .add_service(ClocksServer::new(ClockService::new(Arc::clone(&clock), clock)));
        tokio::spawn(services.serve_with_incoming(ReceiverStream::new(waiting)));
        let door = LocalConnector { caller: PeerIdentity::of_this_process(caller), pipes };
        Ok(Self { engine, thread, door })
    }

    /// A connector that authenticates as the `caller` with which the service was started.
    pub fn door(&self) -> LocalConnector {
        self.door.clone()
    }

    /// A connector for another caller in this process, such as the room's agent.
    pub fn door_for(&self, caller: SpiffeId) -> LocalConnector {
        LocalConnector { caller: PeerIdentity::of_this_process(caller), ..self.door() }
    }

    /// Completes when the member has stopped, for example on a full volume. [`Self::finish`] returns the cause.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let engine = self.engine.clone();
        async move { engine.ended().await }
    }

    /// Stops the service. The directory can be opened again when this returns.
    pub async fn stop(self) {
        drop(self.finish().await.inspect_err(|error| tracing::warn!(%error, "the member ended with an error")));
    }

    /// Like [`Self::stop`], but returns the error if the member had stopped by itself.
    pub async fn finish(self) -> Result<(), LocalError> {
        self.engine.stop().await;
        // `join` blocks only briefly: the member's thread has been told to stop, and waits for at most one worker job.
        Ok(self.thread.join().unwrap_or(Err(MemberError::Panicked))?)
    }
}

impl Dial for LocalConnector {
    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        let door = self.clone();
        let connect = move |_: String| {
            let door = door.clone();
            async move { door.pipe().await.map(TokioIo::new) }
        };
        dial_through(address, connect).await.map_err(|error| DialFailed(error.into()))
    }

    async fn dial_member(&self, address: &str, _: &str) -> Result<Channel, DialFailed> {
        // Every in-memory connection leads to the cluster's only member, so there is no member identity to check.
        self.dial(address).await
    }
}

impl LocalConnector {
    /// Opens a new pipe, and returns the client's end.
    async fn pipe(&self) -> io::Result<DuplexStream> {
        let (ours, theirs) = duplex(PIPE_BYTES);
        let pipe = Pipe { stream: theirs, caller: self.caller.clone() };
        self.pipes.send(Ok(pipe)).await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))?;
        Ok(ours)
    }
}

/// A TLS configuration that trusts no server: a single member never connects to another.
fn trustless_tls_config() -> Result<Arc<ClientConfig>, LocalError> {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(LocalError::Tls)?;
    Ok(Arc::new(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth()))
}

impl Connected for Pipe {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.caller.clone()
    }
}

impl AsyncRead for Pipe {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
