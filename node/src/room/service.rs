//! Runs a room's operator API in the caller's process.
//!
//! The member is opened read-write or read-only, and always read-only on a read-only volume. Anyone with access to the
//! room's files acts as its owner, and is authorised by the same policy as a cluster's operators.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use strongroom_coordinator::policy::{Caller, CallerKind};
use strongroom_coordinator::server::engine::subject_of;
use strongroom_coordinator::server::{LocalConnector, LocalService};
use strongroom_coordinator::state::Unreadable;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_core::features::FeatureLevel;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::coordinator_access::{EmbeddedService, Purpose};
use strongroom_operations::installation::file_lock::{FileLock, is_read_only};
use strongroom_platform::tls::{Role, SpiffeId, SubjectId};
use tokio::runtime::Runtime;

use super::coordinator::{CoordinatorView, RoomCoordinator};
use super::{Room, bootstrap};

/// A room's service, until it is stopped.
pub struct RoomService {
    service: LocalService,
    owner: SpiffeId,
    may_change: bool,
    /// For [`Purpose::Status`]: when each source's newest protected snapshot was committed.
    pub(crate) protected_at: Option<BTreeMap<String, WallTime>>,
    _held: Option<FileLock>,
}

impl Room {
    /// Serves the room's coordinator on a runtime.
    pub(crate) fn serve(&self, purpose: Purpose, runtime: &Runtime) -> Result<RoomService, Failure> {
        let what = || "can't query the room's coordinator";
        if !matches!(purpose, Purpose::Read | Purpose::Status) {
            match self.open_coordinator() {
                Err(failure) if is_read_only(&failure) => {}
                coordinator => {
                    let (caller, disk) = (bootstrap::owner(self.settings())?, self.member_disk()?);
                    let mut coordinator = coordinator?;
                    if purpose == Purpose::Register {
                        // The commands of a stopped room use these features without requesting them.
                        coordinator.submit(vec![EnableFeatures { level: FeatureLevel::DRILLS }.into()], what)?;
                    }
                    let RoomCoordinator { local, held, .. } = coordinator;
                    let started = LocalService::start(local, disk, Arc::clone(self.clock()), caller.clone());
                    let service = runtime.block_on(started).attempt(what)?;
                    return Ok(RoomService {
                        service,
                        owner: caller,
                        may_change: true,
                        protected_at: None,
                        _held: held,
                    });
                }
            }
        }
        let view = self.read_coordinator()?;
        let (caller, disk) = (reader(&view, bootstrap::owner(self.settings())?).attempt(what)?, self.member_disk()?);
        let protected_at = (purpose == Purpose::Status).then(|| view.protected_at()).transpose()?;
        let CoordinatorView { local, held, .. } = view;
        let _entered = runtime.enter();
        let service = LocalService::show(local, disk, Arc::clone(self.clock()), caller.clone()).attempt(what)?;
        Ok(RoomService { service, owner: caller, may_change: false, protected_at, _held: held })
    }
}

/// The identity for queries: the owner, or the member if the owner was removed or limited while the room was `up`.
/// Whoever has the room's files must still be able to list and verify its snapshots.
fn reader(view: &CoordinatorView<'_>, owner: SpiffeId) -> Result<SpiffeId, Unreadable> {
    let Caller { kind, is_denied, is_in_scope, .. } = Caller::of(view.rows(), &owner)?;
    if !is_denied && is_in_scope && matches!(kind, CallerKind::Operator(roles) if !roles.is_empty()) {
        return Ok(owner);
    }
    Ok(SpiffeId { role: Role::Coordinator, subject: SubjectId(subject_of(view.member().member())), ..owner })
}

impl RoomService {
    /// An in-memory dialer that authenticates as `caller`.
    pub(crate) fn dialer(&self, caller: SpiffeId) -> LocalConnector {
        self.service.door_for(caller)
    }

    /// The identity of the room's owner.
    pub(crate) const fn owner(&self) -> &SpiffeId {
        &self.owner
    }

    /// Whether the member is open for writing.
    pub(crate) const fn may_change(&self) -> bool {
        self.may_change
    }
}

impl EmbeddedService for RoomService {
    fn ended(&self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(self.service.ended())
    }

    fn stop(self: Box<Self>, runtime: &Runtime) -> Result<(), Failure> {
        runtime.block_on(self.service.finish()).attempt(|| "the room's coordinator has failed")
    }
}
