//! Replicates missing snapshots from peer depots, and repairs damaged files.
//!
//! The coordinator tells this depot which sources to store, and which of their snapshots are committed. For each
//! committed snapshot that it lacks, oldest first, the depot:
//!
//! 1. fetches the manifest from a peer, and checks it against the manifest head that the coordinator committed;
//! 2. copies the snapshot's packs, and checks each pack's root hash against the manifest;
//! 3. signs a receipt for the packs;
//! 4. stores the manifest.
//!
//! Peers are not trusted. A manifest is verified before it is used, and a pack is verified before it is stored or
//! replaces a damaged one. A peer that returns wrong data is skipped and reported.
//!
//! Replication needs no agent. If an agent starts an upload of the same source, replication stops to let it proceed.

mod reinstatement;

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, MerkleRoot, PackId};
use strongroom_core::incident::{Incident, IncidentKind};
use strongroom_core::manifest::{ManifestHead, PackRef, VerifiedManifest};
use strongroom_core::seal::Keyring;
use strongroom_core::upload::{DATA_BYTES_MAX, Found, Object, TransferId};
use strongroom_platform::clock::pause;
use strongroom_platform::threads;
use strongroom_retention::Sequences;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::arrivals::{Arrival, Arrivals, has_manifest, is_prunable, verify_manifest};
use super::confirmation::requested;
use super::keyrings::{KeyringState, StoredKeyring, read_keyring, store_keyring};
use super::retention::extend_for_snapshot;
use super::{Assignment, Refusal, Server, ServerContext};
use crate::backend::{BackendError, StoredPack};
use crate::depot::Depot;
use crate::gc::Collector;
use crate::verify::scrub_pack;

/// Size of one read from a peer, large enough to amortise the network latency.
const READ_BYTES: usize = 8 << 20;

/// The result of replicating a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replicated {
    /// Number of missing snapshots that were copied.
    pub snapshots: u64,
    /// Bytes of packs that were copied.
    pub bytes: u64,
}

/// The corrupt or missing files of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// Packs, as their manifests list them.
    pub packs: Vec<PackRef>,
    /// Manifests, by sequence number.
    pub manifests: BTreeSet<u64>,
    /// Whether the keyring or its spare is corrupt or missing.
    pub keyring: bool,
}

impl Damage {
    /// Returns the number of damaged files.
    pub fn files(&self) -> usize {
        self.packs.len() + self.manifests.len() + usize::from(self.keyring)
    }
}

impl Server {
    /// Resolves when an upload has found that earlier snapshots are missing from this depot.
    pub async fn gap_found(&self) {
        self.gaps.notified().await;
    }

    /// Replicates a source's missing snapshots from `others`. Fails with `Busy` if another writer is active or preempts
    /// the replication.
    pub async fn fill(&self, assignment: Assignment, others: Vec<(DepotId, Depot)>) -> Result<Replicated, Refusal> {
        let keeps_manifests = self.collections.keeps_manifests(assignment.source);
        let retained = self.collections.retained_again(assignment.source);
        self.copy(assignment, others, move |replicator| replicator.replicate(keeps_manifests, &retained)).await
    }

    /// Replaces corrupt or missing files with copies from `others`. Returns the damage that no peer could repair.
    pub async fn mend(
        &self,
        assignment: Assignment,
        others: Vec<(DepotId, Depot)>,
        damage: Damage,
    ) -> Result<Damage, Refusal> {
        self.copy(assignment, others, move |replicator| replicator.repair(damage)).await
    }

    async fn copy<T: Send + 'static>(
        &self,
        assignment: Assignment,
        others: Vec<(DepotId, Depot)>,
        copy: impl FnOnce(Replicator) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        self.check_storage(assignment.source, None)?;
        let (site, runtime, Assignment { source, epoch, .. }) =
            (Arc::clone(&self.site), Handle::current(), assignment.clone());
        let collected = Sequences::default();
        let work = move |cancelled| {
            copy(Replicator { site, runtime, assignment, others, cancelled, last_copied: None, collected })
        };
        self.as_writer(source, epoch, work).await
    }
}

