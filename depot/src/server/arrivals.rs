//! Packs and manifests on their way into a depot's files.
//!
//! Owns what is written where, and the checks before anything gets its name: a pack must be what its header and its root
//! say, and of the source that it is brought for; a manifest must be signed, and may not come before what it needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{MerkleRoot, PackId, SourceId};
use strongroom_core::manifest::{Predecessor, UnverifiedManifest, VerifiedManifest};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::upload::{DATA_BYTES_MAX, Found, Intake, Object, PackCheck, Unfit};
use strongroom_host::chain_of;
use strongroom_platform::disk::DiskError;

use super::presence::{Presence, identify};
use super::{Capacity, Limits, Refusal, Site};
use crate::backend::{BackendError, PackSink};
use crate::depot::{Depot, DepotError};
use crate::verify::scrub_pack;

/// Parts that a source may leave behind.
const PARTS_MAX: usize = 64;

impl From<DiskError> for Refusal {
    fn from(error: DiskError) -> Self {
        BackendError::from(error).into()
    }
}

impl From<BackendError> for Refusal {
    fn from(error: BackendError) -> Self {
        match (&error, error.code()) {
            // The peer should try again, and must not be reported for an outage of this depot's store.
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

impl From<Unfit> for Refusal {
    fn from(unfit: Unfit) -> Self {
        Self::new(Code::Damaged, format!("a pack is invalid: {unfit}"))
    }
}

/// The space that a source may still use in this depot.
pub(super) struct Budget {
    limits: Limits,
    capacity: Arc<Capacity>,
    /// The bytes that the source has here; counted only if the depot limits them.
    pub(super) held: u64,
    /// What the quota of its policy still allows, if it has one.
    pub(super) quota_left: Option<u64>,
}

impl Budget {
    /// The budget of an empty source without a quota.
    pub(super) fn of(site: &Site) -> Self {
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

/// What is arriving of one upload.
pub(super) struct Arrivals {
    depot: Depot,
    source: SourceId,
    budget: Budget,
    /// Whether there may be parts of packs that did not arrive as a whole.
    has_parts: bool,
    under_way: BTreeMap<Intake, Arrival>,
}

/// An object whose bytes are coming in, or have come.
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
    /// Whether its first bytes were here already.
    is_resumed: bool,
}

impl Arrivals {
    /// None yet. What uploads before have left is looked through.
    pub(super) fn new(depot: Depot, source: SourceId, site: &Site) -> Self {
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
            under_way: BTreeMap::new(),
        }
    }

    /// The same, which accepts only so many bytes, if a number is given.
    pub(super) fn within(self, quota_left: Option<u64>) -> Self {
        Self { budget: Budget { quota_left, ..self.budget }, ..self }
    }

    /// What there is of packs, each of which is to end with a root. One that ends with another has rotted, or is another: it
    /// counts as nothing, and [`PackArrival::keep`] tells which.
    pub(super) fn look(&self, packs: &[(PackId, MerkleRoot)]) -> Vec<Result<Found, Refusal>> {
        Presence { backend: self.depot.backend().as_ref(), source: self.source, has_parts: self.has_parts }.of(packs)
    }

    /// Makes room for an object, whose first `kept` bytes are here.
    pub(super) fn begin(&mut self, intake: Intake, object: Object, bytes: u64, kept: u64) -> Result<(), Refusal> {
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
                    && let Err(refusal) = self.recall(pack, kept, &mut check)
                {
                    self.forget_part(pack);
                    return Err(Refusal::new(Code::Busy, format!("a partly uploaded pack is unusable: {refusal}")));
                }
                let sink = self.depot.backend().receive_pack(self.source, pack, kept)?;
                Arrival::Pack(Box::new(PackArrival { pack, bytes, sink, check, is_resumed: kept > 0 }))
            }
        };
        self.under_way.insert(intake, arrival);
        Ok(())
    }

    /// Leaves nothing of a part that is not what it should be: it would be in the way for good.
    fn forget_part(&self, pack: PackId) {
        drop(self.depot.backend().receive_pack(self.source, pack, 0));
    }

    /// Looks through what is here of a pack, as if it came now.
    fn recall(&self, pack: PackId, kept: u64, check: &mut PackCheck) -> Result<(), Refusal> {
        let part = self.depot.backend().open_part(self.source, pack)?.ok_or(BackendError::NoPack { pack })?;
        // What the system remembers may not be what the disk has, if a sync of it has failed.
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

    /// Appends bytes.
    pub(super) fn write(&mut self, intake: Intake, piece: &[u8]) -> Result<(), Refusal> {
        match self.under_way.get_mut(&intake) {
            Some(Arrival::Pack(arrival)) => {
                if let Err(unfit) = arrival.check.feed(piece) {
                    let pack = arrival.pack;
                    self.under_way.remove(&intake);
                    self.forget_part(pack);
                    return Err(unfit.into());
                }
                let written = arrival.sink.write(piece);
                if written.is_err() {
                    // Its last byte may have come already, and the check has seen all of them: it must not get its name.
                    self.under_way.remove(&intake);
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

    /// Hands out what has arrived, or is given up.
    pub(super) fn take(&mut self, intake: Intake) -> Option<Arrival> {
        self.under_way.remove(&intake)
    }
}

impl PackArrival {
    /// Makes a pack durable under its name if it has this root, in the place of whatever is there. Of any other nothing is kept.
    pub(super) fn replace(self, depot: &Depot, source: SourceId, root: MerkleRoot) -> Result<(), Refusal> {
        let Self { pack, sink, check, .. } = self;
        if !matches!(check.finish(), Ok(found) if found == root) {
            drop(sink);
            drop(depot.backend().receive_pack(source, pack, 0));
            return Err(Refusal::new(Code::Damaged, format!("the data received for pack {pack} is a different pack")));
        }
        Ok(sink.commit_replacing()?)
    }

    /// Makes a pack durable under its name. One that is there already must be the same, or have rotted. Of one that is not
    /// what it should be nothing is kept: its first bytes may have been damaged here, and it may come again.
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
                // What can't be read at the moment may be sound.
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

/// The root by which a manifest here names a pack. All of them are read for it.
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

/// Reads a manifest, which must be signed by one of its source's keys and stand at its place.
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

/// Checks a manifest that has arrived. It gets its name only when all that its snapshot needs is here: its own packs, and
/// the manifest before it, for which the same holds.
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

/// Bytes of all packs of a source. One whose packs can't be listed is taken to have none: nothing can be brought then.
pub(super) fn bytes_of(depot: &Depot) -> u64 {
    depot.backend().list_packs().map(|packs| packs.items.iter().map(|pack| pack.bytes).sum()).unwrap_or_default()
}

/// Whether a manifest is here, and so all that its snapshot needs.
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
