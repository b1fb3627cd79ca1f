//! Opens a room's coordinator member for its embedded agent and depot, and closes it again when they are idle.
//!
//! Only one process can have the member open. Closing it between requests lets other commands use the room during a backup.

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use strongroom_coordinator::server::{LOCAL_ADDRESS, LocalMember, LocalService};
use strongroom_coordinator::state::Actor;
use strongroom_core::error::Code;
use strongroom_host::{EmbeddedCoordinator, Machine, Members, Unanswered, chain_of};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::file_lock::{self, FileLock};
use strongroom_platform::clock::pause;
use strongroom_platform::disk::Disk;
use strongroom_platform::threads::beside;
use strongroom_platform::tls::SpiffeId;
use strongroom_proto::client::Dial as _;
use tokio::sync::Mutex;
use tonic::transport::Channel;

use crate::room::locks::COORDINATOR;

/// How long the member stays open without requests. The requests of one commit then share an opening.
const IDLE_TIME: Duration = Duration::from_millis(30);

/// Where the member is.
#[derive(Clone)]
pub(super) struct MemberLocation {
    pub(super) disk: Arc<dyn Disk>,
    /// `None` if the caller holds the lock already.
    pub(super) lock: Option<PathBuf>,
    pub(super) machine: Machine,
    pub(super) owner: SpiffeId,
    pub(super) actor: Actor,
}

/// A member that is opened on demand.
pub(super) struct OnDemandMember {
    location: MemberLocation,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: Option<OpenMember>,
    /// It is not opened again.
    is_shut_down: bool,
    /// The first error with which the member ended by itself.
    failure: Option<Failure>,
}

struct OpenMember {
    service: LocalService,
    /// Each request holds a clone.
    requests: Arc<()>,
    was_used: bool,
    _lock: Option<FileLock>,
}

impl OnDemandMember {
    pub(super) fn new(location: MemberLocation) -> Arc<Self> {
        Arc::new(Self { location, state: Mutex::default() })
    }

    /// The member, as one identity reaches it.
    pub(super) fn members_for(self: &Arc<Self>, caller: SpiffeId) -> Members {
        Members::embedded(Arc::new(Caller { member: Arc::clone(self), caller }))
    }

    /// Closes the member for good. Returns the error with which it had ended by itself, if any.
    pub(super) async fn shut_down(&self) -> Option<Failure> {
        let mut state = self.state.lock().await;
        state.is_shut_down = true;
        state.close().await;
        state.failure.take()
    }

    /// Opens the member if necessary. It stays open until the second value is dropped.
    pub(super) async fn connect(self: &Arc<Self>, caller: &SpiffeId) -> Result<(Channel, Arc<()>), Failure> {
        let mut state = self.state.lock().await;
        if state.is_shut_down {
            return Err(Failure::new(Code::Interrupted, "the room's coordinator is closed"));
        }
        let open = match state.open.take() {
            Some(open) => open,
            None => self.open().await?,
        };
        let open = state.open.insert(OpenMember { was_used: true, ..open });
        let channel = open.service.door_for(caller.clone()).dial(LOCAL_ADDRESS).await;
        let channel = channel.map_err(|error| Failure::because(Code::Internal, OPEN_FAILED, error))?;
        Ok((channel, Arc::clone(&open.requests)))
    }

    async fn open(self: &Arc<Self>) -> Result<OpenMember, Failure> {
        let MemberLocation { disk, lock, machine: Machine { clock, entropy }, owner, actor } = self.location.clone();
        let opened = beside(move || {
            let lock = lock.map(|path| file_lock::exclusive(&path, &COORDINATOR, clock.as_ref())).transpose()?;
            let member = LocalMember::open(&disk, Arc::clone(&clock), entropy.as_ref(), actor);
            let service = member.and_then(|member| LocalService::serve(member, disk, clock, owner));
            Ok(OpenMember {
                service: service.attempt(|| OPEN_FAILED)?,
                requests: Arc::new(()),
                was_used: true,
                _lock: lock,
            })
        });
        let opened = opened.await.unwrap_or_else(|error| Err(Failure::because(Code::Internal, OPEN_FAILED, error)))?;
        tokio::spawn(Arc::clone(self).close_when_idle());
        Ok(opened)
    }

    async fn close_when_idle(self: Arc<Self>) {
        loop {
            pause(IDLE_TIME).await;
            let mut state = self.state.lock().await;
            let Some(open) = &mut state.open else { return };
            let is_in_use = Arc::strong_count(&open.requests) > 1;
            if !std::mem::replace(&mut open.was_used, is_in_use) && !is_in_use {
                return state.close().await;
            }
        }
    }
}

const OPEN_FAILED: &str = "can't open the room's coordinator";

impl State {
    async fn close(&mut self) {
        if let Some(open) = self.open.take() {
            let finished = open.service.finish().await.attempt(|| "the room's coordinator has failed");
            self.failure = self.failure.take().or_else(|| finished.err());
        }
    }
}

struct Caller {
    member: Arc<OnDemandMember>,
    caller: SpiffeId,
}

#[async_trait]
impl EmbeddedCoordinator for Caller {
    async fn connect(&self) -> Result<(Channel, Box<dyn Any + Send>), Unanswered> {
        match self.member.connect(&self.caller).await {
            Ok((channel, request)) => Ok((channel, Box::new(request))),
            Err(failure) => Err(Unanswered::Embedded { code: failure.code(), why: chain_of(&failure) }),
        }
    }
}
