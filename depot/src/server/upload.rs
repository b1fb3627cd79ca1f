//! Runs the depot's side of one upload, on a thread of its own.
//!
//! The upload protocol is implemented by [`Receiver`], a state machine. This module does the I/O for it, in a loop:
//!
//! 1. Pass the receiver an *event*, such as a frame (a protocol message) from one of the agent's connections.
//! 2. Execute the *effects* that the receiver requests, such as writing data, looking up packs or signing a receipt.
//! 3. Pass the results back to the receiver as further events.
//!
//! The thread blocks on disk I/O, with one exception: a complete pack is synced and given its final name in the
//! background, while the next pack is received. If the thread falls behind, it accepts no more frames. That applies
//! backpressure to the connections, and bounds memory use.

use std::collections::{BTreeMap, VecDeque};
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use strongroom_access::messages::KeyUpdate;
use strongroom_core::error::Code;
use strongroom_core::id::{MerkleRoot, PackId};
use strongroom_core::receipt::CONFIRMS_MANIFESTS;
use strongroom_core::seal::{SIGNATURE_LEN, VerifyingKey};
use strongroom_core::upload::{Effect, Event, Found, LaneId, Opening, Receiver, ToAgent, TransferId};
use strongroom_platform::mutant::{Mutant, is_active};
use strongroom_platform::threads;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::arrivals::{Arrival, Arrivals, check_manifest, has_manifest, is_prunable};
use super::confirmation::requested;
use super::counters::Counters;
use super::keyrings::{read_keyring, store_keyring_with_revision};
use super::retention::extend_for_snapshot;
use super::{Refusal, ServerContext, SourceInfo};
use crate::depot::Depot;

/// How long an upload without a connection stays open. An agent that reconnects later resumes from the data on disk.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum attempts of a coordinator request. Each attempt can take the full request timeout.
const ATTEMPTS_MAX: usize = 8;
/// Maximum number of objects that are made durable in the background at once.
const SYNCS_MAX: usize = 2;

/// A message to an upload's thread.
pub(super) enum UploadMessage {
    /// A connection has joined, with the channel for its replies.
    Joined(LaneId, mpsc::Sender<ToAgent>),
    /// Any other event.
    Event(Event),
}

/// An upload in progress.
pub(super) struct Upload {
    receiver: Receiver,
    executor: Executor,
}

/// Executes the receiver's effects.
struct Executor {
    site: Arc<ServerContext>,
    depot: Depot,
    counters: Arc<Counters>,
    opening: Opening,
    has_base: bool,
    signer: VerifyingKey,
    keys: Option<KeyUpdate>,
    arrivals: Arrivals,
    lanes: BTreeMap<LaneId, mpsc::Sender<ToAgent>>,
    /// The channel on which background tasks report their results. It is weak, so it closes when the server drops the
    /// upload.
    self_sender: mpsc::WeakSender<UploadMessage>,
    runtime: Handle,
    /// Background tasks that make objects durable.
    syncs: Vec<JoinHandle<()>>,
}

impl Upload {
    /// Starts an upload that the coordinator has authorised.
    pub(super) fn begin(
        (site, depot, counters): (Arc<ServerContext>, Depot, Arc<Counters>),
        opening: Opening,
        SourceInfo { signer, quota_left, keys, .. }: SourceInfo,
        (self_sender, runtime): (mpsc::WeakSender<UploadMessage>, Handle),
    ) -> Self {
        let has_base = has_manifest(&depot, opening.source, opening.base).unwrap_or_else(|error| {
            tracing::warn!(
                source = %opening.source,
                %error,
                "failed to check whether the base of an upload is stored here"
            );
            false
        });
        // The upload may continue without its base if retention has pruned the base. The next snapshot then doesn't
        // need the base: it is either collected too, or starts a new chain.
        let can_continue = has_base || is_prunable(&depot, opening.source, opening.base).unwrap_or_default();
        let arrivals = Arrivals::new(depot.clone(), opening.source, &site).within(quota_left);
        let (lanes, syncs) = (BTreeMap::new(), Vec::new());
        let executor = Executor {
            site,
            depot,
            counters,
            opening,
            has_base,
            signer,
            keys,
            arrivals,
            lanes,
            self_sender,
            runtime,
            syncs,
        };
        Self { receiver: Receiver::new(opening, can_continue), executor }
    }

    /// Runs until the upload has been idle too long, or `cancelled` signals that a newer upload replaces it. All files
    /// are closed when it returns. Returns the error code if the upload was refused.
    pub(super) async fn run(
        mut self,
        mut events: mpsc::Receiver<UploadMessage>,
        mut cancelled: oneshot::Receiver<()>,
    ) -> Option<Code> {
        self.executor.declare_confirmations().await;
        self.process_messages(&mut events, &mut cancelled).await;
        // Close the event channel, so that background syncs that finish from now on discard their results.
        drop(events);
        for sync in self.executor.syncs {
            drop(sync.await);
        }
        self.receiver.refused()
    }

