//! Scrub: checks every pack against its Merkle root. Needs no key, and bypasses the page cache.

use std::collections::BTreeMap;

use strongroom_core::id::{MerkleRoot, PackId};
use strongroom_core::manifest::PackRef;
use strongroom_core::upload::{PackCheck, PackCheckError};

use super::Finding;
use crate::backend::{BackendError, RepositoryReader};
use crate::depot::Depot;

/// Bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// The result of a scrub.
#[derive(Debug, Default)]
pub struct Scrubbed {
    /// Packs that were read.
    pub packs: usize,
    /// Bytes that were read.
    pub bytes: u64,
    /// What is wrong.
    pub findings: Vec<Finding>,
}

/// Reads every pack. `known` has the roots from the manifests; `progress` is called with each pack and its size.
pub fn scrub(
    depot: &Depot,
    known: &[PackRef],
    progress: &mut dyn FnMut(PackId, u64),
) -> Result<Scrubbed, BackendError> {
    let known: BTreeMap<PackId, MerkleRoot> = known.iter().map(|pack| (pack.pack, pack.root)).collect();
    let mut scrubbed = Scrubbed::default();
    for pack in depot.backend().list_packs()?.items {
        let known = known.get(&pack.pack).copied();
        // The listing just succeeded, so a read error is specific to this pack.
        let finding = scrub_pack(depot.backend().as_ref(), pack.pack, known)
            .unwrap_or_else(|error| Some(Finding::UnreadablePack { pack: pack.pack, why: error.to_string() }));
        scrubbed.findings.extend(finding);
        scrubbed.packs += 1;
        scrubbed.bytes += pack.bytes;
        progress(pack.pack, pack.bytes);
    }
    Ok(scrubbed)
}

/// Compares one pack's Merkle root with its trailer and its manifest.
pub fn scrub_pack(
    backend: &dyn RepositoryReader,
    pack: PackId,
    known: Option<MerkleRoot>,
) -> Result<Option<Finding>, BackendError> {
    let source = backend.open_pack(pack)?;
    source.forget();
    let bytes = source.bytes()?;
    let damaged = |unfit: PackCheckError| Ok(Some(Finding::DamagedPack { pack, what: unfit.what() }));
    let mut check = match PackCheck::new(pack, None, bytes) {
        Ok(check) => check,
        Err(unfit) => return damaged(unfit),
    };
    let mut buffer = vec![0; READ_BYTES];
    let mut at = 0;
    while at < bytes {
        let len = usize::try_from(bytes - at).unwrap_or(READ_BYTES).min(READ_BYTES);
        let Some(part) = buffer.get_mut(..len) else { break };
        source.read_at(at, part)?;
        if let Err(unfit) = check.feed(part) {
            return damaged(unfit);
        }
        at += len as u64;
    }
    match check.finish() {
        Err(unfit) => damaged(unfit),
        Ok(root) if known.is_some_and(|known| known != root) => {
            Ok(Some(Finding::DamagedPack { pack, what: "its Merkle root does not match the manifests" }))
        }
        Ok(_) => Ok(None),
    }
}