struct Replicator {
    site: Arc<ServerContext>,
    runtime: Handle,
    assignment: Assignment,
    others: Vec<(DepotId, Depot)>,
    cancelled: oneshot::Receiver<()>,
    /// The sequence number of the manifest that this replication pass stored last.
    last_copied: Option<u64>,
    /// The collected snapshots. Their packs are not replicated; only their manifests are kept.
    collected: Sequences,
}

impl Replicator {
    fn depot(&self) -> Result<Depot, Refusal> {
        let Assignment { source, welcome, .. } = &self.assignment;
        Ok(self.site.stores.of(*source, welcome.domain, welcome.signer.profile())?)
    }

    fn replicate(mut self, keeps_manifests: bool, retained_again: &Sequences) -> Result<Replicated, Refusal> {
        let (depot, source) = (self.depot()?, self.assignment.source);
        let here = depot.sequences(source)?;
        let lacking = Sequences::range(1, self.assignment.newest).without(&here.iter().copied().collect());
        let is_complete = lacking.is_empty() && retained_again.is_empty();
        if is_complete && !self.assignment.is_uncounted && self.assignment.unconfirmed.is_empty() {
            return Ok(Replicated::default());
        }
        let tombstones = depot.tombstones(source)?;
        let pruned = if keeps_manifests { Sequences::default() } else { tombstones.prunable() };
        let mut lacking: Vec<u64> = lacking.without(&pruned).numbers().collect();
        self.collected = tombstones.collected;
        // If there are no peer depots, don't count collected snapshots as missing. A source's only depot would
        // otherwise try for ever to replicate the lost manifests of those snapshots.
        lacking.retain(|sequence| !self.others.is_empty() || !self.collected.contains(*sequence));
        let mut arrivals = Arrivals::new(depot.clone(), source, &self.site);
        if self.assignment.is_uncounted {
            self.verify_and_sign_stored(&depot, &mut arrivals, &here)?;
        }
        self.confirm(&depot, &requested(&here, &self.assignment.unconfirmed));
        if !lacking.is_empty() {
            self.copy_keyring(&depot)?;
        }
        let mut filled = self.reinstate(&depot, &mut arrivals, retained_again)?;
        lacking.retain(|sequence| self.collected.contains(*sequence) || !retained_again.contains(*sequence));
        for sequence in lacking {
            if let Some(bytes) = self.copy_snapshot(&depot, &mut arrivals, sequence)? {
                filled = Replicated { snapshots: filled.snapshots + 1, bytes: filled.bytes + bytes };
            } else {
                tracing::warn!(
                    %source,
                    sequence,
                    "no other depot has a complete copy of a snapshot that is missing here"
                );
            }
        }
        Ok(filled)
    }

    /// Signs new receipts for the stored packs, after verifying every byte of them.
    fn verify_and_sign_stored(&mut self, depot: &Depot, arrivals: &mut Arrivals, here: &[u64]) -> Result<(), Refusal> {
        let uncollected: Vec<&u64> = here.iter().filter(|it| !self.collected.contains(**it)).collect();
        for sequence in uncollected {
            let (source, signers) = (self.assignment.source, self.assignment.welcome.signers());
            let stored = depot.backend().read_manifest(source, *sequence)?;
            let sound = match verify_manifest(&signers, (source, *sequence), &stored) {
                Ok(manifest) => Some(manifest),
                Err(_) => self.repair_manifest(depot, *sequence)?,
            };
            let Some(manifest) = sound else { continue };
            let mut packs = Vec::new();
            for pack in &manifest.head().packs_added {
                match self.copy_pack(depot, arrivals, pack, is_intact) {
                    Ok(_) => packs.push((pack.pack, pack.root)),
                    Err(refusal) if refusal.may_pass() => return Err(refusal),
                    // A damaged pack is left to the scrub.
                    Err(_) => {}
                }
            }
            self.sign(depot, packs)?;
        }
        Ok(())
    }

    fn repair(mut self, damage: Damage) -> Result<Damage, Refusal> {
        let (depot, source) = (self.depot()?, self.assignment.source);
        let mut arrivals = Arrivals::new(depot.clone(), source, &self.site);
        let mut left = Damage::default();
        if damage.keyring
            && let Err(refusal) = self.repair_keyring(&depot)
        {
            tracing::error!(%source, %refusal, finding = "depot_damaged", "failed to repair a keyring");
            left.keyring = true;
        }
        for sequence in damage.manifests {
            if self.repair_manifest(&depot, sequence)?.is_none() && !is_prunable(&depot, source, sequence)? {
                left.manifests.insert(sequence);
            }
        }
        for pack in self.still_needed(&depot, damage.packs)? {
            match self.copy_pack(&depot, &mut arrivals, &pack, is_intact) {
                Ok(_) => {}
                Err(refusal) if refusal.may_pass() => return Err(refusal),
                Err(_) => left.packs.push(pack),
            }
        }
        Ok(left)
    }