    async fn process_messages(
        &mut self,
        events: &mut mpsc::Receiver<UploadMessage>,
        cancelled: &mut oneshot::Receiver<()>,
    ) {
        loop {
            let next = tokio::select! {
                biased;
                _ = &mut *cancelled => Ok(None),
                received = tokio::time::timeout(IDLE_TIMEOUT, events.recv()) => received,
            };
            let event = match next {
                Ok(Some(UploadMessage::Event(Event::Lost(lane)))) => {
                    self.executor.lanes.remove(&lane);
                    Event::Lost(lane)
                }
                Ok(Some(UploadMessage::Event(event))) => event,
                Ok(Some(UploadMessage::Joined(lane, replies))) => {
                    self.executor.lanes.insert(lane, replies);
                    Event::Joined(lane)
                }
                Ok(None) => return,
                Err(_) if self.receiver.is_idle() => return,
                Err(_) => continue,
            };
            self.handle_event(event).await;
            if self.receiver.is_over() {
                return;
            }
        }
    }

    /// Feeds an event to the receiver, executes the resulting effects, and repeats for the events that they produce.
    async fn handle_event(&mut self, event: Event) {
        let mut waiting = VecDeque::from([event]);
        while let Some(event) = waiting.pop_front() {
            let mut looked_for = Vec::new();
            for effect in self.receiver.take(event) {
                match effect {
                    // Defer the pack lookups and run them as one batch, which is faster. No other effect depends on
                    // when they run.
                    Effect::Look(pack, root) => looked_for.push((pack, root)),
                    effect => waiting.extend(self.executor.execute(effect).await),
                }
            }
            waiting.extend(self.executor.look_up(&looked_for));
        }
    }
}

impl Executor {
    /// Tells the coordinator to count this depot's copy of a snapshot only once the manifest is confirmed, rather than
    /// as soon as the packs have receipts. Called before this depot signs its first receipt for a source.
    async fn declare_confirmations(&mut self) {
        let Opening { source, epoch, base, .. } = self.opening;
        if base == 0 || !self.has_base {
            let Ok(stored) = self.depot.sequences(source) else { return };
            self.site.confirm_manifests(&self.depot, source, epoch, &requested(&stored, &[CONFIRMS_MANIFESTS])).await;
        }
    }

    /// Executes one effect. Returns the resulting event, if that is known immediately.
    async fn execute(&mut self, effect: Effect) -> Option<Event> {
        let failed = |intake, Refusal { code, what }| Some(Event::Failed(intake, code, what));
        match effect {
            Effect::Look(pack, root) => self.look_up(&[(pack, root)]).pop(),
            Effect::Begin { intake, object, bytes, kept } => {
                self.arrivals.begin(intake, object, bytes, kept).err().and_then(|refusal| failed(intake, refusal))
            }
            Effect::Write(intake, piece) => {
                self.counters.count_bytes(piece.len());
                self.arrivals.write(intake, &piece).err().and_then(|refusal| failed(intake, refusal))
            }
            Effect::Commit(intake) => self.commit(intake).await,
            Effect::Drop(intake) => {
                drop(self.arrivals.take(intake));
                None
            }
            Effect::Sign(lane, packs) => {
                let signed = self.sign(packs).await.map_err(|Refusal { code, what }| (code, what));
                Some(Event::Signed(lane, signed))
            }
            Effect::Send(lane, frame) => {
                if let ToAgent::Refused { code, message, .. } = &frame {
                    tracing::info!(code = %format_args!("SR{code:04}"), message, "an upload is refused");
                    self.counters.count_refusal(*code);
                }
                let is_heard = self.lanes.get(&lane).is_some_and(|lane| lane.try_send(frame).is_ok());
                // Disconnect an agent that sends requests without reading the replies.
                if is_heard { None } else { self.hang_up(lane) }
            }
            Effect::HangUp(lane) => self.hang_up(lane),
        }
    }

    /// Looks up packs. A pack whose lookup fails is reported as absent, so the agent sends it again.
    fn look_up(&self, packs: &[(PackId, MerkleRoot)]) -> Vec<Event> {
        let found = packs.iter().zip(self.arrivals.look_up(packs)).map(|((pack, _), found)| {
            let found = found.unwrap_or_else(|refusal| {
                tracing::warn!(%pack, %refusal, "failed to look up a pack; requesting it again");
                Found::Nothing
            });
            Event::Looked(*pack, found)
        });
        found.collect()
    }

    fn hang_up(&mut self, lane: LaneId) -> Option<Event> {
        self.lanes.remove(&lane).map(|_| Event::Lost(lane))
    }

    /// Makes an object durable, in the background unless `SYNCS_MAX` syncs are already running.
    async fn commit(&mut self, intake: TransferId) -> Option<Event> {
        let arrival = self.arrivals.take(intake)?;
        let writer = ObjectWriter {
            site: Arc::clone(&self.site),
            depot: self.depot.clone(),
            counters: Arc::clone(&self.counters),
            opening: self.opening,
            signer: self.signer.clone(),
            keys: self.keys.clone().filter(|_| matches!(arrival, Arrival::Keyring(_))),
        };
        self.syncs.retain(|sync| !sync.is_finished());
        let Some(self_sender) = self.self_sender.upgrade().filter(|_| self.syncs.len() < SYNCS_MAX) else {
            return Some(writer.keep(intake, arrival).await);
        };
        self.syncs.push(threads::begin_beside(&self.runtime, async move {
            let kept = writer.keep(intake, arrival).await;
            drop(self_sender.send(UploadMessage::Event(kept)).await);
        }));
        None
    }

