//! Writes incoming packs and manifests to a depot's storage.
//!
//! Each object is checked before it gets its final name. A pack must match its header and its root, and belong to the
//! upload's source. A manifest must be signed, and the files that it needs must already be stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{MerkleRoot, PackId, SourceId};
use strongroom_core::manifest::{Predecessor, UnverifiedManifest, VerifiedManifest};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::upload::{DATA_BYTES_MAX, Found, Object, PackCheck, PackCheckError, TransferId};
use strongroom_host::chain_of;
use strongroom_platform::disk::DiskError;

use super::presence::{Presence, identify};
use super::{Capacity, Limits, Refusal, ServerContext};
use crate::backend::{BackendError, PackSink};
use crate::depot::{Depot, DepotError};
use crate::verify::scrub_pack;

/// Maximum number of partially received packs that are kept for a source.
const PARTS_MAX: usize = 64;

impl From<DiskError> for Refusal {
    fn from(error: DiskError) -> Self {
        BackendError::from(error).into()
    }
}

impl From<BackendError> for Refusal {
    fn from(error: BackendError) -> Self {
        match (&error, error.code()) {
            // An outage of this depot's object store is not the peer's fault. Answer `Busy`, so that the peer retries
            // and no incident is reported against it.
            (BackendError::Store(_), code) if error.is_outage() || code == Code::DepotUnreachable => {
                Self::new(Code::Busy, chain_of(&error))
            }
            (BackendError::Store(_), code) => Self::new(code, chain_of(&error)),
            (_, code) => Self::new(code, error.to_string()),
        }
    }
}

impl From<DepotError> for Refusal {
    fn from(error: DepotError) -> Self {
        match error {
            DepotError::Backend(error) => error.into(),
            error => Self::new(error.code(), error.to_string()),
        }
    }
}

impl From<PackCheckError> for Refusal {
    fn from(unfit: PackCheckError) -> Self {
        Self::new(Code::Damaged, format!("a pack is invalid: {unfit}"))
    }
}

/// The space that a source may still use in this depot.
pub(super) struct Budget {
    limits: Limits,
    capacity: Arc<Capacity>,
    /// The bytes that the source uses in this depot. They are counted only if the depot has a per-source size limit.
    pub(super) held: u64,
    /// The bytes left under the quota of the source's backup policy, if it has a quota.
    pub(super) quota_left: Option<u64>,
}

impl Budget {
    /// The budget of an empty source without a quota.
    pub(super) fn of(site: &ServerContext) -> Self {
        Self { limits: site.limits, capacity: Arc::clone(&site.capacity), held: 0, quota_left: None }
    }

    /// Reserves space for a pack or journal segment, or refuses it.
    pub(super) fn reserve(&self, depot: &Depot, bytes: u64) -> Result<(), Refusal> {
        if self.quota_left == Some(0) {
            return Err(Refusal::new(Code::NoSpace, strongroom_core::contract::QUOTA_REACHED));
        }
        let wanted = self.limits.free_bytes_min.saturating_add(bytes);
        if depot.backend().free_bytes().is_some_and(|free| free < wanted) {
            self.capacity.set_refused(bytes);
            return Err(Refusal::new(Code::NoSpace, "this depot's volume has no space for more packs"));
        }
        if self.limits.source_bytes_max.is_some_and(|most| self.held.saturating_add(bytes) > most) {
            return Err(Refusal::new(Code::NoSpace, "the source has reached its quota in this depot"));
        }
        if !self.capacity.reserve(bytes) {
            return Err(Refusal::new(
                Code::NoSpace,
                "this depot has reached its capacity (capacity_bytes in its config.toml)",
            ));
        }
        Ok(())
    }
}

/// The objects (packs, manifests and keyrings) that one upload is receiving.
pub(super) struct Arrivals {
    depot: Depot,
    source: SourceId,
    budget: Budget,
    /// Whether the depot may hold partially received packs of the source.
    has_parts: bool,
    in_progress: BTreeMap<TransferId, Arrival>,
}

