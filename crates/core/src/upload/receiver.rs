//! The depot's end of an upload: a state machine that decides what to send back to the agent, and when.
//!
//! An upload transfers *objects* (packs, manifests and the keyring) in messages called *frames*. After the agent
//! announces a pack with a `Begin` frame, the pack goes through these states:
//!
//! ```text
//!   arriving ─► being made durable ─► stored ─► covered by a receipt, and no longer tracked
//!      │ its connection breaks
//!      └─► partly received, until another connection resumes the transfer
//! ```
//!
//! An object is acknowledged only once it is durable, and a receipt covers only complete packs. The receiver buffers no
//! data: its caller writes each frame's bytes before passing in the next frame.
//!
//! A connection that the agent considers broken may still look healthy to the depot, and may still deliver frames. So
//! one connection may begin or query an object that another is still transferring. The depot then closes the older of
//! the two. It skips any bytes that it has already received, because a pack has the same bytes on every connection.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};

use super::LaneId;
use super::frame::{Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
use crate::error::Code;
use crate::id::{MerkleRoot, PackId};
use crate::limits::{MANIFEST_BODY_BYTES_MAX, PACK_BYTES_TARGET};
use crate::seal::SIGNATURE_LEN;

/// The maximum number of connections per upload.
pub const LANES_MAX: usize = 16;
/// The maximum number of pending requests per connection.
const PENDING_REQUESTS_MAX: usize = 16;
/// The maximum number of objects without a receipt in one upload. The sender requests a receipt before reaching this
/// limit.
const OBJECTS_MAX: usize = 4 * PACKS_NAMED_MAX;
/// The maximum number of partly received objects, including those left by broken connections. Each holds a file open.
const IN_PROGRESS_MAX: usize = 4 * LANES_MAX;
/// The maximum size of a pack, which can exceed the target size by one frame and its footer.
const PACK_FILE_BYTES_MAX: u64 = 4 * PACK_BYTES_TARGET;
/// The maximum size of a manifest: the body, and a head that lists packs.
const MANIFEST_FILE_BYTES_MAX: u64 = 4 * MANIFEST_BODY_BYTES_MAX as u64;

/// The maximum size of a source's keyring, which has a few hundred bytes per epoch and jurisdiction.
pub const KEYRING_FILE_BYTES_MAX: u64 = 4 << 20;

/// Identifies one transfer of an object. An object that is started again gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransferId(pub u64);

/// The result of looking up a pack in a depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The pack is not stored with the requested root, or belongs to another source.
    Nothing,
    /// The depot has only this many bytes from the start of the pack, left by an interrupted upload.
    Part(u64),
    /// The pack is complete, and belongs to the upload's source.
    Whole(MerkleRoot),
}

/// An input to the receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A connection was opened for this upload.
    Joined(LaneId),
    /// A frame arrived from the agent.
    Heard(LaneId, ToDepot),
    /// A connection broke or was closed.
    Lost(LaneId),
    /// The result of [`Effect::Look`].
    Looked(PackId, Found),
    /// An object was stored durably. For a pack, the event includes the Merkle root of its ciphertext.
    Kept(TransferId, Option<MerkleRoot>),
    /// An object can't be stored.
    Failed(TransferId, Code, String),
    /// The result of [`Effect::Sign`].
    Signed(LaneId, Result<[u8; SIGNATURE_LEN], (Code, String)>),
}

/// An action that the `Receiver` state machine asks its caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Look up how much the depot stores of the pack with this id and Merkle root.
    Look(PackId, MerkleRoot),
    /// Prepare to store an object.
    Begin {
        /// The id of this transfer in later effects and events.
        intake: TransferId,
        /// The object.
        object: Object,
        /// The object's length.
        bytes: u64,
        /// The number of bytes to keep from an earlier transfer: the length reported in [`Found::Part`], or 0.
        kept: u64,
    },
    /// Append bytes to the object.
    Write(TransferId, Vec<u8>),
    /// Make the object durable under its final name. An identical existing object is kept.
    Commit(TransferId),
    /// Abandon the transfer. A later upload may find and resume a partial pack.
    Drop(TransferId),
    /// Sign a receipt over these packs, and report it to the coordinator.
    Sign(LaneId, Vec<(PackId, MerkleRoot)>),
    /// Send a frame.
    Send(LaneId, ToAgent),
    /// Close a connection after its pending frames have been sent.
    HangUp(LaneId),
}

