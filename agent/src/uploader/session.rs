//! The state of one upload to a fixed set of depots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::id::{DepotId, MerkleRoot, PackId};
use strongroom_core::receipt::Receipt;
use strongroom_core::upload::{Opening, UploadItem};
use strongroom_host::uploads::Shipping;
use strongroom_platform::clock::MonotonicTime;
use tokio::sync::Semaphore;

use super::delivery::Delivery;
use super::speed::Speed;
use super::spool_reader::SpoolReader;
use crate::group::{Destination, OpenedUpload};
use crate::spool::SourceSpool;

/// The upload to one depot.
pub(super) struct DepotUpload {
    pub(super) load: Shipping<SpoolReader>,
    pub(super) speed: Speed,
    /// Permits for extra connections.
    pub(super) extra_connections: Arc<Semaphore>,
}

/// An upload in progress.
pub(super) struct UploadSession {
    pub(super) opening: Opening,
    pub(super) upload: OpenedUpload,
    pub(super) destinations: BTreeMap<DepotId, Destination>,
    pub(super) transfers: BTreeMap<DepotId, DepotUpload>,
    pub(super) delivery: Delivery,
    /// The packs that were queued for upload, with their roots and the depots that hold them.
    pub(super) packs: BTreeMap<PackId, (MerkleRoot, BTreeSet<DepotId>)>,
    /// The sequence number of the newest manifest in `delivery`.
    pub(super) newest: u64,
    /// The sequence number up to which an earlier upload is known to have committed all snapshots.
    pub(super) known_committed: u64,
    /// When each depot last responded or accepted bytes.
    pub(super) heard: BTreeMap<DepotId, MonotonicTime>,
    /// When some depot began to lag behind another depot; `None` while no depot lags.
    pub(super) waiting_since: Option<MonotonicTime>,
    /// The spool's `strays_removed` counter when this session began. A change means that the packs of a failed backup
    /// have since been deleted.
    pub(super) strays_removed: u64,
    /// Whether a depot has refused the rest of this upload.
    pub(super) is_refused: bool,
}

impl UploadSession {
    /// Whether the session must restart: queued packs were removed from the spool, a newer upload has fenced this one,
    /// or a depot can now accept manifests that this session skipped.
    pub(super) fn is_obsolete(&self, spool: &SourceSpool) -> bool {
        spool.strays_removed() != self.strays_removed
            || (self.is_refused && self.delivery.all_unavailable())
            || self.delivery.can_fill_gap()
    }

    /// Whether the session uploads to exactly these depots, at these addresses.
    pub(super) fn has_destinations(&self, now: &[Destination]) -> bool {
        let is_known =
            |it: &Destination| self.destinations.get(&it.depot).is_some_and(|known| known.address == it.address);
        now.len() == self.destinations.len() && now.iter().all(is_known)
    }

    pub(super) fn load(&mut self, pack: PackId, bytes: u64, root: MerkleRoot, is_in_doubt: bool) {
        self.packs.insert(pack, (root, BTreeSet::new()));
        for transfer in self.transfers.values() {
            transfer.load.add(UploadItem::Pack { pack, root, is_in_doubt }, bytes);
        }
    }

    /// Records that a depot has a pack. Returns whether all depots now have it.
    pub(super) fn is_held_by_all(&mut self, depot: DepotId, pack: PackId) -> bool {
        let transfers = self.transfers.len();
        self.packs.get_mut(&pack).is_some_and(|(_, holders)| holders.insert(depot) && holders.len() == transfers)
    }

    /// Verifies a depot's receipt signature for exactly these packs.
    pub(super) fn is_signed(&self, depot: DepotId, packs: &[PackId], signature: &[u8]) -> bool {
        let roots = packs.iter().map(|pack| Some((*pack, self.packs.get(pack)?.0))).collect::<Option<Vec<_>>>();
        let (Some(roots), Some(destination)) = (roots, self.destinations.get(&depot)) else { return false };
        let Opening { source, epoch, .. } = self.opening;
        let receipt = Receipt::over(destination.key.profile(), depot, source, epoch, &roots);
        receipt.is_signed_by(&destination.key, signature)
    }
}
