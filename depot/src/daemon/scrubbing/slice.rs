//! Scrubs one *slice* of a source: one of the 256 groups into which its files are divided.
//!
//! - A pack's slice number is the first byte of its id.
//! - A manifest's slice number is the lowest byte of its sequence number.
//! - The keyring is in every slice.
//!
//! The files are read from disk, and never modified. A pack that a manifest lists counts as damaged if it is missing.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_core::manifest::{PackRef, Predecessor};
use strongroom_host::chain_of;
use strongroom_platform::clock::pause;
use strongroom_platform::threads::beside;

use crate::backend::BackendError;
use crate::daemon::repositories::StoredSource;
use crate::depot::DepotError;
use crate::server::Damage;
use crate::server::keyrings::StoredKeyring;
use crate::verify::scrub_pack;

/// The scrub pauses after each pack to stay within 20 MB/s, but never for longer than `PAUSE_MAX`.
const BYTES_PER_US: u64 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(3);

const fn of_pack(pack: &PackRef) -> u8 {
    pack.pack.0[0]
}

const fn of_manifest(sequence: u64) -> u8 {
    sequence.to_le_bytes()[0]
}

/// Returns the slices that contain the damaged files.
pub(super) fn of_damage(damage: &Damage) -> impl Iterator<Item = u8> {
    let manifests = damage.manifests.iter().copied().map(of_manifest);
    damage.packs.iter().map(of_pack).chain(manifests).chain(damage.keyring.then_some(0))
}

/// Scrubs a slice, and replaces that slice's entries in `damage` with the new findings. Returns the bytes of intact
/// packs, or `None` if an internal error or an outage of the object store interrupted the scrub.
pub(crate) async fn read(folder: &StoredSource, slice: u8, is_hurried: bool, damage: &mut Damage) -> Option<u64> {
    let (source, looked) = (folder.source, folder.clone());
    let (named, corrupt) = beside(move || read_manifests(&looked, slice)).await.ok()??;
    damage.keyring = corrupt.keyring;
    damage.manifests.retain(|sequence| of_manifest(*sequence) != slice);
    damage.manifests.extend(corrupt.manifests);
    damage.packs.retain(|pack| of_pack(pack) != slice);
    let mut bytes = 0_u64;
    for pack in named {
        let depot = folder.depot.clone();
        let scrubbed = beside(move || scrub_pack(depot.backend().as_ref(), pack.pack, Some(pack.root))).await.ok()?;
        match scrubbed {
            Ok(None) => bytes = bytes.saturating_add(pack.bytes),
            Ok(Some(finding)) => {
                tracing::error!(%source, %finding, finding = "copy_damaged", "a pack is corrupt");
                damage.packs.push(pack);
            }
            Err(error) if error.is_outage() => return interrupted(source, &error),
            // Treating a transient disk error as damage is harmless, because the repair verifies a replacement before
            // it overwrites this pack.
            Err(error) => {
                tracing::error!(%source, pack = %pack.pack, %error, finding = "copy_damaged", "a pack can't be read");
                damage.packs.push(pack);
            }
        }
        if !is_hurried {
            // Leave disk bandwidth for other work.
            pause(Duration::from_micros(pack.bytes / BYTES_PER_US).min(PAUSE_MAX)).await;
        }
    }
    Some(bytes)
}

/// Reads the source's manifests to find the packs that belong to scrub slice `slice`. Returns those packs, and any
/// damage found in the keyring and the manifests. A manifest is verified in full if it belongs to the slice, or lists a
/// pack that does.
fn read_manifests(stored: &StoredSource, slice: u8) -> Option<(Vec<PackRef>, Damage)> {
    let StoredSource { source, depot, local, sequences } = stored;
    if let Some(local) = local {
        local.forget_keys(depot.domain());
    }
    let kept = StoredKeyring::read(depot);
    let is_damaged = match &kept {
        Ok(Some(kept)) => kept.is_damaged(),
        Ok(None) => !sequences.is_empty(),
        Err(DepotError::Backend(error)) if error.is_outage() => return interrupted(*source, error),
        Err(_) => true,
    };
    if is_damaged {
        tracing::error!(%source, finding = "depot_damaged", "a keyring or its spare copy is corrupt or missing");
    }
    let (mut named, mut corrupt) = (BTreeMap::new(), Damage { keyring: is_damaged, ..Damage::default() });
    let collected = match depot.tombstones(*source) {
        Err(error) if error.is_outage() => return interrupted(*source, &error),
        read => read.unwrap_or_default().collected,
    };
    for &sequence in sequences {
        let is_due = of_manifest(sequence) == slice;
        if is_due && let Some(local) = local {
            local.forget_manifest(*source, sequence);
        }
        let read = depot.read_manifest_alone(*source, sequence).and_then(|manifest| {
            let packs = manifest.claimed_head().packs_added.iter().filter(|pack| of_pack(pack) == slice);
            let packs: Vec<PackRef> = packs.copied().collect();
            if let Ok(Some(kept)) = &kept
                && (is_due || !packs.is_empty())
            {
                manifest.verify(kept.keyring.signers(*source), Predecessor::Unchecked)?;
            }
            Ok(packs)
        });
        match read {
            Ok(_) if collected.contains(sequence) => {}
            Ok(packs) => named.extend(packs.into_iter().map(|it| (it.pack, it))),
            Err(DepotError::Backend(error)) if error.is_outage() => return interrupted(*source, &error),
            // The manifest was deleted after it was listed: the source was erased, or this depot's copy was removed as
            // surplus.
            Err(DepotError::Backend(BackendError::NoManifest { .. })) => {}
            Err(error) => {
                tracing::error!(%source, sequence, %error, finding = "copy_damaged", "a manifest is corrupt");
                corrupt.manifests.insert(sequence);
            }
        }
    }
    Some((named.into_values().collect(), corrupt))
}

fn interrupted<T>(source: SourceId, error: &BackendError) -> Option<T> {
    tracing::error!(
        %source,
        error = chain_of(error),
        finding = "depot_damaged",
        "the scrub cannot read from the object store, and will try again"
    );
    None
}