/// The state of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObjectState {
    /// The depot is looking up whether it already stores the pack.
    LookingUp,
    Absent,
    /// The first bytes are stored, and no transfer is in progress.
    Partial(u64),
    Arriving {
        intake: TransferId,
        at: u64,
        bytes: u64,
        lane: Option<LaneId>,
    },
    Storing {
        intake: TransferId,
        lane: Option<LaneId>,
    },
    Whole(MerkleRoot),
}

#[derive(Default)]
struct Lane {
    arrival: Option<Arrival>,
    requests: VecDeque<Request>,
}

/// The object in progress on a connection.
#[derive(Clone, Copy)]
struct Arrival {
    object: Object,
    /// Bytes that are still to come on this connection.
    left: u64,
    /// How many of the bytes still to come are already stored, and will be skipped.
    known: u64,
}

struct Request {
    packs: Vec<(PackId, MerkleRoot)>,
    kind: RequestKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Holdings,
    Receipt,
    /// The receipt is being signed.
    Signature,
}

/// The depot's state machine for one upload.
pub struct Receiver {
    opening: Opening,
    has_base: bool,
    lanes: BTreeMap<LaneId, Lane>,
    objects: BTreeMap<Object, ObjectState>,
    /// The number of pack lookups (`Effect::Look`) whose result has not arrived yet.
    pending_lookups: usize,
    intakes: u64,
    refused: Option<Code>,
    effects: Vec<Effect>,
}