    /// Returns `packs` without those whose snapshots were collected after the scrub listed the packs.
    fn still_needed(&self, depot: &Depot, mut packs: Vec<PackRef>) -> Result<Vec<PackRef>, Refusal> {
        let (source, signers) = (self.assignment.source, self.assignment.welcome.signers());
        let collected = depot.tombstones(source)?.collected;
        if !collected.is_empty() {
            let stored: Vec<_> = packs.iter().map(|it| StoredPack { pack: it.pack, bytes: it.bytes }).collect();
            let garbage =
                Collector { depot, source, signers: &signers }.survey(&stored, &collected, self.assignment.newest)?;
            // Drop orphans too. Once a collected snapshot's manifest has been deleted, no manifest lists its packs, so
            // they appear as orphans.
            packs.retain(|pack| garbage.collected.iter().chain(&garbage.orphans).all(|it| it.pack != pack.pack));
        }
        Ok(packs)
    }

    fn repair_keyring(&mut self, depot: &Depot) -> Result<(), Refusal> {
        match StoredKeyring::read(depot)? {
            Some(kept) if kept.files == KeyringState::KeyringCorrupt => store_keyring(depot, &kept.keyring)?,
            Some(kept) if !kept.is_damaged() => {}
            _ => self.copy_keyring(depot)?,
        }
        let sound = StoredKeyring::read(depot)?.filter(|kept| !kept.is_damaged());
        sound.map(drop).ok_or_else(|| Refusal::new(Code::Damaged, "no other depot has the complete keyring"))
    }

    /// Replaces a corrupt manifest with the committed one, if a peer can supply it.
    fn repair_manifest(&mut self, depot: &Depot, sequence: u64) -> Result<Option<VerifiedManifest>, Refusal> {
        let Some((manifest, bytes)) = self.find_manifest(sequence)? else { return Ok(None) };
        let (source, backend) = (self.assignment.source, depot.backend());
        let protected = super::keyrings::protected_signers(depot, source)?;
        let is_protected =
            |stored: Vec<u8>| stored != bytes && verify_manifest(&protected, (source, sequence), &stored).is_ok();
        if !protected.is_empty() && backend.read_manifest(source, sequence).is_ok_and(is_protected) {
            tracing::error!(%source, sequence, "this depot has a deletion delay, and refuses to replace an intact manifest");
            return Ok(None);
        }
        backend.repair_manifest(source, sequence, &bytes)?;
        Ok(Some(manifest))
    }

    /// Reports that a peer returned data that differs from what the cluster committed.
    fn report(&self, peer: DepotId) {
        let incident = Incident::of_depot(IncidentKind::FalseCopy, peer, self.assignment.source);
        threads::wait_for(&self.runtime, self.site.group.report(incident));
    }

    /// Fails once an agent's upload has preempted this writer.
    fn require_writer_slot(&mut self) -> Result<(), Refusal> {
        let may_stay = self.cancelled.try_recv() == Err(TryRecvError::Empty);
        may_stay.then_some(()).ok_or_else(|| Refusal::new(Code::Busy, "an agent is uploading packs of the source"))
    }

    /// Copies a snapshot with its packs, and returns the bytes copied. Returns `None` if no peer can supply the
    /// complete snapshot, or an earlier snapshot on which it depends. Later snapshots that don't depend on this
    /// snapshot can still be copied.
    fn copy_snapshot(&mut self, depot: &Depot, arrivals: &mut Arrivals, sequence: u64) -> Result<Option<u64>, Refusal> {
        let Some((manifest, bytes)) = self.find_manifest(sequence)? else { return Ok(None) };
        if self.collected.contains(sequence) {
            depot.put_manifest(&bytes)?;
            self.confirm(depot, &[sequence]);
            return Ok(Some(0));
        }
        self.store_snapshot(depot, arrivals, manifest.head(), &bytes)
    }

