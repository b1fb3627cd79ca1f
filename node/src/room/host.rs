//! Hosts a room's agent, depot and coordinator in this process, for one upload.
//!
//! ```text
//!   backup ─► spool ─► uploader ══ in-memory connection ══► depot server ─► repository
//!               │         └─ commit ─► coordinator ◄─ receipts ─┘               ▲
//!               └───────────────────────── hard links ──────────────────────────┘
//! ```
//!
//! These are the components that the daemons run, so a room commits a snapshot exactly as a cluster does.

mod coordinator;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use coordinator::{MemberLocation, OnDemandMember};
use strongroom_agent::embedded::{EmbeddedError, EmbeddedUpload};
use strongroom_agent::group::{Destination, SourceClient};
use strongroom_agent::spool::{PackLinker, Spool};
use strongroom_agent::uploader::{DepotConnector, Uploader};
use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_coordinator::state::cluster::session::newest_outcome;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{ClientSession, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_depot::server::Server;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::Disk;
use strongroom_platform::tls::{PeerIdentity, Role, SpiffeId};
use strongroom_platform::transport::Connection;
use strongroom_repository::Depot;
use tokio::runtime::Runtime;

use super::coordinator::{Member, RoomCoordinator, state_unreadable};
use super::repository::failed;
use super::{Room, bootstrap};
use crate::layout::paths;

/// Bytes that may wait in the connection to the depot, in each direction.
const CONNECTION_BYTES: usize = 1 << 20;

/// What one upload works on.
pub(crate) struct UploadPlan {
    pub(super) source: SourceId,
    /// The agent's session with the coordinator, and its last sequence number.
    pub(super) session: (ClientSession, u64),
    /// The disk that has the `spool` directory, and its path.
    pub(super) spool: (Arc<dyn Disk>, PathBuf),
    /// The member's directory.
    pub(super) member_dir: &'static str,
    /// The source's keyring as JSON; empty if it is not to be uploaded.
    pub(super) keyring: Vec<u8>,
    /// A limit on the upload rate. Packs are then copied instead of linked.
    pub(super) rate_limit: Option<Arc<RateLimiter>>,
}

impl UploadPlan {
    /// The same with a limit on the upload rate, if one is given.
    pub(crate) fn limited(self, rate_limit: Option<Arc<RateLimiter>>) -> Self {
        Self { rate_limit, ..self }
    }
}

impl<M: Member> RoomCoordinator<'_, M> {
    /// Plans an upload from the agent's spool of a source.
    pub(super) fn plan_upload(&self, source: SourceId) -> Result<UploadPlan, Failure> {
        let id = labelled_hash(CipherSuite::Blake3, "embedded agent session", source.as_bytes());
        let session = ClientSession(id.first_chunk().copied().unwrap_or_default());
        // At time 0 no session counts as idle, and opening an expired one again is harmless.
        let last = newest_outcome(self.rows(), session, 0).attempt(state_unreadable)?.map_or(0, |last| last.0);
        let (room, agent) = (self.room(), self.room().agent());
        let (spool, member_dir) = ((Arc::clone(agent.disk()), agent.path().to_owned()), room.member_dir());
        Ok(UploadPlan { source, session: (session, last), spool, member_dir, keyring: Vec::new(), rate_limit: None })
    }
}

impl Room {
    /// Hosts the components, and calls `work` with the upload and the source's repository. The caller holds the locks of the
    /// source and the depot, and does not have the member open. `what` is the message of a failure.
    pub(crate) fn host_upload<T>(
        &self,
        plan: UploadPlan,
        what: &str,
        work: impl FnOnce(EmbeddedUpload, &Depot) -> Result<T, EmbeddedError>,
    ) -> Result<T, Failure> {
        let UploadPlan { source, session, spool: (disk, path), member_dir, keyring, rate_limit } = plan;
        let (settings, clock) = (self.settings(), self.clock());
        let (agent, depot) = (bootstrap::host(settings, Role::Agent)?, bootstrap::host(settings, Role::Depot)?);
        let member = OnDemandMember::new(MemberLocation {
            disk: self.disk_of(member_dir)?,
            // A rebuild holds the lock throughout.
            lock: (member_dir != paths::MEMBER_NEW).then(|| self.root().join(paths::MEMBER_LOCK)),
            machine: self.machine().clone(),
            owner: bootstrap::owner(settings)?,
            actor: bootstrap::operator(settings)?,
        });
        let repositories = self.receiving_repositories()?;
        let repository = repositories.of(source).attempt(|| what)?;
        let coordinator = member.members_for(depot.clone());
        let server =
            Arc::new(repositories.server(settings.parts.depot, self.depot_key()?, coordinator, Arc::clone(clock)));
        let linker = linker(rate_limit.is_none().then(|| repository.clone()), path);
        let spool = Spool::open_embedded(disk, source, linker).attempt(|| what)?;
        let members = Arc::new(member.members_for(agent.clone()));
        let office = SourceClient::new(members, Arc::clone(&self.machine().entropy), source);
        let office = office.embedded(settings.parts.depot, session.0.0, session.1);
        let reach = Arc::new(LocalDepot { server: Arc::clone(&server), member: Arc::clone(&member), agent, depot });
        let courier = Uploader::new(spool.clone(), keyring, office, (reach, Arc::clone(clock))).at_pace(rate_limit);

        let runtime = runtime()?;
        let outcome = work(EmbeddedUpload { spool, courier, runtime: runtime.handle().clone() }, &repository);
        let member_failure = runtime.block_on(async {
            let failure = member.shut_down().await;
            server.end_uploads().await;
            failure
        });
        outcome.map_err(|error| match (error, member_failure) {
            (EmbeddedError::Job(error), _) => Failure::because(error.code(), what, error),
            (EmbeddedError::Upload { .. }, Some(cause)) => Failure::because(cause.code(), what, cause),
            (error @ EmbeddedError::Upload { code, .. }, None) => Failure::because(code, what, error),
        })
    }
}

fn runtime() -> Result<Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.attempt(|| "failed to start the async runtime")
}

/// Links packs from the spool in `directory` into a repository, if one is given.
fn linker(repository: Option<Depot>, directory: PathBuf) -> Box<PackLinker> {
    Box::new(move |pack, path| {
        let Some(repository) = &repository else { return Ok(false) };
        let linked = repository.backend().link_pack(pack, &directory.join(path));
        linked.map_err(|error| failed("the depot could not make a pack durable", error))
    })
}

/// Connects the agent to the depot server.
struct LocalDepot {
    server: Arc<Server>,
    member: Arc<OnDemandMember>,
    agent: SpiffeId,
    depot: SpiffeId,
}

#[async_trait]
impl DepotConnector for LocalDepot {
    async fn dial(&self, _: &Destination) -> io::Result<Connection> {
        // The depot has little time to authorise a connection, so any wait for the member's lock happens here. It reports
        // a failure to open the member itself.
        drop(self.member.connect(&self.depot).await);
        let ends =
            (PeerIdentity::of_this_process(self.agent.clone()), PeerIdentity::of_this_process(self.depot.clone()));
        let (agent, depot) = Connection::pair(ends, CONNECTION_BYTES);
        tokio::spawn(Arc::clone(&self.server).serve(depot));
        Ok(agent)
    }
}
