//! Copies from peer depots the journal segments that no snapshot has absorbed, and finds damaged segments.
//!
//! Segments have no receipts, so the coordinator does not know which depots hold them. Two rules prevent their loss:
//!
//! - This depot copies a peer's segments before any of the peer's snapshots. The reason is that an operator may retire
//!   the peer as soon as this depot has confirmed that it stores the snapshots.
//! - Before the peer deletes its own copy, it waits for this depot to acknowledge that the segments were copied.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::DepotId;
use strongroom_host::chain_of;
use strongroom_journal::segment::Segment;
use strongroom_platform::clock::pause;
use strongroom_platform::threads;
use strongroom_repository::segments::{SegmentName, Segments, list_after, list_after_bases};
use strongroom_retention::Sequences;
use tokio::runtime::Handle;

use super::handover::acknowledgement;
use super::settled::Settled;
use super::{SegmentStore, has_other_base};
use crate::Depot;
use crate::server::collection::locked;
use crate::server::{Assignment, ExtendedSourceOrder, Refusal, Server, beside, is_transient};

/// Whether a read error is an outage, and so no evidence that the file is damaged.
const fn is_outage(code: Code) -> bool {
    is_transient(code) || matches!(code, Code::DepotUnreachable | Code::DepotRefused)
}

impl Server {
    /// Copies the segments that follow the snapshots in `bases`, if they are missing here or listed in `corrupt`.
    /// Returns the peers that could not be read.
    pub(crate) async fn replicate_segments(
        &self,
        assignment: &Assignment,
        peers: Vec<(DepotId, Depot)>,
        bases: Sequences,
        corrupt: BTreeSet<SegmentName>,
    ) -> Result<BTreeSet<DepotId>, Refusal> {
        let (source, welcome, rate) =
            (assignment.source, assignment.welcome.clone(), NonZeroU64::new(assignment.bytes_per_s_max));
        self.check_storage(source, None)?;
        let (site, counters, runtime) = (Arc::clone(&self.site), Arc::clone(&self.counters), Handle::current());
        let state = self.collections.journals.state(source);
        let scope = (bases.clone(), peers.iter().map(|(id, _)| *id).collect::<BTreeSet<_>>());
        let is_routine =
            corrupt.is_empty() && scope.1.iter().all(|it| self.collections.handovers.is_replica(source, *it));
        let skipped = locked(&state).settled.as_mut().filter(|_| is_routine).and_then(|it| it.skip(&scope));
        let copied = beside(move || {
            let depot = site.stores.of(source, welcome.domain, welcome.signer.profile())?;
            let after = skipped.unwrap_or(SegmentName::before(0));
            let listed = list_after(depot.backend().as_ref(), source, &bases, after)?;
            let here = listed.into_iter().map(|it| it.name).filter(|name| !corrupt.contains(name)).collect();
            let store = SegmentStore { site, counters, depot, source, welcome, state };
            let mut replication = Replication { store, runtime, rate, bases, skipped, here };
            let mut unread = BTreeSet::new();
            for (id, peer) in peers {
                if !replication.copy_from(id, &peer)? {
                    unread.insert(id);
                }
            }
            if skipped.is_none() {
                let settled = Settled::of(scope, &replication.here).filter(|_| unread.is_empty());
                locked(&replication.store.state).settled = settled;
            }
            Ok(unread)
        });
        copied.await?
    }

    /// Reads the journal segments that follow the snapshots in `bases`. Returns the names of the corrupt segments, and
    /// the name of one missing segment for each gap in a chain.
    pub(crate) async fn scrub_segments(
        &self,
        ordered: &ExtendedSourceOrder,
        bases: Sequences,
    ) -> Result<BTreeSet<SegmentName>, Refusal> {
        let (source, welcome, stores) = (ordered.source, ordered.welcome.clone(), Arc::clone(&self.site.stores));
        let (_reading, state) = (self.begin_read(source), self.collections.journals.state(source));
        let scrubbed = beside(move || {
            let Some(depot) = stores.find(source, welcome.domain, welcome.signer.profile())? else {
                return Ok(BTreeSet::new());
            };
            let mut listed = list_after_bases(depot.backend().as_ref(), source, &bases)?;
            let mut is_abandoned = BTreeMap::new();
            listed.retain(|it| {
                !*is_abandoned.entry(it.name.base).or_insert_with(|| has_other_base(&depot, source, &welcome, it.name))
            });
            let segments = Segments::of(source, welcome.signers(), depot.backend(), &listed);
            let mut damaged: BTreeSet<SegmentName> = segments.holes().collect();
            for (name, file) in segments.files() {
                let Err(failure) = file else { continue };
                if is_outage(failure.code()) {
                    return Err(Refusal::new(Code::Busy, failure.chain().join(": ")));
                }
                damaged.insert(name);
            }
            let corrupt = &mut locked(&state).corrupt;
            corrupt.retain(|name| !bases.contains(name.base_sequence));
            corrupt.extend(&damaged);
            Ok(damaged)
        });
        scrubbed.await?
    }
}

struct Replication {
    store: SegmentStore,
    runtime: Handle,
    /// The replication rate limit in bytes per second.
    rate: Option<NonZeroU64>,
    bases: Sequences,
    /// The last of the segments that this pass does not compare.
    skipped: Option<SegmentName>,
    here: BTreeSet<SegmentName>,
}

impl Replication {
    /// Copies missing journal segments from a peer depot. Returns `false` if the peer may have segments that could not
    /// be read. Returns an error only for a failure in this depot.
    fn copy_from(&mut self, id: DepotId, peer: &Depot) -> Result<bool, Refusal> {
        let (source, signers) = (self.store.source, self.store.welcome.signers());
        let after = self.skipped.unwrap_or(SegmentName::before(0));
        let mut missing = match list_after(peer.backend().as_ref(), source, &self.bases, after) {
            Ok(listed) => listed,
            Err(error) => {
                tracing::debug!(%source, depot = %id, %error, "failed to list the journal of a peer depot");
                return Ok(!is_outage(error.code()));
            }
        };
        let copied = (self.skipped.is_none() && !missing.is_empty())
            .then(|| acknowledgement(self.store.welcome.signer.profile(), &missing));
        missing.retain(|it| !self.here.contains(&it.name));
        let segments = Segments::of(source, signers.clone(), peer.backend(), &missing);
        for (name, file) in segments.files() {
            let bytes = match file {
                Ok(bytes) => bytes,
                Err(failure) if is_outage(failure.code()) => return Ok(false),
                Err(failure) => {
                    tracing::info!(%source, depot = %id, %failure, "a peer depot has no intact copy of a segment");
                    continue;
                }
            };
            let segment =
                Segment::verify(&bytes, &signers).map_err(|error| Refusal::new(Code::Damaged, chain_of(&error)))?;
            self.store.store(segment.head(), &bytes)?;
            self.here.insert(name);
            if let Some(rate) = self.rate {
                let delay = Duration::from_micros((bytes.len() as u64).saturating_mul(1_000_000) / rate);
                threads::wait_for(&self.runtime, async { pause(delay).await });
            }
        }
        if let Some(name) = copied {
            self.store.depot.backend().ensure_durable()?;
            if let Err(error) = peer.backend().list_segments_after(source, name) {
                tracing::debug!(%source, depot = %id, %error, "failed to acknowledge the journal of a peer depot");
            }
        }
        Ok(true)
    }
}