/// A pack, manifest or keyring that is being received, or has been received and is not stored yet.
pub(super) enum Arrival {
    Pack(Box<PackArrival>),
    Manifest { sequence: u64, bytes: Vec<u8> },
    Keyring(Vec<u8>),
}

pub(super) struct PackArrival {
    pack: PackId,
    bytes: u64,
    sink: Box<dyn PackSink>,
    check: PackCheck,
    /// Whether the transfer resumed from a partial pack.
    is_resumed: bool,
}

impl Arrivals {
    /// Creates an empty set of incoming objects. If earlier uploads left more than `PARTS_MAX` partially received
    /// packs, the excess is deleted.
    pub(super) fn new(depot: Depot, source: SourceId, site: &ServerContext) -> Self {
        let parts = depot.backend().limit_parts(source, PARTS_MAX).unwrap_or_else(|error| {
            tracing::warn!(%source, %error, "failed to remove incomplete packs");
            PARTS_MAX
        });
        let held = site.limits.source_bytes_max.map_or(0, |_| bytes_of(&depot));
        Self {
            depot,
            source,
            budget: Budget { held, ..Budget::of(site) },
            has_parts: parts > 0,
            in_progress: BTreeMap::new(),
        }
    }

    /// Limits the upload to `quota_left` bytes, if given.
    pub(super) fn within(self, quota_left: Option<u64>) -> Self {
        Self { budget: Budget { quota_left, ..self.budget }, ..self }
    }

    /// Looks up packs by id and expected root. A stored pack with a different root is corrupt or is a different pack.
    /// Such a pack is reported as absent, and [`PackArrival::keep`] distinguishes the two cases when the agent sends it
    /// again.
    pub(super) fn look_up(&self, packs: &[(PackId, MerkleRoot)]) -> Vec<Result<Found, Refusal>> {
        Presence { backend: self.depot.backend().as_ref(), source: self.source, has_parts: self.has_parts }.of(packs)
    }

    /// Starts receiving an object whose first `kept` bytes are already stored, and reserves space for a pack.
    pub(super) fn begin(&mut self, intake: TransferId, object: Object, bytes: u64, kept: u64) -> Result<(), Refusal> {
        let arrival = match object {
            Object::Manifest(sequence) => Arrival::Manifest { sequence, bytes: Vec::new() },
            Object::Keyring => Arrival::Keyring(Vec::new()),
            Object::Pack(pack) => {
                let mut check = PackCheck::new(pack, Some(self.source), bytes)?;
                self.budget.reserve(&self.depot, bytes - kept)?;
                self.budget.held = self.budget.held.saturating_add(bytes);
                self.budget.quota_left = self.budget.quota_left.map(|left| left.saturating_sub(bytes));
                self.has_parts = true;
                if kept > 0
                    && let Err(refusal) = self.check_stored_prefix(pack, kept, &mut check)
                {
                    self.discard_part(pack);
                    return Err(Refusal::new(Code::Busy, format!("a partly uploaded pack is unusable: {refusal}")));
                }
                let sink = self.depot.backend().receive_pack(self.source, pack, kept)?;
                Arrival::Pack(Box::new(PackArrival { pack, bytes, sink, check, is_resumed: kept > 0 }))
            }
        };
        self.in_progress.insert(intake, arrival);
        Ok(())
    }

    /// Discards an invalid partial pack, which would otherwise block every later upload of that pack.
    fn discard_part(&self, pack: PackId) {
        drop(self.depot.backend().receive_pack(self.source, pack, 0));
    }

    /// Feeds the stored prefix of a pack to `check`, as if it had just been received.
    fn check_stored_prefix(&self, pack: PackId, kept: u64, check: &mut PackCheck) -> Result<(), Refusal> {
        let part = self.depot.backend().open_part(self.source, pack)?.ok_or(BackendError::NoPack { pack })?;
        // Evict the file from the page cache, because after a failed sync the cached pages may differ from the disk.
        part.forget();
        let mut at = 0;
        while at < kept {
            let len = usize::try_from(kept - at).map_or(DATA_BYTES_MAX, |left| left.min(DATA_BYTES_MAX));
            let mut piece = vec![0; len];
            part.read_at(at, &mut piece)?;
            check.feed(&piece)?;
            at += len as u64;
        }
        Ok(())
    }

