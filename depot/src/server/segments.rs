//! Receives journal segments from a source's agent.
//!
//! The coordinator must authorise each connection that carries segments. Unlike for an upload of packs, it checks only
//! that the source is assigned to the agent, and writes nothing to the Raft log. The connection therefore stays open
//! when a new snapshot upload starts. It is cut off when the source moves or fails over to another agent.

pub(super) mod handover;
mod replication;
mod settled;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId, UploadId};
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_core::upload::{FrameHead, Opening, ToAgent, ToDepot};
use strongroom_host::chain_of;
use strongroom_host::segments::{SegmentFrame, SegmentName, StoredSegment, receipt_message};
use strongroom_journal::segment::{Segment, SegmentHead};
use strongroom_platform::transport::{Connection, Incoming, Outgoing, close_in_order};
use strongroom_proto::depots::v1::JournalTip;
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use super::arrivals::{Budget, bytes_of, verify_manifest};
use super::collection::locked;
use super::counters::Counters;
use super::key_updates::{read_revision, rewrite};
use super::{Refusal, Server, ServerContext, SourceInfo, beside};
use crate::Depot;

/// The upload id that represents a source's journal.
const JOURNAL_UPLOAD: UploadId = UploadId([0; 16]);
/// The timeout for an agent's next frame.
const FRAME_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum number of journal upload connections per source. Each connection holds a segment in memory, and a broken
/// connection lingers until it times out.
const CONNECTIONS_MAX: usize = 4;
/// How long the count of a source's stored bytes is cached for quota checks.
const USAGE_MAX_AGE: Duration = Duration::from_mins(10);

/// The bytes that a source uses in this depot.
#[derive(Clone, Copy)]
struct Usage {
    /// When the bytes were counted; `None` if a deletion has made the count stale.
    counted: Option<MonotonicTime>,
    segments: u64,
    packs: u64,
}

#[derive(Default)]
struct JournalState {
    usage: Option<Usage>,
    /// The newest journal position that this process has stored: the sequence number of the base snapshot, and the time
    /// up to which the journal reaches.
    tip: Option<(u64, WallTime)>,
    /// The last base snapshot that the stored manifests did not contradict.
    checked_base: Option<SnapshotId>,
    /// The keyring revision that a journal connection last applied to the source's stored keyring.
    key_revision: u64,
    /// The segments that the scrub has found corrupt.
    corrupt: BTreeSet<SegmentName>,
    /// The result of the last complete replication pass.
    settled: Option<settled::Settled>,
}

/// The state of each source's journal. Each open connection holds a reference to its source's state.
#[derive(Default)]
pub(super) struct JournalWriters(Mutex<BTreeMap<SourceId, Arc<Mutex<JournalState>>>>);

impl JournalWriters {
    fn state(&self, source: SourceId) -> Arc<Mutex<JournalState>> {
        Arc::clone(locked(&self.0).entry(source).or_default())
    }

    /// The number of connections that may store a segment of the source.
    pub(super) fn count(&self, source: SourceId) -> usize {
        locked(&self.0).get(&source).map_or(0, |state| Arc::strong_count(state) - 1)
    }

    /// Marks the cached count of the source's stored bytes as stale after a deletion.
    pub(super) fn invalidate(&self, source: SourceId) {
        if let Some(usage) = &mut locked(&self.state(source)).usage {
            usage.counted = None;
        }
    }
}

impl Server {
    /// Has the segments of all sources scrubbed now.
    pub(super) fn request_journal_scrub(&self) {
        self.collections.is_journal_scrub_due.store(true, Ordering::Relaxed);
    }

    /// Whether that was requested since the last call.
    pub(crate) fn take_journal_scrub_request(&self) -> bool {
        self.collections.is_journal_scrub_due.swap(false, Ordering::Relaxed)
    }

    /// Returns the newest journal position stored for each source since startup, for the heartbeat.
    pub(crate) fn journal_tips(&self) -> Vec<JournalTip> {
        let journals = locked(&self.collections.journals.0);
        let tips = journals.iter().filter_map(|(source, state)| Some((source, locked(state).tip?)));
        tips.map(|(source, (base, until))| JournalTip { source: source.0.to_vec(), base, until_us: until.0 }).collect()
    }

    /// Serves a connection that uploads segments.
    pub(super) async fn serve_journal(&self, mut connection: Connection, source: SourceId) {
        let _connected = self.counters.track_connection();
        match self.receive_journal(&mut connection, source).await {
            Ok(()) => close_in_order(connection.incoming, connection.outgoing).await,
            Err(refusal) => self.refuse(connection, Some(source), refusal).await,
        }
    }

