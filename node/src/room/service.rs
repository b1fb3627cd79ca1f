//! The operators' service of a room, in the process of whoever asks it.
//!
//! Owns the opening: for writing, or for reading alone, over the member's folder; a room on a medium that can't be
//! written is only read. The caller is the room's owner: whoever may use its files. It is decided upon by the same policy
//! as an operator of any group.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_coordinator::server::{LocalDoor, LocalService};
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_core::features::FeatureLevel;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::file_lock::{FileLock, is_read_only};
use strongroom_operations::installation::coordinator::Purpose;
use strongroom_platform::tls::SpiffeId;
use tokio::runtime::Runtime;

use super::coordinator::{Group, Look};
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
    /// Serves the room's group on a runtime.
    pub(crate) fn serve(&self, purpose: Purpose, runtime: &Runtime) -> Result<RoomService, Failure> {
        let what = || "can't query the room's coordinator";
        if !matches!(purpose, Purpose::Read | Purpose::Status) {
            match self.group() {
                Err(failure) if is_read_only(&failure) => {}
                group => {
                    let (caller, disk) = (bootstrap::owner(self.settings())?, self.member_disk()?);
                    let mut group = group?;
                    if purpose == Purpose::Register {
                        // The commands of a stopped room use these features without requesting them.
                        group.submit(vec![EnableFeatures { level: FeatureLevel::DRILLS }.into()], what)?;
                    }
                    let Group { local, held, .. } = group;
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
        let (caller, disk) = (bootstrap::owner(self.settings())?, self.member_disk()?);
        let look = self.look()?;
        let protected_at = (purpose == Purpose::Status).then(|| look.protected_at()).transpose()?;
        let Look { local, held, .. } = look;
        let _entered = runtime.enter();
        let service = LocalService::show(local, disk, Arc::clone(self.clock()), caller.clone()).attempt(what)?;
        Ok(RoomService { service, owner: caller, may_change: false, protected_at, _held: held })
    }
}

impl RoomService {
    /// The way to it for a caller.
    pub(crate) fn door(&self, caller: SpiffeId) -> LocalDoor {
        self.service.door_for(caller)
    }

    /// As whom it is asked.
    pub(crate) const fn owner(&self) -> &SpiffeId {
        &self.owner
    }

    /// Whether what is changed lasts.
    pub(crate) const fn may_change(&self) -> bool {
        self.may_change
    }

    /// Ends it; other processes go on.
    pub(crate) fn stop(self, runtime: &Runtime) {
        runtime.block_on(self.service.stop());
    }
}
