//! One upload, on a thread of its own.
//!
//! ```text
//!   lanes ─frames─► Receiver ─effects─► here: written, looked up, signed for
//!                      ▲                └─► beside it: synced, named
//!                      └──── events ─────────────┘
//! ```
//!
//! Owns the doing of what the [`Receiver`] wants done. Everything waits for the disk but the next pack, which comes in while
//! the one before is made durable. A thread that is behind takes no frames, so that lanes stand still and memory is bounded.

use std::collections::{BTreeMap, VecDeque};
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use strongroom_access::messages::KeyUpdate;
use strongroom_core::error::Code;
use strongroom_core::id::{MerkleRoot, PackId};
use strongroom_core::receipt::CONFIRMS_MANIFESTS;
use strongroom_core::seal::{SIGNATURE_LEN, VerifyingKey};
use strongroom_core::upload::{Effect, Event, Found, Intake, LaneId, Opening, Receiver, ToAgent};
use strongroom_platform::mutant::{Mutant, is_active};
use strongroom_platform::threads;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::arrivals::{Arrival, Arrivals, check_manifest, has_manifest, is_prunable};
use super::confirmation::requested;
use super::keyrings::{keep_keyring_under, read_keyring};
use super::retention::extend_for_snapshot;
use super::tally::Tally;
use super::{Refusal, Site, Welcome};
use crate::depot::Depot;

/// How long an upload without a lane is kept. One that comes back later finds on the disk where it was.
const IDLE_MAX: Duration = Duration::from_secs(20);
/// Attempts to have the group answer, each of which takes as long as the group's patience.
const ATTEMPTS_MAX: usize = 8;
/// Objects that may be made durable beside the thread.
const SYNCS_MAX: usize = 2;

/// What an upload is told.
pub(super) enum Said {
    /// A lane has come, which hears answers here.
    Joined(LaneId, mpsc::Sender<ToAgent>),
    /// Something else happened.
    Event(Event),
}

/// An upload under way.
pub(super) struct Upload {
    receiver: Receiver,
    hands: Hands,
}

/// What does as the receiver wants.
struct Hands {
    site: Arc<Site>,
    depot: Depot,
    tally: Arc<Tally>,
    opening: Opening,
    has_base: bool,
    signer: VerifyingKey,
    keys: Option<KeyUpdate>,
    arrivals: Arrivals,
    lanes: BTreeMap<LaneId, mpsc::Sender<ToAgent>>,
    /// Where what happens beside the thread is told; gone with the server.
    to_itself: mpsc::WeakSender<Said>,
    runtime: Handle,
    /// Objects that are made durable beside this thread.
    syncs: Vec<JoinHandle<()>>,
}

impl Upload {
    /// An upload that the group has judged.
    pub(super) fn begin(
        (site, depot, tally): (Arc<Site>, Depot, Arc<Tally>),
        opening: Opening,
        Welcome { signer, quota_left, keys, .. }: Welcome,
        (to_itself, runtime): (mpsc::WeakSender<Said>, Handle),
    ) -> Self {
        let has_base = has_manifest(&depot, opening.source, opening.base).unwrap_or_else(|error| {
            tracing::warn!(
                source = %opening.source,
                %error,
                "failed to check whether the base of an upload is stored here"
            );
            false
        });
        // What follows a pruned base is collected too, or starts a chain.
        let can_continue = has_base || is_prunable(&depot, opening.source, opening.base).unwrap_or_default();
        let arrivals = Arrivals::new(depot.clone(), opening.source, &site).within(quota_left);
        let (lanes, syncs) = (BTreeMap::new(), Vec::new());
        let hands =
            Hands { site, depot, tally, opening, has_base, signer, keys, arrivals, lanes, to_itself, runtime, syncs };
        Self { receiver: Receiver::new(opening, can_continue), hands }
    }

    /// Goes on until nobody has come back for a while, or it is to `leave` its place to a newer upload. It has let go of all
    /// files when it is over, and says why it was refused, if it was.
    pub(super) async fn run(
        mut self,
        mut events: mpsc::Receiver<Said>,
        mut leave: oneshot::Receiver<()>,
    ) -> Option<Code> {
        self.hands.declare_confirmations().await;
        self.hear(&mut events, &mut leave).await;
        // Syncs that end now have nobody to tell.
        drop(events);
        for sync in self.hands.syncs {
            drop(sync.await);
        }
        self.receiver.refused()
    }

