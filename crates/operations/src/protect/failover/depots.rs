//! Selects the snapshot that a standby restores, and the depots from which it reads.

use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow, SourceRow};

use super::plan::Hosts;
use super::takeover::blocked;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::depots::CatalogSource;
use crate::network::depots::read_from;
use crate::read::reader::SelectedSnapshot;

/// The depots that a standby can use.
pub(super) struct StandbyDepots<'a> {
    pub(super) hosts: &'a Hosts,
    /// The standby's site.
    pub(super) site: &'a str,
    pub(super) lost_region: Option<&'a str>,
}

impl StandbyDepots<'_> {
    /// The reachable depots outside the lost region that hold a snapshot, those in the standby's region first.
    fn holders(&self, snapshot: &SnapshotRow) -> Vec<DepotRow> {
        let region = |depot: &DepotRow| self.hosts.region_of(&depot.site);
        let holds =
            |depot: &&DepotRow| snapshot.places.contains(&depot.name) && self.lost_region != Some(&region(depot));
        let mut holders: Vec<DepotRow> = self.hosts.topology.depots.iter().filter(holds).cloned().collect();
        holders.sort_by_key(|depot| region(depot) != self.hosts.region_of(self.site));
        holders
    }

    /// The newest complete snapshot that one of them holds. `snapshots` has the newest first.
    pub(super) fn newest<'s>(&self, snapshots: &'s [SnapshotRow]) -> Option<&'s SnapshotRow> {
        snapshots.iter().find(|it| it.is_complete && !self.holders(it).is_empty())
    }

    /// Opens that snapshot of a source.
    pub(super) fn open_snapshot(
        &self,
        client: &Client,
        coordinator: &mut Coordinator,
        row: &SourceRow,
    ) -> Result<(CatalogSource, SelectedSnapshot), Failure> {
        let mut source = CatalogSource::read(coordinator, row)?;
        source.declare_reader(client, coordinator)?;
        let newest = self.newest(&source.snapshots).ok_or_else(|| {
            let what = format!("no reachable depot holds a complete snapshot of {}", source.name);
            blocked(what, format!("See where its copies are: strongroom snapshots {}", source.name))
        })?;
        let reader = read_from(client, &source, &newest.snapshot, &self.holders(newest))?;
        let selected = SelectedSnapshot::of(reader, &newest.snapshot)?;
        Ok((source, selected))
    }
}