/// A violation of the protocol or its limits by the agent.
struct Violation(&'static str);

impl Receiver {
    /// Creates the receiver for an authorised upload. `has_base` is whether the depot has everything that the base
    /// snapshot needs.
    pub const fn new(opening: Opening, has_base: bool) -> Self {
        Self {
            opening,
            has_base,
            lanes: BTreeMap::new(),
            objects: BTreeMap::new(),
            pending_lookups: 0,
            intakes: 0,
            refused: None,
            effects: Vec::new(),
        }
    }

    /// The upload's parameters.
    pub const fn opening(&self) -> &Opening {
        &self.opening
    }

    /// Whether the upload was refused or has failed. All further events are then ignored.
    pub const fn is_over(&self) -> bool {
        self.refused.is_some()
    }

    /// The error code with which the upload ended, if it has.
    pub const fn refused(&self) -> Option<Code> {
        self.refused
    }

    /// Whether no connection is left. The caller keeps the receiver for a while, because the agent may reconnect.
    pub fn is_idle(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Handles an event, and passes all resulting effects to `act`. If `act` completes an effect synchronously, `act`
    /// returns the resulting event. Otherwise the caller delivers that event later.
    pub fn drive(&mut self, event: Event, mut act: impl FnMut(Effect) -> Option<Event>) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            events.extend(self.take(event).into_iter().filter_map(&mut act));
        }
    }

    /// Handles an event, and returns the resulting effects.
    pub fn take(&mut self, event: Event) -> Vec<Effect> {
        // `answer` responds to the pending requests. Skip it after data frames, which are frequent and never complete a
        // request. Also skip it while pack lookups are pending.
        let is_bytes = matches!(event, Event::Heard(_, ToDepot::Data(_)));
        match event {
            _ if self.is_over() => {}
            Event::Joined(lane) => self.join(lane),
            Event::Heard(lane, frame) if self.lanes.contains_key(&lane) => {
                if let Err(Violation(what)) = self.handle_frame(lane, frame) {
                    self.refuse(Code::Internal, format!("protocol violation by the agent: {what}"));
                }
            }
            // Ignore a late frame from a connection that has since been closed.
            Event::Heard(..) => {}
            Event::Lost(lane) => self.remove_lane(lane),
            Event::Looked(pack, found) => self.on_lookup(pack, found),
            Event::Kept(intake, root) => self.kept(intake, root),
            Event::Failed(intake, code, message) => {
                if self.objects.values().any(|state| state.intake() == Some(intake)) {
                    self.refuse(code, message);
                }
            }
            Event::Signed(lane, Ok(signature)) => self.signed(lane, signature),
            Event::Signed(_, Err((code, message))) => self.refuse(code, message),
        }
        if !is_bytes && self.pending_lookups == 0 && !self.is_over() {
            self.answer();
        }
        std::mem::take(&mut self.effects)
    }

    fn join(&mut self, lane: LaneId) {
        if self.lanes.len() >= LANES_MAX {
            let message = format!("an upload may use at most {LANES_MAX} streams");
            self.send(lane, refusal(Code::Busy, message));
            self.effects.push(Effect::HangUp(lane));
            return;
        }
        self.lanes.insert(lane, Lane::default());
        self.send(lane, ToAgent::Ready { has_base: self.has_base });
    }

    fn handle_frame(&mut self, lane: LaneId, frame: ToDepot) -> Result<(), Violation> {
        match frame {
            ToDepot::Open(_) => Err(Violation("a stream was opened twice")),
            ToDepot::Ask(packs) => self.ask(lane, packs, RequestKind::Holdings),
            ToDepot::Settle(packs) => self.ask(lane, packs, RequestKind::Receipt),
            ToDepot::Begin { object, bytes, offset } => self.begin(lane, object, bytes, offset),
            ToDepot::Data(bytes) => self.append(lane, bytes),
        }
    }

    fn begin(&mut self, lane: LaneId, object: Object, bytes: u64, offset: u64) -> Result<(), Violation> {
        let longest = match object {
            Object::Pack(_) => PACK_FILE_BYTES_MAX,
            Object::Manifest(_) => MANIFEST_FILE_BYTES_MAX,
            Object::Keyring => KEYRING_FILE_BYTES_MAX,
        };
        if bytes > longest || offset >= bytes {
            return Err(Violation("an object is empty or too long"));
        }
        let others = self.objects.range(Object::Manifest(0)..).filter(|(other, _)| **other != object);
        let coming = others
            .filter_map(|(_, state)| if let ObjectState::Arriving { bytes, .. } = state { Some(*bytes) } else { None });
        if !matches!(object, Object::Pack(_)) && bytes.saturating_add(coming.sum()) > MANIFEST_FILE_BYTES_MAX {
            return Err(Violation("the manifests in flight are too large"));
        }
        if self.lanes.get(&lane).is_some_and(|lane| lane.arrival.is_some()) {
            return Err(Violation("an object began before the previous one on its stream ended"));
        }
        if !self.claim(object, lane) {
            return Ok(());
        }
        let reached = match (object, self.objects.get(&object)) {
            (Object::Pack(_), Some(ObjectState::Arriving { at, bytes: before, .. })) if *before == bytes => *at,
            (Object::Pack(_), Some(ObjectState::Arriving { .. })) => {
                return Err(Violation("a pack's length changed"));
            }
            (Object::Pack(_), Some(ObjectState::Storing { .. } | ObjectState::Whole(_))) => bytes,
            (Object::Pack(_), Some(ObjectState::Partial(kept))) if *kept < bytes => {
                let kept = *kept;
                self.start_transfer(object, bytes, kept)?;
                kept
            }
            _ => {
                self.start_transfer(object, bytes, 0)?;
                0
            }
        };
        let known =
            reached.checked_sub(offset).ok_or(Violation("an object resumes after the end of the data received"))?;
        if let Some(ObjectState::Arriving { lane: carrier, .. }) = self.objects.get_mut(&object) {
            *carrier = Some(lane);
        }
        self.set_arrival(lane, Some(Arrival { object, left: bytes - offset, known }));
        Ok(())
    }

    /// Starts a new transfer of an object, and drops any earlier transfer of it.
    fn start_transfer(&mut self, object: Object, bytes: u64, kept: u64) -> Result<(), Violation> {
        self.intakes += 1;
        let intake = TransferId(self.intakes);
        let before = self.objects.insert(object, ObjectState::Arriving { intake, at: kept, bytes, lane: None });
        if self.objects.len() > OBJECTS_MAX {
            return Err(Violation("too many objects have no receipt"));
        }
        if self.objects.values().filter(|state| matches!(state, ObjectState::Arriving { .. })).count() > IN_PROGRESS_MAX
        {
            return Err(Violation("too many objects are in progress"));
        }
        self.effects.extend(before.and_then(ObjectState::intake).map(Effect::Drop));
        self.effects.push(Effect::Begin { intake, object, bytes, kept });
        Ok(())
    }

    fn append(&mut self, lane: LaneId, mut piece: Vec<u8>) -> Result<(), Violation> {
        let arrival =
            self.lanes.get(&lane).and_then(|lane| lane.arrival).ok_or(Violation("data was sent outside an object"))?;
        let len = piece.len() as u64;
        let left = arrival.left.checked_sub(len).ok_or(Violation("an object is longer than declared"))?;
        let known = arrival.known.min(len);
        piece.drain(..usize::try_from(known).map_or(piece.len(), |known| known.min(piece.len())));
        if let Some(ObjectState::Arriving { intake, at, .. }) = self.objects.get_mut(&arrival.object)
            && !piece.is_empty()
        {
            *at += piece.len() as u64;
            self.effects.push(Effect::Write(*intake, piece));
        }
        self.set_arrival(lane, Some(Arrival { left, known: arrival.known - known, ..arrival }));
        if left == 0 {
            self.arrived(lane, arrival.object);
        }
        Ok(())
    }

    /// Handles the arrival of an object's last byte.
    fn arrived(&mut self, lane: LaneId, object: Object) {
        self.set_arrival(lane, None);
        match self.objects.get_mut(&object) {
            Some(state @ ObjectState::Arriving { .. }) => {
                let intake = state.intake();
                self.effects.extend(intake.map(Effect::Commit));
                if let Some(intake) = intake {
                    *state = ObjectState::Storing { intake, lane: Some(lane) };
                }
            }
            Some(ObjectState::Storing { lane: carrier, .. }) => *carrier = Some(lane),
            Some(ObjectState::Whole(_)) => self.send(lane, ToAgent::Kept(object)),
            Some(ObjectState::LookingUp | ObjectState::Absent | ObjectState::Partial(_)) | None => {}
        }
    }

    fn ask(&mut self, lane: LaneId, packs: Vec<(PackId, MerkleRoot)>, kind: RequestKind) -> Result<(), Violation> {
        for (pack, root) in &packs {
            let object = Object::Pack(*pack);
            if kind == RequestKind::Holdings && !self.claim(object, lane) {
                return Ok(());
            }
            if let Entry::Vacant(unknown) = self.objects.entry(object) {
                unknown.insert(ObjectState::LookingUp);
                self.pending_lookups += 1;
                self.effects.push(Effect::Look(*pack, *root));
            }
        }
        if self.objects.len() > OBJECTS_MAX {
            return Err(Violation("too many objects have no receipt"));
        }
        let Some(lane) = self.lanes.get_mut(&lane) else { return Ok(()) };
        if lane.requests.len() >= PENDING_REQUESTS_MAX {
            return Err(Violation("too many concurrent queries"));
        }
        lane.requests.push_back(Request { packs, kind });
        Ok(())
    }

    /// If a connection other than `lane` is transferring `object`, closes the older of the two connections. Returns
    /// whether `lane` stays open.
    fn claim(&mut self, object: Object, lane: LaneId) -> bool {
        let carrier = match self.objects.get(&object) {
            Some(
                ObjectState::Arriving { lane: Some(carrier), .. } | ObjectState::Storing { lane: Some(carrier), .. },
            ) => *carrier,
            _ => return true,
        };
        if carrier != lane {
            let older = carrier.min(lane);
            self.effects.push(Effect::HangUp(older));
            self.remove_lane(older);
        }
        carrier <= lane
    }

    fn remove_lane(&mut self, lost: LaneId) {
        self.lanes.remove(&lost);
        let mut dropped = Vec::new();
        for (object, state) in &mut self.objects {
            let (ObjectState::Arriving { lane, .. } | ObjectState::Storing { lane, .. }) = state else { continue };
            if *lane != Some(lost) {
                continue;
            }
            *lane = None;
            if let (Object::Manifest(_) | Object::Keyring, ObjectState::Arriving { intake, .. }) = (object, *state) {
                // Manifests and keyrings are small, so they are sent again from the start.
                dropped.push((*object, intake));
            }
        }
        for (object, intake) in dropped {
            self.objects.remove(&object);
            self.effects.push(Effect::Drop(intake));
        }
    }

    fn on_lookup(&mut self, pack: PackId, found: Found) {
        self.pending_lookups = self.pending_lookups.saturating_sub(1);
        if let Some(state @ ObjectState::LookingUp) = self.objects.get_mut(&Object::Pack(pack)) {
            *state = match found {
                Found::Nothing => ObjectState::Absent,
                Found::Part(kept) => ObjectState::Partial(kept),
                Found::Whole(root) => ObjectState::Whole(root),
            };
        }
    }

    fn kept(&mut self, intake: TransferId, root: Option<MerkleRoot>) {
        let stored = self.objects.iter().find_map(|(object, state)| match state {
            ObjectState::Storing { intake: this, lane } if *this == intake => Some((*object, *lane)),
            _ => None,
        });
        let Some((object, lane)) = stored else { return };
        match root {
            Some(root) => drop(self.objects.insert(object, ObjectState::Whole(root))),
            None => drop(self.objects.remove(&object)),
        }
        if let Some(lane) = lane {
            self.send(lane, ToAgent::Kept(object));
        }
    }

    fn signed(&mut self, lane: LaneId, signature: [u8; SIGNATURE_LEN]) {
        let Some(request) = self.lanes.get_mut(&lane).and_then(|lane| {
            let is_signed = lane.requests.front().is_some_and(|first| first.kind == RequestKind::Signature);
            if is_signed { lane.requests.pop_front() } else { None }
        }) else {
            return;
        };
        self.send(lane, ToAgent::Receipt(signature));
        for (pack, _) in request.packs {
            self.objects.remove(&Object::Pack(pack));
        }
    }

    /// Responds to all requests that are ready, in request order on each connection.
    fn answer(&mut self) {
        let lanes: Vec<LaneId> = self.lanes.keys().copied().collect();
        for lane in lanes {
            while let Some(answered) = self.next_answer(lane) {
                match answered {
                    Ok(effect) => self.effects.push(effect),
                    Err(pack) => {
                        let what = format!(
                            "a receipt was requested for pack {pack}, which is missing or has different contents"
                        );
                        self.refuse(Code::NotFound, what);
                        return;
                    }
                }
            }
        }
    }

    /// The response to a connection's oldest request, if the response is ready. If a receipt was requested for a pack
    /// that the depot lacks, returns that pack's id as the error.
    fn next_answer(&mut self, lane: LaneId) -> Option<Result<Effect, PackId>> {
        let first = self.lanes.get_mut(&lane)?.requests.front_mut()?;
        let states = first.packs.iter().map(|pack| (*pack, self.objects.get(&Object::Pack(pack.0)).copied()));
        match first.kind {
            RequestKind::Signature => None,
            RequestKind::Receipt => {
                let mut packs = Vec::with_capacity(first.packs.len());
                for ((pack, root), state) in states {
                    match state {
                        Some(ObjectState::Whole(found)) if found == root => packs.push((pack, root)),
                        Some(ObjectState::Absent | ObjectState::Partial(_) | ObjectState::Whole(_)) | None => {
                            return Some(Err(pack));
                        }
                        Some(_) => return None,
                    }
                }
                first.kind = RequestKind::Signature;
                Some(Ok(Effect::Sign(lane, packs)))
            }
            RequestKind::Holdings => {
                let holding =
                    |(_, state): (_, Option<ObjectState>)| state.map_or(Some(Holding::Part(0)), ObjectState::holding);
                let holdings = states.map(holding).collect::<Option<Vec<Holding>>>()?;
                self.lanes.get_mut(&lane)?.requests.pop_front();
                self.forget_idle_objects();
                Some(Ok(Effect::Send(lane, ToAgent::Holds(holdings))))
            }
        }
    }

    /// Once no request is pending, drops the in-memory state of the objects that are neither being transferred nor
    /// partly stored. Their state can be looked up in the depot again.
    fn forget_idle_objects(&mut self) {
        if self.lanes.values().all(|lane| lane.requests.is_empty()) {
            self.objects.retain(|_, state| state.intake().is_some() || matches!(state, ObjectState::Partial(_)));
        }
    }

    /// Ends the upload on all connections.
    fn refuse(&mut self, code: Code, message: String) {
        self.refused = Some(code);
        let refusal = refusal(code, message);
        for lane in std::mem::take(&mut self.lanes).into_keys() {
            self.send(lane, refusal.clone());
            self.effects.push(Effect::HangUp(lane));
        }
        let intakes = std::mem::take(&mut self.objects).into_values().filter_map(ObjectState::intake);
        self.effects.extend(intakes.map(Effect::Drop));
    }

    fn set_arrival(&mut self, lane: LaneId, arrival: Option<Arrival>) {
        if let Some(lane) = self.lanes.get_mut(&lane) {
            lane.arrival = arrival;
        }
    }

    fn send(&mut self, lane: LaneId, frame: ToAgent) {
        self.effects.push(Effect::Send(lane, frame));
    }
}

impl ObjectState {
    const fn intake(self) -> Option<TransferId> {
        match self {
            Self::Arriving { intake, .. } | Self::Storing { intake, .. } => Some(intake),
            Self::LookingUp | Self::Absent | Self::Partial(_) | Self::Whole(_) => None,
        }
    }

    /// How much of the object is stored; `None` while the object is being looked up or made durable.
    const fn holding(self) -> Option<Holding> {
        match self {
            Self::LookingUp | Self::Storing { .. } => None,
            Self::Absent => Some(Holding::Part(0)),
            Self::Partial(at) | Self::Arriving { at, .. } => Some(Holding::Part(at)),
            Self::Whole(_) => Some(Holding::Whole),
        }
    }
}

/// Builds a refusal. The error code determines whether the agent may retry.
fn refusal(code: Code, message: String) -> ToAgent {
    let may_retry = matches!(code, Code::Busy | Code::NoSpace | Code::NoLeader | Code::GroupUnknown);
    ToAgent::Refused { code: code.number(), may_retry, message }
}