    async fn receive_journal(&self, connection: &mut Connection, source: SourceId) -> Result<(), Refusal> {
        let Connection { peer, incoming, outgoing, .. } = connection;
        let opening = Opening { source, upload: JOURNAL_UPLOAD, epoch: 0, base: 0 };
        let welcome = self.authorise(peer, &opening).await?;
        let state = self.collections.journals.state(source);
        if self.collections.journals.count(source) > CONNECTIONS_MAX {
            return Err(Refusal::new(Code::Busy, "too many connections are uploading the source's journal"));
        }
        let (site, counters) = (Arc::clone(&self.site), Arc::clone(&self.counters));
        let opened = beside(move || {
            let depot = site.stores.of(source, welcome.domain, welcome.signer.profile());
            depot
                .map(|depot| Arc::new(SegmentStore { site, counters, depot, source, welcome, state }))
                .inspect(|store| store.update_keyring())
        });
        let store = opened.await??;
        tokio::select! {
            biased;
            refusal = self.until_unauthorised(peer, || self.authorise(peer, &opening)) => {
                refusal.map_or(Ok(()), Err)
            }
            served = serve_requests(&store, incoming, outgoing) => served,
        }
    }
}

fn interrupted(error: &io::Error) -> Refusal {
    Refusal::new(Code::Busy, format!("the connection was interrupted: {error}"))
}

fn violation() -> Refusal {
    Refusal::new(Code::Internal, "protocol violation by the agent: unexpected frame in an upload of the journal")
}

async fn next_frame(incoming: &mut Incoming) -> Result<Option<(FrameHead, Vec<u8>)>, Refusal> {
    let frame = tokio::time::timeout(FRAME_TIMEOUT, read_frame(incoming)).await;
    frame.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| interrupted(&error))
}

async fn serve_requests(
    store: &Arc<SegmentStore>,
    incoming: &mut Incoming,
    outgoing: &mut Outgoing,
) -> Result<(), Refusal> {
    let mut reply = store.receipt(&[])?;
    loop {
        outgoing.write_all(&reply).await.map_err(|error| interrupted(&error))?;
        outgoing.flush().await.map_err(|error| interrupted(&error))?;
        let Ok(Some((head, content))) = next_frame(incoming).await else { return Ok(()) };
        let store = Arc::clone(store);
        reply = match SegmentFrame::decode(head, &content) {
            Ok(SegmentFrame::List(after)) => beside(move || store.list(after)).await??,
            Ok(SegmentFrame::Put(len)) => {
                let bytes = receive_file(incoming, len).await?;
                beside(move || store.put(&bytes)).await??
            }
            _ => return Err(violation()),
        };
    }
}

async fn receive_file(incoming: &mut Incoming, len: usize) -> Result<Vec<u8>, Refusal> {
    let mut bytes = Vec::new();
    while bytes.len() < len {
        let (head, content) =
            next_frame(incoming).await?.ok_or_else(|| interrupted(&io::ErrorKind::UnexpectedEof.into()))?;
        match ToDepot::decode(head, content) {
            Ok(ToDepot::Data(piece)) if piece.len() <= len - bytes.len() => bytes.extend(piece),
            _ => return Err(violation()),
        }
    }
    Ok(bytes)
}

/// Handles the requests of one authorised journal connection, and returns the frames of each reply. Its methods perform
/// blocking storage I/O.
struct SegmentStore {
    site: Arc<ServerContext>,
    counters: Arc<Counters>,
    depot: Depot,
    source: SourceId,
    welcome: SourceInfo,
    state: Arc<Mutex<JournalState>>,
}

/// Whether another snapshot has the sequence number of a segment's base. An agent that was put back takes such
/// snapshots, which are never committed, so their segments restore nothing.
fn has_other_base(depot: &Depot, source: SourceId, info: &SourceInfo, name: SegmentName) -> bool {
    depot.backend().read_manifest(source, name.base_sequence).is_ok_and(|bytes| {
        verify_manifest(&info.signers(), (source, name.base_sequence), &bytes)
            .is_ok_and(|manifest| manifest.head().snapshot != name.base)
    })
}

impl SegmentStore {
    /// Applies the newest keyring revision now, because segments may be encrypted under a new key epoch before the
    /// depot's background maintenance has applied that revision. A failure is ignored here, and left for the
    /// maintenance to report.
    fn update_keyring(&self) {
        let Some(revision) = self.welcome.keys.as_ref().and_then(|it| read_revision(self.source, it)) else { return };
        let (number, applied) = (revision.keyring.revision(), locked(&self.state).key_revision);
        if number != applied && rewrite(&revision, &self.depot, self.source).is_ok() {
            locked(&self.state).key_revision = number;
        }
    }