    async fn hear(&mut self, events: &mut mpsc::Receiver<Said>, leave: &mut oneshot::Receiver<()>) {
        loop {
            let next = tokio::select! {
                biased;
                _ = &mut *leave => Ok(None),
                said = tokio::time::timeout(IDLE_MAX, events.recv()) => said,
            };
            let event = match next {
                Ok(Some(Said::Event(Event::Lost(lane)))) => {
                    self.hands.lanes.remove(&lane);
                    Event::Lost(lane)
                }
                Ok(Some(Said::Event(event))) => event,
                Ok(Some(Said::Joined(lane, replies))) => {
                    self.hands.lanes.insert(lane, replies);
                    Event::Joined(lane)
                }
                Ok(None) => return,
                Err(_) if self.receiver.is_idle() => return,
                Err(_) => continue,
            };
            self.follow(event).await;
            if self.receiver.is_over() {
                return;
            }
        }
    }

    /// Takes an event, does what the receiver wants done about it, and goes on with what comes of that.
    async fn follow(&mut self, event: Event) {
        let mut waiting = VecDeque::from([event]);
        while let Some(event) = waiting.pop_front() {
            let mut looked_for = Vec::new();
            for effect in self.receiver.take(event) {
                match effect {
                    // Nothing else depends on when that is done, and it goes faster together.
                    Effect::Look(pack, root) => looked_for.push((pack, root)),
                    effect => waiting.extend(self.hands.act(effect).await),
                }
            }
            waiting.extend(self.hands.look(&looked_for));
        }
    }
}

impl Hands {
    /// Before the first pack of a source is receipted here, tells the coordinator not to count this depot by packs alone.
    async fn declare_confirmations(&mut self) {
        let Opening { source, epoch, base, .. } = self.opening;
        if base == 0 || !self.has_base {
            let Ok(stored) = self.depot.sequences(source) else { return };
            self.site.confirm_manifests(&self.depot, source, epoch, &requested(&stored, &[CONFIRMS_MANIFESTS])).await;
        }
    }

