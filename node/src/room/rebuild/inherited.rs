//! Creates a room's member from the coordinator state of a lost host.

use std::sync::Arc;

use strongroom_coordinator::member::{Member, MemberConfig};
use strongroom_coordinator::recovery::backup::Reader;
use strongroom_coordinator::state::Command;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::query::{self, PAGE_ROWS_MAX};
use strongroom_coordinator::state::registry::depots::{DepotState, RemoveDepot, SetDepotState};
use strongroom_coordinator::state::schedule::source_lifecycle::RetireSource;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::Disk;

use crate::layout::paths;
use crate::room::coordinator::{RoomCoordinator, all};
use crate::room::{Room, bootstrap};

/// The coordinator state of a lost host.
pub(crate) struct InheritedState {
    /// A state backup.
    pub(crate) backup: Vec<u8>,
    /// The sources whose newest snapshot was lost with the host, so that no new one can follow it.
    pub(crate) broken: Vec<SourceId>,
}

impl Room {
    /// Creates the member on an empty disk, with the room's depot as the only one. Returns when the state was saved.
    pub(super) fn inherit_member(&self, disk: &Arc<dyn Disk>, state: &InheritedState) -> Result<WallTime, Failure> {
        let what = || "can't restore the coordinator of the lost host";
        let mut reader = Reader::open(state.backup.as_slice()).attempt(what)?;
        let (heritage, taken) = (reader.header().heritage().attempt(what)?, reader.header().taken);
        let (details, now) = (Some(bootstrap::member_details(self.settings())?), self.clock().wall());
        let member =
            Member::refound(disk, &heritage, reader.pages(), details, now, &MemberConfig::ALONE, self.entropy());
        member.map_err(strongroom_coordinator::daemon::DaemonError::Refound).attempt(what)?;

        let mut coordinator = RoomCoordinator::open_in(self, paths::MEMBER_NEW, None)?;
        coordinator.submit(vec![EnableFeatures { level: FeatureLevel::FAILOVER }.into()], what)?;
        let mut commands: Vec<Command> = Vec::new();
        for (source, _) in coordinator.sources()?.into_values() {
            commands.extend(coordinator.abandon_commands(source)?);
            commands.extend(state.broken.contains(&source).then(|| RetireSource { source }.into()));
        }
        all(
            |after| query::depots(coordinator.rows(), after, PAGE_ROWS_MAX),
            |depot, row| {
                let to = if depot == self.settings().parts.depot { DepotState::Active } else { DepotState::Lost };
                commands.extend((row.state != to).then(|| SetDepotState { depot, from: row.state, to }.into()));
                commands.extend((to == DepotState::Lost).then(|| RemoveDepot { depot }.into()));
            },
        )?;
        coordinator.submit(commands, what).map(|_| taken)
    }
}
