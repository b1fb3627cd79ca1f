//! Re-registers snapshots that this depot holds, but of which the coordinator has lost its record.
//!
//! This is needed when a cluster is recovered from an older backup of its state, or replaced by a new cluster. For
//! example, the coordinator may know snapshots 1 and 2, while this depot holds 1 to 4. Snapshots 3 and 4 must once have
//! been committed, or the depot would not have stored them.
//!
//! For such snapshots, the depot sends the coordinator the same things as an upload does, in the same order: a receipt
//! for the packs, the manifest's head, and a confirmation that the manifest is stored. The depot's files don't change.
//! The coordinator can refuse a snapshot if the source's agent has meanwhile continued the chain without it.
//!
//! The coordinator also requests missing receipts for snapshots that it knows. If this depot has lost some of a
//! snapshot's packs, those requests never stop. The depot therefore answers them at most once an hour per snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::SignedHead;
use strongroom_core::receipt::CONFIRMS_MANIFESTS;
use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::threads;
use strongroom_retention::Sequences;
use tokio::runtime::Handle;

use super::arrivals::verify_manifest;
use super::confirmation::requested;
use super::presence::identify;
use super::{Assignment, Refusal, Server, ServerContext};
use crate::depot::Depot;

/// The minimum interval before this depot signs another receipt for the same snapshot. The coordinator keeps requesting
/// a receipt for as long as any of the snapshot's packs lacks one.
const RECEIPT_INTERVAL: Duration = Duration::from_hours(1);

/// When a receipt was last signed for each snapshot's packs.
#[derive(Default)]
pub(super) struct ReceiptThrottle(Mutex<BTreeMap<(SourceId, u64), MonotonicTime>>);

impl ReceiptThrottle {
    /// Whether a receipt for a snapshot's packs is due. If so, records the current time.
    fn is_due(&self, snapshot: (SourceId, u64), now: MonotonicTime) -> bool {
        let mut signed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        signed.retain(|_, at| now.since(*at) < RECEIPT_INTERVAL);
        let is_due = !signed.contains_key(&snapshot);
        signed.entry(snapshot).or_insert(now);
        is_due
    }
}

/// The result of comparing this depot's snapshots of a source with the coordinator's catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reregistered {
    /// The sequence number of the newest snapshot that the cluster knows.
    pub newest: u64,
    /// Whether this depot re-registered any snapshots that the cluster had lost.
    pub has_regained: bool,
}

impl Server {
    /// Re-registers the stored snapshots that the coordinator's catalog lacks, and signs the receipts that the
    /// coordinator is missing from this depot.
    pub async fn remind(&self, assignment: &Assignment) -> Result<Reregistered, Refusal> {
        let (site, receipt_throttle) = (Arc::clone(&self.site), Arc::clone(&self.receipt_throttle));
        let (assignment, runtime) = (assignment.clone(), Handle::current());
        let reregistration = Reregistration { site, receipt_throttle, assignment, runtime };
        let looked = threads::beside(move || reregistration.remind()).await;
        looked.unwrap_or_else(|_| Err(Refusal::new(Code::Internal, "an internal error prevented checking a source")))
    }
}

struct Reregistration {
    site: Arc<ServerContext>,
    receipt_throttle: Arc<ReceiptThrottle>,
    assignment: Assignment,
    runtime: Handle,
}

