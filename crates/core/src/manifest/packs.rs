//! Computes the packs that a snapshot needs, by applying each manifest head's added and dropped packs in sequence.

use std::collections::BTreeMap;

use super::ManifestError;
use super::head::{ManifestHead, PackRef};
use crate::id::PackId;

/// All packs that a snapshot needs, including the packs that hold the bases of its deltas. The set describes the
/// manifest head most recently passed to `apply`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NeededPacks(BTreeMap<PackId, PackRef>);

impl NeededPacks {
    /// Creates an empty set, to which no manifest head has been applied yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds and drops the packs that the next manifest's head lists. If those changes are inconsistent with this set,
    /// returns an error and changes nothing.
    pub fn apply(&mut self, head: &ManifestHead) -> Result<(), ManifestError> {
        let broken = |pack| Err(ManifestError::BrokenPackList { pack });
        let is_known = |pack: &PackId| !head.restarts_packs && self.0.contains_key(pack);
        if let Some(pack) = head.packs_dropped.iter().find(|pack| !is_known(pack)) {
            return broken(*pack);
        }
        let is_dropped = |pack: &PackId| head.packs_dropped.binary_search(pack).is_ok();
        if let Some(pack) = head.packs_added.iter().find(|new| is_known(&new.pack) && !is_dropped(&new.pack)) {
            return broken(pack.pack);
        }
        if head.restarts_packs {
            self.0.clear();
        }
        for pack in &head.packs_dropped {
            self.0.remove(pack);
        }
        self.0.extend(head.packs_added.iter().map(|pack| (pack.pack, *pack)));
        Ok(())
    }

    /// The packs that the next head must add and drop to turn this set into `needed`.
    pub fn difference(&self, needed: &[PackRef]) -> (Vec<PackRef>, Vec<PackId>) {
        let needed: BTreeMap<PackId, PackRef> = needed.iter().map(|pack| (pack.pack, *pack)).collect();
        let added = needed.values().filter(|pack| !self.0.contains_key(&pack.pack)).copied().collect();
        let dropped = self.0.keys().filter(|pack| !needed.contains_key(pack)).copied().collect();
        (added, dropped)
    }

    /// The packs, ascending by id.
    pub fn packs(&self) -> impl ExactSizeIterator<Item = &PackRef> {
        self.0.values()
    }

    /// Whether a pack is needed.
    pub fn contains(&self, pack: PackId) -> bool {
        self.0.contains_key(&pack)
    }
}
