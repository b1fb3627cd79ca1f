//! The state of one upload to a fixed set of depots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::id::{DepotId, MerkleRoot, PackId};
use strongroom_core::receipt::Receipt;
use strongroom_core::upload::{Load, Opening};
use strongroom_host::uploads::Shipping;
use strongroom_platform::clock::MonotonicTime;
use tokio::sync::Semaphore;

use super::cargo::Cargo;
use super::delivery::Delivery;
use super::speed::Speed;
use crate::group::{Destination, OpenedUpload};
use crate::spool::SourceSpool;

/// What goes to one depot.
pub(super) struct Ship {
    pub(super) load: Shipping<Cargo>,
    pub(super) speed: Speed,
    /// Places of lanes beside the first.
    pub(super) beside: Arc<Semaphore>,
}

/// A delivery under way.
pub(super) struct Round {
    pub(super) opening: Opening,
    pub(super) upload: OpenedUpload,
    pub(super) destinations: BTreeMap<DepotId, Destination>,
    pub(super) ships: BTreeMap<DepotId, Ship>,
    pub(super) delivery: Delivery,
    /// Packs that were handed to the ships, with their roots and the depots that hold them.
    pub(super) packs: BTreeMap<PackId, (MerkleRoot, BTreeSet<DepotId>)>,
    /// The newest manifest that the delivery knows.
    pub(super) newest: u64,
    /// A snapshot that an earlier upload has committed, and with it all before it.
    pub(super) known_committed: u64,
    /// When each depot said something last, or took bytes.
    pub(super) heard: BTreeMap<DepotId, MonotonicTime>,
    /// Since when some depots are behind another one.
    pub(super) waiting_since: Option<MonotonicTime>,
    /// What the spool had removed when this began.
    pub(super) strays_removed: u64,
    /// Whether a depot takes nothing of this upload any more.
    pub(super) is_refused: bool,
}

impl Round {
    /// Whether nothing can come of it any more: what is sent is gone here, a newer upload has taken its place, or a depot
    /// can now take manifests that this one has skipped.
    pub(super) fn is_void(&self, spool: &SourceSpool) -> bool {
        spool.strays_removed() != self.strays_removed
            || (self.is_refused && self.delivery.is_alone())
            || self.delivery.can_fill_gap()
    }

    /// Whether these are its depots, at the addresses that it knows.
    pub(super) fn goes_to(&self, now: &[Destination]) -> bool {
        let is_known =
            |it: &Destination| self.destinations.get(&it.depot).is_some_and(|known| known.address == it.address);
        now.len() == self.destinations.len() && now.iter().all(is_known)
    }

    pub(super) fn load(&mut self, pack: PackId, bytes: u64, root: MerkleRoot, is_in_doubt: bool) {
        self.packs.insert(pack, (root, BTreeSet::new()));
        for ship in self.ships.values() {
            ship.load.add(Load::Pack { pack, root, is_in_doubt }, bytes);
        }
    }

    /// Notes that a depot has a pack; says whether all have it now.
    pub(super) fn is_held_by_all(&mut self, depot: DepotId, pack: PackId) -> bool {
        let ships = self.ships.len();
        self.packs.get_mut(&pack).is_some_and(|(_, holders)| holders.insert(depot) && holders.len() == ships)
    }

    /// Whether a depot's signature is that of its key, over these very packs.
    pub(super) fn is_signed(&self, depot: DepotId, packs: &[PackId], signature: &[u8]) -> bool {
        let roots = packs.iter().map(|pack| Some((*pack, self.packs.get(pack)?.0))).collect::<Option<Vec<_>>>();
        let (Some(roots), Some(destination)) = (roots, self.destinations.get(&depot)) else { return false };
        let Opening { source, epoch, .. } = self.opening;
        let receipt = Receipt::over(destination.key.profile(), depot, source, epoch, &roots);
        receipt.is_signed_by(&destination.key, signature)
    }
}
