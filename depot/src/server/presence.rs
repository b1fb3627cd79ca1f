//! Looks up which packs of a source are stored in this depot, so that an agent need not send them again.
//!
//! An agent may delete its own copy of a pack that is reported as present. The depot therefore always checks the pack's
//! file before it reports the pack as present. It may report a pack as absent from in-memory state alone, because a
//! mistake then only makes the agent send the pack again.

use std::thread;

use strongroom_core::id::{MerkleRoot, PackId, SourceId};
use strongroom_core::pack::{PackHeader, ROOT_LEN};
use strongroom_core::upload::{DATA_BYTES_MAX, Found};

use super::Refusal;
use crate::backend::{Backend, BackendError, PackSource};

/// A partially received pack is resumed from its length rounded down to a multiple of this size, because its last bytes
/// may not have reached the disk.
const PART_BYTES: u64 = 4 * DATA_BYTES_MAX as u64;
/// A lookup of at least this many packs is split across threads, and skips the disk for packs known to be absent.
pub(super) const BULK_LOOKUP_MIN: usize = 256;
const THREADS_MAX: usize = 8;

/// A lookup of one source's packs in a backend.
#[derive(Clone, Copy)]
pub(super) struct Presence<'a> {
    pub(super) backend: &'a dyn Backend,
    pub(super) source: SourceId,
    /// Whether the depot may hold partially received packs of the source.
    pub(super) has_parts: bool,
}

impl Presence<'_> {
    /// Looks up each pack by id and expected root, and returns the results in the same order.
    pub(super) fn of(self, packs: &[(PackId, MerkleRoot)]) -> Vec<Result<Found, Refusal>> {
        if packs.len() < BULK_LOOKUP_MIN {
            return packs.iter().map(|(pack, root)| self.of_pack(*pack, *root)).collect();
        }
        let threads = thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        let mut shares = packs.chunks(packs.len().div_ceil(threads));
        let own = shares.next().unwrap_or_default();
        thread::scope(|scope| {
            let begin = |share| (share, thread::Builder::new().spawn_scoped(scope, move || self.of_share(share)));
            let others: Vec<_> = shares.map(begin).collect();
            let mut found = self.of_share(own);
            for (share, other) in others {
                // If a thread failed to start or panicked, look up its packs on the current thread.
                found.extend(other.ok().and_then(|other| other.join().ok()).unwrap_or_else(|| self.of_share(share)));
            }
            found
        })
    }

    fn of_share(self, packs: &[(PackId, MerkleRoot)]) -> Vec<Result<Found, Refusal>> {
        let look_up = |&(pack, root)| {
            if self.backend.is_known_absent(pack) { self.of_part(pack) } else { self.of_pack(pack, root) }
        };
        packs.iter().map(look_up).collect()
    }

    fn of_pack(self, pack: PackId, root: MerkleRoot) -> Result<Found, Refusal> {
        match self.backend.open_pack(pack) {
            Ok(stored) if identify(stored.as_ref())? == Some((self.source, root)) => Ok(Found::Whole(root)),
            Ok(_) => Ok(Found::Nothing),
            Err(BackendError::NoPack { .. }) => self.of_part(pack),
            Err(error) => Err(error.into()),
        }
    }

    fn of_part(self, pack: PackId) -> Result<Found, Refusal> {
        if !self.has_parts {
            return Ok(Found::Nothing);
        }
        let part = self.backend.open_part(self.source, pack)?.map(|part| part.bytes()).transpose()?;
        let kept = part.unwrap_or_default().saturating_sub(1) / PART_BYTES * PART_BYTES;
        Ok(if kept == 0 { Found::Nothing } else { Found::Part(kept) })
    }
}

/// Reads the source id from a stored pack's header, and the Merkle root from its last bytes. A pack under its final
/// name is always complete.
pub(super) fn identify(stored: &dyn PackSource) -> Result<Option<(SourceId, MerkleRoot)>, BackendError> {
    let bytes = stored.bytes()?;
    let Some(end) = bytes.checked_sub(ROOT_LEN as u64) else { return Ok(None) };
    let mut header = vec![0; usize::try_from(bytes).map_or(PackHeader::LEN_MAX, |len| len.min(PackHeader::LEN_MAX))];
    let mut root = [0; ROOT_LEN];
    stored.read_at(0, &mut header)?;
    stored.read_at(end, &mut root)?;
    Ok(PackHeader::parse(&header).ok().map(|header| (header.identity.source, MerkleRoot(root))))
}