    /// Does one thing; gives what came of it, if that is known at once.
    async fn act(&mut self, effect: Effect) -> Option<Event> {
        let failed = |intake, Refusal { code, what }| Some(Event::Failed(intake, code, what));
        match effect {
            Effect::Look(pack, root) => self.look(&[(pack, root)]).pop(),
            Effect::Begin { intake, object, bytes, kept } => {
                self.arrivals.begin(intake, object, bytes, kept).err().and_then(|refusal| failed(intake, refusal))
            }
            Effect::Write(intake, piece) => {
                self.tally.took_in(piece.len());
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
                    self.tally.refused(*code);
                }
                let is_heard = self.lanes.get(&lane).is_some_and(|lane| lane.try_send(frame).is_ok());
                // One that asks and does not listen has nothing more to say.
                if is_heard { None } else { self.hang_up(lane) }
            }
            Effect::HangUp(lane) => self.hang_up(lane),
        }
    }

    /// Says what there is of packs. One that can't be looked up is asked for again.
    fn look(&self, packs: &[(PackId, MerkleRoot)]) -> Vec<Event> {
        let found = packs.iter().zip(self.arrivals.look(packs)).map(|((pack, _), found)| {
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

    /// Makes an object durable: beside this thread, unless as many are under way as may be.
    async fn commit(&mut self, intake: Intake) -> Option<Event> {
        let arrival = self.arrivals.take(intake)?;
        let keeper = Keeper {
            site: Arc::clone(&self.site),
            depot: self.depot.clone(),
            tally: Arc::clone(&self.tally),
            opening: self.opening,
            signer: self.signer.clone(),
            keys: self.keys.clone().filter(|_| matches!(arrival, Arrival::Keyring(_))),
        };
        self.syncs.retain(|sync| !sync.is_finished());
        let Some(to_itself) = self.to_itself.upgrade().filter(|_| self.syncs.len() < SYNCS_MAX) else {
            return Some(keeper.keep(intake, arrival).await);
        };
        self.syncs.push(threads::begin_beside(&self.runtime, async move {
            let kept = keeper.keep(intake, arrival).await;
            drop(to_itself.send(Said::Event(kept)).await);
        }));
        None
    }

    /// Signs for packs, and lets the group know before the agent does.
    async fn sign(&mut self, packs: Vec<(PackId, MerkleRoot)>) -> Result<[u8; SIGNATURE_LEN], Refusal> {
        let Opening { source, epoch, .. } = self.opening;
        let signed = self.site.word_for(&self.depot, (source, epoch), packs)?;
        let group = Arc::clone(&self.site.group);
        if !is_active(Mutant::ReceiptKeptBack) {
            ask_again(|| group.register(signed.clone())).await?;
        }
        self.tally.signed();
        tracing::info!(packs = signed.packs.len(), "packs stored and receipt signed");
        Ok(signed.signature)
    }
}

/// Asks the group until it answers, for about a minute: a leader that is being elected ends no upload.
async fn ask_again<T, A: Future<Output = Result<T, Refusal>>>(ask: impl Fn() -> A) -> Result<T, Refusal> {
    let mut asked = ask().await;
    for _ in 1..ATTEMPTS_MAX {
        match &asked {
            Err(refusal) if refusal.may_pass() => asked = ask().await,
            _ => break,
        }
    }
    asked
}

/// What it takes to give an object its name.
struct Keeper {
    site: Arc<Site>,
    depot: Depot,
    tally: Arc<Tally>,
    opening: Opening,
    signer: VerifyingKey,
    keys: Option<KeyUpdate>,
}

impl Keeper {
    async fn keep(self, intake: Intake, arrival: Arrival) -> Event {
        let kept = match arrival {
            Arrival::Pack(pack) => pack.keep(&self.depot, self.opening.source).map(Some),
            Arrival::Manifest { sequence, bytes } => self.keep_manifest(sequence, &bytes).await.map(|()| None),
            Arrival::Keyring(json) => self.keep_keyring(&json).map(|()| None),
        };
        match kept {
            Ok(root) => {
                if root.is_some() {
                    self.tally.kept_pack();
                }
                Event::Kept(intake, root)
            }
            Err(Refusal { code, what }) => Event::Failed(intake, code, what),
        }
    }

    fn keep_keyring(&self, json: &[u8]) -> Result<(), Refusal> {
        let source = self.opening.source;
        let keyring = read_keyring(&self.depot, from_ref(&self.signer), source, json)?;
        let revision = self.keys.as_ref().and_then(|update| super::key_updates::read_revision(source, update));
        keep_keyring_under(&self.depot, &keyring, revision.as_ref())
    }

    /// Stores a manifest. One that retention has pruned while it waited in the spool is acknowledged and discarded.
    async fn keep_manifest(&self, sequence: u64, bytes: &[u8]) -> Result<(), Refusal> {
        match self.store_manifest(sequence, bytes).await {
            Err(refusal) if !refusal.may_pass() && is_prunable(&self.depot, self.opening.source, sequence)? => Ok(()),
            stored => stored,
        }
    }

    async fn store_manifest(&self, sequence: u64, bytes: &[u8]) -> Result<(), Refusal> {
        let source = self.opening.source;
        let manifest = check_manifest(&self.depot, from_ref(&self.signer), (source, sequence), bytes)?;
        if !ask_again(|| self.site.group.is_committed(source, sequence, manifest.hash())).await? {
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
        // A failure must not lose the snapshot. The routine check repeats it, and reports if it fails too.
        let is_damaged = checked.unwrap_or_else(|refusal| {
            tracing::warn!(%source, %refusal, "failed to check the earlier files of an increment");
            false
        });
        // The packs of a stored manifest were extended before it was stored.
        if self.depot.backend().locks_packs() && !has_manifest(&self.depot, source, sequence)? {
            // A missing pack can't be locked, and a refusal would hold up the full snapshot that replaces its chain.
            extend_for_snapshot(&self.depot, manifest.head())
                .or_else(|error| if is_damaged { Ok(()) } else { Err(error) })?;
        }
        self.depot.put_manifest(bytes)?;
        self.site.confirm_manifests(&self.depot, source, self.opening.epoch, &[sequence]).await;
        Ok(())
    }
}