impl Reregistration {
    fn remind(self) -> Result<Reregistered, Refusal> {
        let Assignment { source, ref welcome, newest, ref unsigned, .. } = self.assignment;
        let mut reminded = Reregistered { newest, has_regained: false };
        let Some(depot) = self.site.stores.find(source, welcome.domain, welcome.signer.profile())? else {
            return Ok(reminded);
        };
        let here = depot.sequences(source)?;
        let now = self.site.clock.monotonic();
        for sequence in here.iter().filter(|sequence| unsigned.contains(sequence)) {
            if self.receipt_throttle.is_due((source, *sequence), now) {
                self.sign(&depot, *sequence)?;
            }
        }
        let behind = here.partition_point(|sequence| *sequence <= newest);
        for sequence in here.iter().skip(behind) {
            let gap = Sequences::range(reminded.newest.saturating_add(1), sequence.saturating_sub(1));
            if !gap.is_empty() {
                // The cluster accepts a gap in the sequence numbers only if the skipped snapshots were pruned (deleted
                // with their manifests), and a full snapshot follows the gap.
                let tombstones = depot.tombstones(source)?;
                if !gap.without(&tombstones.prunable()).is_empty() {
                    break;
                }
                if tombstones.collected.contains(*sequence) {
                    continue;
                }
            }
            match self.register_again(&depot, *sequence)? {
                Registration::AlreadyKnown => {}
                Registration::Restored => reminded.has_regained = true,
                Registration::Refused => break,
            }
            reminded.newest = *sequence;
        }
        if reminded.has_regained && !self.assignment.is_uncounted {
            // Confirm the stored manifests without waiting for a request, which might never come. The cluster requests
            // confirmations only from a source's assigned depots, and it assigns the depots that have confirmed the
            // most snapshots.
            let known: Vec<u64> = here.into_iter().filter(|sequence| *sequence <= reminded.newest).collect();
            let sequences = requested(&known, &[CONFIRMS_MANIFESTS]);
            threads::wait_for(
                &self.runtime,
                self.site.confirm_manifests(&depot, source, self.assignment.epoch, &sequences),
            );
        }
        Ok(reminded)
    }

    /// Registers one snapshot with the cluster again.
    fn register_again(&self, depot: &Depot, sequence: u64) -> Result<Registration, Refusal> {
        let Assignment { source, ref welcome, .. } = self.assignment;
        let bytes = depot.backend().read_manifest(source, sequence)?;
        let manifest = verify_manifest(&welcome.signers(), (source, sequence), &bytes)?;
        let group = &self.site.group;
        match threads::wait_for(&self.runtime, group.is_committed(source, sequence, manifest.hash())) {
            // The snapshot was committed after the assignment was fetched.
            Ok(true) => return Ok(Registration::AlreadyKnown),
            Err(refusal) if refusal.may_pass() => return Err(refusal),
            Ok(false) | Err(_) => {}
        }
        // Register the receipt before the manifest head. Once the head is registered, the agent can commit again, and
        // the coordinator then stops querying depots that are not assigned the source. A depot that was marked as lost
        // skips this step: it signs during replication, after it has verified its packs.
        if !self.assignment.is_uncounted {
            match self.sign(depot, sequence) {
                Ok(()) => {}
                Err(refusal) if refusal.may_pass() => return Err(refusal),
                Err(refusal) => {
                    tracing::info!(%source, sequence, %refusal, "failed to register a lost snapshot's receipt");
                }
            }
        }
        let signed_head = SignedHead::of_manifest(&bytes).unwrap_or_default();
        match threads::wait_for(&self.runtime, group.regain(signed_head)) {
            Ok(()) => {
                tracing::warn!(%source, sequence, "a snapshot that the cluster had lost was registered again");
                Ok(Registration::Restored)
            }
            Err(refusal) if refusal.may_pass() => Err(refusal),
            Err(refusal) => {
                tracing::info!(%source, sequence, %refusal, "the cluster refused to register a lost snapshot again");
                Ok(Registration::Refused)
            }
        }
    }

    /// Signs a receipt for the packs of a snapshot that are stored here.
    fn sign(&self, depot: &Depot, sequence: u64) -> Result<(), Refusal> {
        let Assignment { source, epoch, .. } = self.assignment;
        let manifest = depot.read_manifest_alone(source, sequence)?;
        let mut held = Vec::new();
        for pack in &manifest.claimed_head().packs_added {
            let stored = depot.backend().open_pack(pack.pack).and_then(|stored| identify(stored.as_ref()));
            if matches!(stored, Ok(Some(found)) if found == (source, pack.root)) {
                held.push((pack.pack, pack.root));
            }
        }
        self.site.sign_and_register(&self.runtime, depot, (source, epoch), held)
    }
}

/// The outcome of registering a snapshot again.
enum Registration {
    AlreadyKnown,
    Restored,
    Refused,
}