    /// Like [`Self::copy_snapshot`], with the committed manifest given.
    fn store_snapshot(
        &mut self,
        depot: &Depot,
        arrivals: &mut Arrivals,
        head: &ManifestHead,
        manifest: &[u8],
    ) -> Result<Option<u64>, Refusal> {
        let (source, sequence) = (self.assignment.source, head.sequence);
        if !head.restarts_packs && !has_manifest(depot, source, sequence.saturating_sub(1))? {
            return Ok(None);
        }
        let mut copied = 0;
        for pack in &head.packs_added {
            // Treat a pack that is already stored as intact, because it was verified before it got its final name.
            copied += match self.copy_pack(depot, arrivals, pack, |_, _| true) {
                Err(refusal) if !refusal.may_pass() => return Ok(None),
                copied => copied?,
            };
        }
        self.sign(depot, head.packs_added.iter().map(|pack| (pack.pack, pack.root)).collect())?;
        if sequence < self.assignment.newest && self.last_copied == sequence.checked_sub(1) {
            // Extend the Object Locks of only the packs that this snapshot adds. The locks of older packs were just
            // extended for the previous manifest, and will be extended again for the newest manifest.
            depot.backend().extend_retention(&head.packs_added.iter().map(|pack| pack.pack).collect::<Vec<_>>())?;
        } else {
            extend_for_snapshot(depot, head)?;
        }
        depot.put_manifest(manifest)?;
        self.last_copied = Some(sequence);
        self.confirm(depot, &[sequence]);
        Ok(Some(copied))
    }

    /// Fetches the manifest committed at `sequence` from the first peer that has it.
    fn find_manifest(&mut self, sequence: u64) -> Result<Option<(VerifiedManifest, Vec<u8>)>, Refusal> {
        let Assignment { source, welcome, .. } = &self.assignment;
        for (id, other) in &self.others {
            let bytes = match other.backend().read_manifest(*source, sequence) {
                Ok(bytes) => bytes,
                Err(BackendError::NoManifest { .. }) => continue,
                Err(error) => {
                    tracing::warn!(%source, sequence, %error, "failed to fetch a manifest from another depot");
                    continue;
                }
            };
            if let Ok(manifest) = verify_manifest(&welcome.signers(), (*source, sequence), &bytes) {
                let asked = self.site.group.is_committed(*source, sequence, manifest.hash());
                match threads::wait_for(&self.runtime, asked) {
                    Ok(true) => return Ok(Some((manifest, bytes))),
                    Ok(false) => {}
                    Err(refusal) if refusal.may_pass() => return Err(refusal),
                    Err(refusal) => {
                        tracing::warn!(
                            %source,
                            sequence,
                            %refusal,
                            "the cluster did not confirm which manifest is correct"
                        );
                        return Ok(None);
                    }
                }
            }
            tracing::error!(
                %source,
                sequence,
                depot = %id,
                finding = "copy_damaged",
                "another depot returned an invalid manifest"
            );
            self.report(*id);
        }
        Ok(None)
    }

    /// Reads the keyring of each peer depot, and stores the keyring that contains the keys of all the others. Stores
    /// nothing if two keyrings contradict each other.
    fn copy_keyring(&mut self, depot: &Depot) -> Result<(), Refusal> {
        let mut known: Option<Keyring> = None;
        for (id, other) in &self.others {
            let Ok(Some(json)) = other.backend().read_keyring(depot.domain()) else { continue };
            let Ok(keyring) = read_keyring(depot, &self.assignment.welcome.signers(), self.assignment.source, &json)
            else {
                self.report(*id);
                continue;
            };
            known = match known {
                Some(before) if keyring.grows_into(&before) => Some(before),
                Some(before) if !before.grows_into(&keyring) => {
                    let what = "two depots have keyrings of the source that contradict each other";
                    return Err(Refusal::new(Code::Damaged, what));
                }
                _ => Some(keyring),
            };
        }
        // Fail if no peer supplied a keyring. The local keyring is not enough, because it may lack the key epoch of the
        // snapshots to be copied.
        let unavailable = || Refusal::new(Code::Busy, "no other depot can supply the source's keyring");
        store_keyring(depot, &known.ok_or_else(unavailable)?)
    }