    /// Appends bytes to an object.
    pub(super) fn write(&mut self, intake: TransferId, piece: &[u8]) -> Result<(), Refusal> {
        match self.in_progress.get_mut(&intake) {
            Some(Arrival::Pack(arrival)) => {
                if let Err(unfit) = arrival.check.feed(piece) {
                    let pack = arrival.pack;
                    self.in_progress.remove(&intake);
                    self.discard_part(pack);
                    return Err(unfit.into());
                }
                let written = arrival.sink.write(piece);
                if written.is_err() {
                    // Abandon the pack so that it can't be committed. If the failed write was the last piece, `check`
                    // has seen every byte and would accept the incomplete file.
                    self.in_progress.remove(&intake);
                }
                Ok(written?)
            }
            Some(Arrival::Manifest { bytes, .. } | Arrival::Keyring(bytes)) => {
                bytes.extend_from_slice(piece);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Removes and returns an object that is complete or abandoned.
    pub(super) fn take(&mut self, intake: TransferId) -> Option<Arrival> {
        self.in_progress.remove(&intake)
    }
}

impl PackArrival {
    /// Stores the pack durably, replacing any existing file, if it has the expected root. Otherwise discards it.
    pub(super) fn replace(self, depot: &Depot, source: SourceId, root: MerkleRoot) -> Result<(), Refusal> {
        let Self { pack, sink, check, .. } = self;
        if !matches!(check.finish(), Ok(found) if found == root) {
            drop(sink);
            drop(depot.backend().receive_pack(source, pack, 0));
            return Err(Refusal::new(Code::Damaged, format!("the data received for pack {pack} is a different pack")));
        }
        let backend = depot.backend();
        if depot.keeps_replaced_files()
            && let Ok(stored) = backend.open_pack(pack)
            && scrub_pack(backend.as_ref(), pack, None)?.is_none()
            && identify(stored.as_ref())? != Some((source, root))
        {
            let what = format!("this depot has a deletion delay, and refuses to replace the intact pack {pack}");
            return Err(Refusal::new(Code::Damaged, what));
        }
        Ok(sink.commit_replacing()?)
    }

    /// Stores the pack durably under its final name. If a file of that name exists, it must be identical or corrupt. An
    /// invalid pack is discarded entirely, including any prefix kept from an earlier transfer: the prefix may have been
    /// corrupted on this depot, and the agent may send the whole pack again.
    pub(super) fn keep(self, depot: &Depot, source: SourceId) -> Result<MerkleRoot, Refusal> {
        let Self { pack, bytes, sink, check, is_resumed } = self;
        let root = match check.finish() {
            Ok(root) => root,
            Err(unfit) => {
                drop(sink);
                drop(depot.backend().receive_pack(source, pack, 0));
                let damaged_here = || Refusal::new(Code::Busy, "a partly uploaded pack is corrupt: send it again");
                return Err(if is_resumed { damaged_here() } else { unfit.into() });
            }
        };
        match sink.commit() {
            Ok(()) => Ok(root),
            Err(BackendError::PackExists { .. }) => {
                let another =
                    || Refusal::new(Code::Damaged, format!("pack {pack} already exists with different contents"));
                // If the existing pack can't be read, answer `Busy` instead of replacing it, because it may still be
                // intact.
                let found = scrub_pack(depot.backend().as_ref(), pack, None);
                if found.map_err(|error| Refusal::new(Code::Busy, error.to_string()))?.is_none() {
                    let stored = identify(depot.backend().open_pack(pack)?.as_ref())?;
                    drop(depot.backend().receive_pack(source, pack, 0));
                    return if stored == Some((source, root)) { Ok(root) } else { Err(another()) };
                }
                if named_root(depot, source, pack)?.is_some_and(|named| named != root) {
                    return Err(another());
                }
                tracing::warn!(%pack, "a corrupt pack is replaced with the agent's copy");
                depot.backend().receive_pack(source, pack, bytes)?.commit_replacing()?;
                Ok(root)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the root that a stored manifest lists for a pack. It may read all of the source's manifests.
fn named_root(depot: &Depot, source: SourceId, pack: PackId) -> Result<Option<MerkleRoot>, DepotError> {
    for (_, read) in depot.read_manifests(source, depot.sequences(source)?) {
        let manifest = match read {
            Err(BackendError::NoManifest { .. }) => continue,
            read => UnverifiedManifest::parse(&read?)?,
        };
        if let Some(named) = manifest.claimed_head().packs_added.iter().find(|named| named.pack == pack) {
            return Ok(Some(named.root));
        }
    }
    Ok(None)
}

/// Parses a manifest, which must be signed by one of the source's keys and have the expected source and sequence
/// number.
pub(super) fn verify_manifest(
    signers: &[VerifyingKey],
    (source, sequence): (SourceId, u64),
    bytes: &[u8],
) -> Result<VerifiedManifest, Refusal> {
    let manifest = UnverifiedManifest::parse(bytes).and_then(|it| it.verify(signers, Predecessor::Unchecked));
    let manifest = manifest.map_err(DepotError::from)?;
    let head = manifest.head();
    if head.source != source || head.sequence != sequence {
        return Err(Refusal::new(Code::Damaged, "a manifest has a different source or sequence number than declared"));
    }
    Ok(manifest)
}

/// Checks that a received manifest may be stored. Everything that its snapshot needs must be stored already: the packs
/// that it adds and, for an increment, the previous manifest. The previous manifest passed this same check, so the rest
/// of the chain is covered.
pub(super) fn check_manifest(
    depot: &Depot,
    signers: &[VerifyingKey],
    (source, sequence): (SourceId, u64),
    bytes: &[u8],
) -> Result<VerifiedManifest, Refusal> {
    let manifest = verify_manifest(signers, (source, sequence), bytes)?;
    let head = manifest.head();
    if !head.restarts_packs && !has_manifest(depot, source, sequence.saturating_sub(1))? {
        let what = format!("this depot lacks the manifest before {sequence} and must replicate it first");
        return Err(Refusal::new(Code::ChainGap, what));
    }
    for pack in &head.packs_added {
        let stored = match depot.backend().open_pack(pack.pack) {
            Err(BackendError::NoPack { .. }) if depot.tombstones(source)?.collected.contains(sequence) => break,
            opened => opened?,
        };
        if identify(stored.as_ref())? != Some((source, pack.root)) || stored.bytes()? != pack.bytes {
            let what = format!("the manifest's pack {} differs from the stored one", pack.pack);
            return Err(Refusal::new(Code::Damaged, what));
        }
    }
    Ok(manifest)
}

/// Returns the total size of a source's packs, or 0 if they can't be listed. Uploads fail in that case anyway.
pub(super) fn bytes_of(depot: &Depot) -> u64 {
    depot.backend().list_packs().map_or_default(|packs| packs.items.iter().map(|pack| pack.bytes).sum())
}

/// Whether a manifest is stored. A stored manifest implies that all the files that its snapshot needs are stored too.
pub(super) fn has_manifest(depot: &Depot, source: SourceId, sequence: u64) -> Result<bool, BackendError> {
    match depot.backend().read_manifest(source, sequence) {
        Ok(_) => Ok(true),
        Err(BackendError::NoManifest { .. }) => Ok(sequence == 0),
        Err(error) => Err(error),
    }
}

/// Whether a snapshot is collected, and its manifest need not be stored.
pub(super) fn is_prunable(depot: &Depot, source: SourceId, sequence: u64) -> Result<bool, BackendError> {
    Ok(depot.tombstones(source)?.prunable().contains(sequence))
}