    /// Signs a receipt for packs, and registers it with the coordinator before the agent receives it.
    async fn sign(&mut self, packs: Vec<(PackId, MerkleRoot)>) -> Result<[u8; SIGNATURE_LEN], Refusal> {
        let Opening { source, epoch, .. } = self.opening;
        let signed = self.site.sign_receipt(&self.depot, (source, epoch), packs)?;
        let group = Arc::clone(&self.site.group);
        if !is_active(Mutant::ReceiptKeptBack) {
            with_retries(|| group.register(signed.clone())).await?;
        }
        self.counters.count_receipt();
        tracing::info!(packs = signed.packs.len(), "packs stored and receipt signed");
        Ok(signed.signature)
    }
}

/// Retries a coordinator request for about a minute, so that a leader election does not end an upload.
async fn with_retries<T, A: Future<Output = Result<T, Refusal>>>(ask: impl Fn() -> A) -> Result<T, Refusal> {
    let mut asked = ask().await;
    for _ in 1..ATTEMPTS_MAX {
        match &asked {
            Err(refusal) if refusal.may_pass() => asked = ask().await,
            _ => break,
        }
    }
    asked
}

/// Verifies a received object and stores it under its final name.
struct ObjectWriter {
    site: Arc<ServerContext>,
    depot: Depot,
    counters: Arc<Counters>,
    opening: Opening,
    signer: VerifyingKey,
    keys: Option<KeyUpdate>,
}

impl ObjectWriter {
    async fn keep(self, intake: TransferId, arrival: Arrival) -> Event {
        let kept = match arrival {
            Arrival::Pack(pack) => pack.keep(&self.depot, self.opening.source).map(Some),
            Arrival::Manifest { sequence, bytes } => self.accept_manifest(sequence, &bytes).await.map(|()| None),
            Arrival::Keyring(json) => self.store_keyring(&json).map(|()| None),
        };
        match kept {
            Ok(root) => {
                if root.is_some() {
                    self.counters.count_pack();
                }
                Event::Kept(intake, root)
            }
            Err(Refusal { code, what }) => Event::Failed(intake, code, what),
        }
    }

    fn store_keyring(&self, json: &[u8]) -> Result<(), Refusal> {
        let source = self.opening.source;
        let keyring = read_keyring(&self.depot, from_ref(&self.signer), source, json)?;
        let revision = self.keys.as_ref().and_then(|update| super::key_updates::read_revision(source, update));
        store_keyring_with_revision(&self.depot, &keyring, revision.as_ref())
    }

    /// Stores a manifest. If retention pruned the snapshot while the manifest waited in the agent's spool, the manifest
    /// is acknowledged and discarded.
    async fn accept_manifest(&self, sequence: u64, bytes: &[u8]) -> Result<(), Refusal> {
        match self.store_manifest(sequence, bytes).await {
            Err(refusal) if !refusal.may_pass() && is_prunable(&self.depot, self.opening.source, sequence)? => Ok(()),
            stored => stored,
        }
    }

    async fn store_manifest(&self, sequence: u64, bytes: &[u8]) -> Result<(), Refusal> {
        let source = self.opening.source;
        let manifest = check_manifest(&self.depot, from_ref(&self.signer), (source, sequence), bytes)?;
        if !with_retries(|| self.site.group.is_committed(source, sequence, manifest.hash())).await? {
            return Err(Refusal::new(
                Code::GroupRefused,
                "the cluster has committed a different snapshot with this sequence number",
            ));
        }
        let checked = if manifest.head().restarts_packs {
            Ok(false)
        } else {
            self.site.check_chain(&self.depot, source, &self.signer).await
        };
        // If the check of the chain's earlier files could not run, store the snapshot anyway. The periodic integrity
        // check covers those files again, and reports any further failure.
        let is_damaged = checked.unwrap_or_else(|refusal| {
            tracing::warn!(%source, %refusal, "failed to check the earlier files of an increment");
            false
        });
        // Skip a manifest that is already stored: the Object Locks of its packs were extended before it was stored.
        if self.depot.backend().locks_packs() && !has_manifest(&self.depot, source, sequence)? {
            // Ignore a locking error if the chain is damaged, because a missing pack can't be locked. Refusing this
            // manifest would hold up the full snapshot that replaces the damaged chain.
            extend_for_snapshot(&self.depot, manifest.head())
                .or_else(|error| if is_damaged { Ok(()) } else { Err(error) })?;
        }
        self.depot.put_manifest(bytes)?;
        self.site.confirm_manifests(&self.depot, source, self.opening.epoch, &[sequence]).await;
        Ok(())
    }
}