    fn receipt(&self, segments: &[StoredSegment]) -> Result<Vec<u8>, Refusal> {
        let signature = self.site.key.sign(&receipt_message(self.site.id, self.source, segments));
        let mut frame = Vec::new();
        ToAgent::Receipt(signature.map_err(|error| Refusal::new(Code::Internal, error.to_string()))?)
            .encode(&mut frame);
        Ok(frame)
    }

    /// A corrupt segment is listed as empty, so the agent stops counting it, and sends it again.
    fn list(&self, after: SegmentName) -> Result<Vec<u8>, Refusal> {
        let mut page = self.depot.backend().list_segments_after(self.source, after)?;
        let corrupt = locked(&self.state).corrupt.clone();
        page.iter_mut().filter(|it| corrupt.contains(&it.name)).for_each(|it| it.bytes = 0);
        self.depot.backend().ensure_durable()?;
        let receipt = self.receipt(&page)?;
        Ok([SegmentFrame::Listed(page).to_bytes(), receipt].concat())
    }

    /// Stores a segment that the current agent has signed.
    fn put(&self, bytes: &[u8]) -> Result<Vec<u8>, Refusal> {
        let (source, len) = (self.source, bytes.len() as u64);
        self.counters.count_bytes(bytes.len());
        let segment = Segment::verify(bytes, std::slice::from_ref(&self.welcome.signer))
            .map_err(|error| Refusal::new(Code::Damaged, chain_of(&error)))?;
        let name = SegmentName::of(segment.head());
        if segment.head().source != source {
            return Err(Refusal::new(Code::Damaged, format!("{name} belongs to another source")));
        }
        self.store(segment.head(), bytes)?;
        self.receipt(&[StoredSegment { name, bytes: len }])
    }

    /// Stores a verified segment. It replaces a corrupt file, but never a valid segment.
    fn store(&self, head: &SegmentHead, bytes: &[u8]) -> Result<(), Refusal> {
        let (backend, source, len) = (self.depot.backend(), self.source, bytes.len() as u64);
        let name = SegmentName::of(head);
        self.reserve(len)?;
        if !backend.put_segment(source, name, bytes)? {
            let stored = backend.read_segment(source, name)?.unwrap_or_default();
            let signers = [self.welcome.signers(), super::keyrings::protected_signers(&self.depot, source)?].concat();
            if Segment::verify(&stored, &signers).is_ok_and(|it| SegmentName::of(it.head()) == name) {
                return Err(Refusal::new(Code::Damaged, format!("{name} already exists with different contents")));
            }
            tracing::warn!(%source, %name, "a corrupt journal segment is replaced with an intact copy");
            backend.repair_segment(source, name, bytes)?;
        }
        let is_in_history = locked(&self.state).checked_base == Some(name.base)
            || !has_other_base(&self.depot, source, &self.welcome, name);
        let mut state = locked(&self.state);
        state.corrupt.remove(&name);
        if is_in_history {
            state.checked_base = Some(name.base);
            state.tip = state.tip.max(head.until.map(|until| (name.base_sequence, until)));
        }
        if let Some(usage) = &mut state.usage {
            usage.segments += len;
        }
        Ok(())
    }

    /// Reserves space for a journal segment, under the same limits as for packs. The coordinator does not count
    /// segments towards the quota, so their size is counted here.
    fn reserve(&self, bytes: u64) -> Result<(), Refusal> {
        let mut budget = Budget::of(&self.site);
        if self.welcome.quota_left.is_some() || self.site.limits.source_bytes_max.is_some() {
            let usage = self.usage()?;
            budget.held = usage.packs.saturating_add(usage.segments);
            budget.quota_left = self.welcome.quota_left.map(|left| left.saturating_sub(usage.segments));
        }
        budget.reserve(&self.depot, bytes)
    }

    fn usage(&self) -> Result<Usage, Refusal> {
        let (now, cached) = (self.site.clock.monotonic(), locked(&self.state).usage);
        let is_fresh = |it: &Usage| it.counted.is_some_and(|at| now.since(at) < USAGE_MAX_AGE);
        // Reuse an outdated byte count while it is below the quota. The cached count is never too low, and listing the
        // files again would delay storing the segment.
        let suffices =
            |it: &Usage| self.site.limits.source_bytes_max.is_none() && Some(it.segments) < self.welcome.quota_left;
        if let Some(usage) = cached.filter(|it| is_fresh(it) || suffices(it)) {
            return Ok(usage);
        }
        let segments = self.depot.backend().list_segments(self.source, 0)?.iter().map(|it| it.bytes).sum();
        let packs = self.site.limits.source_bytes_max.map_or(0, |_| bytes_of(&self.depot));
        Ok(*locked(&self.state).usage.insert(Usage { counted: Some(now), segments, packs }))
    }
}
