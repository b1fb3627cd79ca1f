//! The file in which a depot records that snapshots were forgotten, so that their absence is not taken for damage.
//!
//! It is a copy of what the coordinator knows, and is written before anything is deleted. A depot deletes only what
//! an order names, never what this file does.

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::SourceId;
use strongroom_core::merkle::labelled_hash;
use strongroom_retention::Sequences;
use strongroom_retention::order::Tombstones;

use crate::Depot;
use crate::backend::BackendError;

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct File {
    version: u32,
    #[serde(flatten)]
    tombstones: Tombstones,
    checksum: String,
}

fn checksum(profile: CipherSuite, source: SourceId, tombstones: &Tombstones) -> String {
    let mut bytes = source.as_bytes().to_vec();
    for ranges in [tombstones.forgotten.ranges(), tombstones.collected.ranges()] {
        let numbers = ranges.iter().flat_map(|(first, last)| [*first, *last]);
        bytes.extend(std::iter::once(ranges.len() as u64).chain(numbers).flat_map(u64::to_be_bytes));
    }
    hex::encode(labelled_hash(profile, "tombstones", &bytes))
}

impl Depot {
    /// A source's tombstones. A corrupt file counts as none, and is replaced by the next collection.
    pub fn tombstones(&self, source: SourceId) -> Result<Tombstones, BackendError> {
        let Some(bytes) = self.backend().read_tombstones(source)? else { return Ok(Tombstones::default()) };
        let is_intact =
            |it: &File| it.version == VERSION && it.checksum == checksum(self.profile(), source, &it.tombstones);
        let file = serde_json::from_slice(&bytes).ok().filter(is_intact);
        if file.is_none() {
            tracing::warn!(%source, "the tombstones of a source are corrupt");
        }
        Ok(file.map_or_default(|it| it.tombstones))
    }

    /// Stores a source's tombstones if they differ. What was collected stays so, even if the coordinator has lost that.
    pub fn update_tombstones(&self, source: SourceId, ordered: &Tombstones) -> Result<(), BackendError> {
        let stored = self.tombstones(source)?;
        let collected = stored.collected.union(&ordered.collected);
        let tombstones = Tombstones { forgotten: ordered.forgotten.union(&collected), collected };
        if tombstones == stored { Ok(()) } else { self.write_tombstones(source, tombstones) }
    }

    /// Records that a collected snapshot is stored again, with all its files.
    #[doc(hidden)]
    pub fn remove_tombstone(&self, source: SourceId, sequence: u64) -> Result<(), BackendError> {
        let (Tombstones { forgotten, collected }, one) =
            (self.tombstones(source)?, Sequences::range(sequence, sequence));
        self.write_tombstones(
            source,
            Tombstones { forgotten: forgotten.without(&one), collected: collected.without(&one) },
        )
    }

    fn write_tombstones(&self, source: SourceId, tombstones: Tombstones) -> Result<(), BackendError> {
        let file = File { version: VERSION, checksum: checksum(self.profile(), source, &tombstones), tombstones };
        self.backend().put_tombstones(source, &serde_json::to_vec(&file).unwrap_or_default())
    }
}
