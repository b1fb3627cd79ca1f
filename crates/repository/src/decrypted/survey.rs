//! Determines which snapshots have all the packs that they need.
//!
//! Only sizes and pack directories are checked; a corrupt frame is detected when it is read. A snapshot that lacks a
//! pack can still be read in part, and safely, because every id is recomputed.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_core::id::{PackId, SnapshotId};
use strongroom_core::manifest::{NeededPacks, VerifiedManifest};
use strongroom_model::failure::{Attempt as _, Failure};

use super::OpenRepository;
use crate::verify::Finding;

/// Whether the snapshot is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// All packs that it needs are there.
    Whole,
    /// An earlier manifest of its source is lost, and with it the list of its packs: all of them are searched.
    Unproven,
    /// Something that it needs is missing or damaged.
    Damaged,
}

impl State {
    /// The display name.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Whole => "can be restored",
            Self::Unproven => "may be restored",
            Self::Damaged => "DAMAGED",
        }
    }
}

/// One snapshot of a survey.
pub struct Surveyed<'a> {
    /// Its manifest.
    pub manifest: &'a VerifiedManifest,
    /// Whether the snapshot is complete.
    pub state: State,
    /// Why it can't be fully restored.
    pub faults: Vec<String>,
}

/// The snapshots of a depot, the oldest first.
pub struct Survey<'a> {
    /// The snapshots.
    pub snapshots: Vec<Surveyed<'a>>,
    /// What is wrong with manifests and chains.
    pub findings: &'a [Finding],
}

impl<'a> Survey<'a> {
    /// Compares the manifests with the stored packs.
    pub fn of(repository: &'a OpenRepository) -> Result<Self, Failure> {
        let packs = Packs::of(repository)?;
        let manifests = repository.manifests();
        manifests.read_all()?;
        let mut surveyed: BTreeMap<SnapshotId, Surveyed<'a>> = BTreeMap::new();
        for source in manifests.sources() {
            manifests.follow_packs(source, |manifest, needed| {
                let mut faults = needed.map_or_default(|needed| packs.faults(needed));
                faults.extend(
                    manifest.missing_base().map(|it| format!("manifest {it} is needed but missing or damaged")),
                );
                let state = match (needed, faults.is_empty()) {
                    (None, true) => State::Unproven,
                    (Some(_), true) => State::Whole,
                    (_, false) => State::Damaged,
                };
                surveyed.insert(manifest.head().snapshot, Surveyed { manifest, state, faults });
            });
        }
        let by_time = manifests.by_time().into_iter();
        let snapshots = by_time.filter_map(|manifest| surveyed.remove(&manifest.head().snapshot)).collect();
        Ok(Self { snapshots, findings: manifests.findings() })
    }

    /// One snapshot.
    pub fn get(&self, snapshot: SnapshotId) -> Option<&Surveyed<'a>> {
        self.snapshots.iter().find(|surveyed| surveyed.manifest.head().snapshot == snapshot)
    }
}

/// The packs that are there.
struct Packs {
    bytes: BTreeMap<PackId, u64>,
    unreadable: BTreeMap<PackId, String>,
}

impl Packs {
    fn of(repository: &OpenRepository) -> Result<Self, Failure> {
        let listed = repository.depot().backend().list_packs().attempt(|| "can't list the depot's packs")?;
        let unreadable =
            repository.decryptor().find_unreadable()?.iter().map(|(pack, error)| (*pack, error.to_string()));
        Ok(Self {
            bytes: listed.items.iter().map(|stored| (stored.pack, stored.bytes)).collect(),
            unreadable: unreadable.collect(),
        })
    }

    /// What is wrong with the packs that a snapshot needs.
    fn faults(&self, needed: &NeededPacks) -> Vec<String> {
        let fault = |pack: PackId, expected: u64| {
            let finding = match (self.bytes.get(&pack), self.unreadable.get(&pack)) {
                (None, _) => Finding::MissingPack { pack, bytes: expected },
                (Some(found), _) if *found != expected => Finding::WrongSize { pack, expected, found: *found },
                (Some(_), Some(why)) => Finding::UnreadablePack { pack, why: why.clone() },
                (Some(_), None) => return None,
            };
            Some(finding.to_string())
        };
        needed.packs().filter_map(|needed| fault(needed.pack, needed.bytes)).collect()
    }
}