    /// Ensures that the pack listed in a manifest is stored, and returns the bytes copied for it.
    fn copy_pack(
        &mut self,
        depot: &Depot,
        arrivals: &mut Arrivals,
        pack: &PackRef,
        is_intact: impl Fn(&Depot, &PackRef) -> bool,
    ) -> Result<u64, Refusal> {
        if matches!(arrivals.look_up(&[(pack.pack, pack.root)])[..], [Ok(Found::Whole(_))]) && is_intact(depot, pack) {
            return Ok(0);
        }
        for (id, other) in self.others.clone() {
            self.require_writer_slot()?;
            match self.copy_from(&other, depot, arrivals, pack) {
                Ok(()) => return Ok(pack.bytes),
                Err(refusal) if refusal.may_pass() => return Err(refusal),
                Err(refusal) if refusal.code == Code::DepotRefused => {
                    tracing::error!(source = %self.assignment.source, pack = %pack.pack, %refusal, "this depot's object store refused a pack");
                    return Err(refusal);
                }
                Err(refusal) => {
                    tracing::warn!(
                        source = %self.assignment.source,
                        pack = %pack.pack,
                        %refusal,
                        "failed to fetch a pack from another depot"
                    );
                    if refusal.code == Code::Damaged {
                        self.report(id);
                    }
                }
            }
        }
        Err(Refusal::new(Code::NotFound, format!("no other depot has pack {}", pack.pack)))
    }

    fn copy_from(
        &mut self,
        other: &Depot,
        depot: &Depot,
        arrivals: &mut Arrivals,
        pack: &PackRef,
    ) -> Result<(), Refusal> {
        let given = other.backend().open_pack(pack.pack);
        // An unreachable peer must not prevent trying the other peers.
        let given = given.map_err(|error| Refusal::new(Code::DepotUnreachable, error.to_string()))?;
        if !matches!(given.bytes(), Ok(bytes) if bytes == pack.bytes) {
            return Err(Refusal::new(Code::Damaged, "its pack has a different length"));
        }
        let intake = TransferId(0);
        arrivals.begin(intake, Object::Pack(pack.pack), pack.bytes, 0)?;
        let (mut at, began) = (0, self.site.clock.monotonic());
        // Under a low rate limit, shorter reads let an agent's upload preempt replication sooner.
        let rate = NonZeroU64::new(self.assignment.bytes_per_s_max);
        let step = rate.map_or(u64::MAX, |rate| rate.get().max(DATA_BYTES_MAX as u64));
        while at < pack.bytes {
            self.require_writer_slot()?;
            let len = usize::try_from(step.min(pack.bytes - at)).map_or(READ_BYTES, |left| left.min(READ_BYTES));
            let mut read = vec![0; len];
            given.read_at(at, &mut read).map_err(|error| Refusal::new(Code::DepotUnreachable, error.to_string()))?;
            for piece in read.chunks(DATA_BYTES_MAX) {
                arrivals.write(intake, piece)?;
            }
            at += len as u64;
            if let Some(rate) = rate {
                let due = began.plus(Duration::from_micros(at.saturating_mul(1_000_000) / rate));
                let early = due.since(self.site.clock.monotonic());
                threads::wait_for(&self.runtime, async { pause(early).await });
            }
        }
        match arrivals.take(intake) {
            Some(Arrival::Pack(arrived)) => arrived.replace(depot, self.assignment.source, pack.root),
            _ => Err(Refusal::new(Code::Internal, "a pack was lost in transit")),
        }
    }

    fn confirm(&self, depot: &Depot, sequences: &[u64]) {
        let Assignment { source, epoch, .. } = self.assignment;
        threads::wait_for(&self.runtime, self.site.confirm_manifests(depot, source, epoch, sequences));
    }

    fn sign(&self, depot: &Depot, packs: Vec<(PackId, MerkleRoot)>) -> Result<(), Refusal> {
        self.site.sign_and_register(&self.runtime, depot, (self.assignment.source, self.assignment.epoch), packs)
    }
}

/// Whether a stored pack matches the expected root, checked by reading every byte.
fn is_intact(depot: &Depot, pack: &PackRef) -> bool {
    matches!(scrub_pack(depot.backend().as_ref(), pack.pack, Some(pack.root)), Ok(None))
}
