//! The depot's end of an upload.
//!
//! ```text
//!   Begin ─► arriving ─► storing ─► whole ─► under a receipt, and forgotten
//!               │ its lane breaks
//!               └─► waits where it stands, until another lane goes on
//! ```
//!
//! Owns what is said back, and when: an object is called kept after the disk has it, and a receipt is signed over packs
//! that are whole. It holds no bytes: its driver writes them where they belong before it hears the next frame.
//!
//! A lane that broke may look whole from here, and still have something to say. So the agent's newest lane counts: what it
//! begins or asks about is taken from an older one, which is closed. And a pack is the same bytes wherever they come from:
//! those that are here already are skipped.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};

use super::LaneId;
use super::frame::{Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
use crate::error::Code;
use crate::id::{MerkleRoot, PackId};
use crate::limits::{MANIFEST_BODY_BYTES_MAX, PACK_BYTES_TARGET};
use crate::seal::SIGNATURE_LEN;

/// Lanes that one upload may have.
pub const LANES_MAX: usize = 16;
/// Questions that may wait for their answer on one lane.
const QUESTIONS_MAX: usize = 16;
/// Objects that one upload may have without a receipt; the sender settles before that.
const OBJECTS_MAX: usize = 4 * PACKS_NAMED_MAX;
/// Objects that may be begun and not ended, on lanes or left by those that broke. Each holds a file open.
const BEGUN_MAX: usize = 4 * LANES_MAX;
/// The longest pack: one frame more than the target, and its footer.
const PACK_FILE_BYTES_MAX: u64 = 4 * PACK_BYTES_TARGET;
/// The longest manifest: the body, and a head that lists packs.
const MANIFEST_FILE_BYTES_MAX: u64 = 4 * MANIFEST_BODY_BYTES_MAX as u64;

/// The longest keyring of one source: some hundred bytes for each epoch and each law.
pub const KEYRING_FILE_BYTES_MAX: u64 = 4 << 20;

/// One arrival of an object. An object that is begun anew is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Intake(pub u64);

/// What a depot knows of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// It is not there as it was asked for, or belongs to another source.
    Nothing,
    /// Its first bytes are there, from an upload that was broken off: fewer than it has.
    Part(u64),
    /// It is there, whole, and belongs to the source of the upload.
    Whole(MerkleRoot),
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A lane was opened for this upload.
    Joined(LaneId),
    /// An agent said something.
    Heard(LaneId, ToDepot),
    /// A lane broke or ended.
    Lost(LaneId),
    /// The answer to [`Effect::Look`].
    Looked(PackId, Found),
    /// An object is durable; a pack with the root over its ciphertext.
    Kept(Intake, Option<MerkleRoot>),
    /// An object can't be kept.
    Failed(Intake, Code, String),
    /// The answer to [`Effect::Sign`], or why there is none.
    Signed(LaneId, Result<[u8; SIGNATURE_LEN], (Code, String)>),
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Look whether a pack is there that ends with this root.
    Look(PackId, MerkleRoot),
    /// Make room for an object.
    Begin {
        /// What its arrival is called from now on.
        intake: Intake,
        /// What it is.
        object: Object,
        /// Its length.
        bytes: u64,
        /// Its first bytes, which were found here and are kept: a [`Found::Part`], or none.
        kept: u64,
    },
    /// Append bytes to it.
    Write(Intake, Vec<u8>),
    /// Make it durable under its name. One that is there already, and equal, is kept.
    Commit(Intake),
    /// It does not go on. What is here of a pack may be found by a later upload.
    Drop(Intake),
    /// Sign a receipt over these packs and let the coordinator know.
    Sign(LaneId, Vec<(PackId, MerkleRoot)>),
    /// Say something.
    Send(LaneId, ToAgent),
    /// Close a lane once everything is said.
    HangUp(LaneId),
}

/// How things stand with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stand {
    /// Somebody looks.
    Sought,
    Absent,
    /// Its first bytes are here, and nobody is at it.
    Partly(u64),
    Arriving {
        intake: Intake,
        at: u64,
        bytes: u64,
        lane: Option<LaneId>,
    },
    Storing {
        intake: Intake,
        lane: Option<LaneId>,
    },
    Whole(MerkleRoot),
}

#[derive(Default)]
struct Lane {
    arrival: Option<Arrival>,
    questions: VecDeque<Question>,
}

/// What a lane is in the middle of.
#[derive(Clone, Copy)]
struct Arrival {
    object: Object,
    /// Bytes that are still to come on this lane.
    left: u64,
    /// Bytes of these that are here already.
    known: u64,
}

struct Question {
    packs: Vec<(PackId, MerkleRoot)>,
    wants: Wants,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wants {
    Holdings,
    Receipt,
    /// The receipt is being signed.
    Signature,
}

/// An upload, as its depot sees it.
pub struct Receiver {
    opening: Opening,
    has_base: bool,
    lanes: BTreeMap<LaneId, Lane>,
    objects: BTreeMap<Object, Stand>,
    /// Looks that are not answered.
    sought: usize,
    intakes: u64,
    refused: Option<Code>,
    effects: Vec<Effect>,
}

/// An agent that did not keep to the protocol, or more than it allows.
struct Breach(&'static str);

impl Receiver {
    /// An upload that was judged and is welcome. `has_base` says whether all that its base needs is here.
    pub const fn new(opening: Opening, has_base: bool) -> Self {
        Self {
            opening,
            has_base,
            lanes: BTreeMap::new(),
            objects: BTreeMap::new(),
            sought: 0,
            intakes: 0,
            refused: None,
            effects: Vec::new(),
        }
    }

    /// What it is for.
    pub const fn opening(&self) -> &Opening {
        &self.opening
    }

    /// Whether it was refused or failed; nothing comes of it any more.
    pub const fn is_over(&self) -> bool {
        self.refused.is_some()
    }

    /// Why it is over, if it is.
    pub const fn refused(&self) -> Option<Code> {
        self.refused
    }

    /// Whether no lane is left: the caller keeps it for a while, since the agent may come back.
    pub fn is_idle(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Takes an event, and has everything done that comes of it. What is done at once is answered at once; the answer to
    /// anything else is an event of its own, later.
    pub fn drive(&mut self, event: Event, mut act: impl FnMut(Effect) -> Option<Event>) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            events.extend(self.take(event).into_iter().filter_map(&mut act));
        }
    }

    /// Takes an event, and says what is to be done about it.
    pub fn take(&mut self, event: Event) -> Vec<Effect> {
        // Bytes make no question answerable, and there are many of them. Nor does one pack of the thousands that one asks for.
        let is_bytes = matches!(event, Event::Heard(_, ToDepot::Data(_)));
        match event {
            _ if self.is_over() => {}
            Event::Joined(lane) => self.join(lane),
            Event::Heard(lane, frame) if self.lanes.contains_key(&lane) => {
                if let Err(Breach(what)) = self.hear(lane, frame) {
                    self.refuse(Code::Internal, format!("protocol violation by the agent: {what}"));
                }
            }
            // Said before the lane was hung up.
            Event::Heard(..) => {}
            Event::Lost(lane) => self.lose(lane),
            Event::Looked(pack, found) => self.looked(pack, found),
            Event::Kept(intake, root) => self.kept(intake, root),
            Event::Failed(intake, code, message) => {
                if self.objects.values().any(|stand| stand.intake() == Some(intake)) {
                    self.refuse(code, message);
                }
            }
            Event::Signed(lane, Ok(signature)) => self.signed(lane, signature),
            Event::Signed(_, Err((code, message))) => self.refuse(code, message),
        }
        if !is_bytes && self.sought == 0 && !self.is_over() {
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

    fn hear(&mut self, lane: LaneId, frame: ToDepot) -> Result<(), Breach> {
        match frame {
            ToDepot::Open(_) => Err(Breach("a stream was opened twice")),
            ToDepot::Ask(packs) => self.ask(lane, packs, Wants::Holdings),
            ToDepot::Settle(packs) => self.ask(lane, packs, Wants::Receipt),
            ToDepot::Begin { object, bytes, offset } => self.begin(lane, object, bytes, offset),
            ToDepot::Data(bytes) => self.append(lane, bytes),
        }
    }

    fn begin(&mut self, lane: LaneId, object: Object, bytes: u64, offset: u64) -> Result<(), Breach> {
        let longest = match object {
            Object::Pack(_) => PACK_FILE_BYTES_MAX,
            Object::Manifest(_) => MANIFEST_FILE_BYTES_MAX,
            Object::Keyring => KEYRING_FILE_BYTES_MAX,
        };
        if bytes > longest || offset >= bytes {
            return Err(Breach("an object is empty or too long"));
        }
        let others = self.objects.range(Object::Manifest(0)..).filter(|(other, _)| **other != object);
        let coming =
            others.filter_map(|(_, stand)| if let Stand::Arriving { bytes, .. } = stand { Some(*bytes) } else { None });
        if !matches!(object, Object::Pack(_)) && bytes.saturating_add(coming.sum()) > MANIFEST_FILE_BYTES_MAX {
            return Err(Breach("the manifests in flight are too large"));
        }
        if self.lanes.get(&lane).is_some_and(|lane| lane.arrival.is_some()) {
            return Err(Breach("an object began before the previous one on its stream ended"));
        }
        if !self.claim(object, lane) {
            return Ok(());
        }
        let reached = match (object, self.objects.get(&object)) {
            (Object::Pack(_), Some(Stand::Arriving { at, bytes: before, .. })) if *before == bytes => *at,
            (Object::Pack(_), Some(Stand::Arriving { .. })) => {
                return Err(Breach("a pack's length changed"));
            }
            (Object::Pack(_), Some(Stand::Storing { .. } | Stand::Whole(_))) => bytes,
            (Object::Pack(_), Some(Stand::Partly(kept))) if *kept < bytes => {
                let kept = *kept;
                self.set_up(object, bytes, kept)?;
                kept
            }
            _ => {
                self.set_up(object, bytes, 0)?;
                0
            }
        };
        let known =
            reached.checked_sub(offset).ok_or(Breach("an object resumes after the end of the data received"))?;
        if let Some(Stand::Arriving { lane: carrier, .. }) = self.objects.get_mut(&object) {
            *carrier = Some(lane);
        }
        self.set_arrival(lane, Some(Arrival { object, left: bytes - offset, known }));
        Ok(())
    }

    /// Has room made for an object that is not here. What there was of it before is forgotten.
    fn set_up(&mut self, object: Object, bytes: u64, kept: u64) -> Result<(), Breach> {
        self.intakes += 1;
        let intake = Intake(self.intakes);
        let before = self.objects.insert(object, Stand::Arriving { intake, at: kept, bytes, lane: None });
        if self.objects.len() > OBJECTS_MAX {
            return Err(Breach("too many objects have no receipt"));
        }
        if self.objects.values().filter(|stand| matches!(stand, Stand::Arriving { .. })).count() > BEGUN_MAX {
            return Err(Breach("too many objects are in progress"));
        }
        self.effects.extend(before.and_then(Stand::intake).map(Effect::Drop));
        self.effects.push(Effect::Begin { intake, object, bytes, kept });
        Ok(())
    }

    fn append(&mut self, lane: LaneId, mut piece: Vec<u8>) -> Result<(), Breach> {
        let arrival =
            self.lanes.get(&lane).and_then(|lane| lane.arrival).ok_or(Breach("data was sent outside an object"))?;
        let len = piece.len() as u64;
        let left = arrival.left.checked_sub(len).ok_or(Breach("an object is longer than declared"))?;
        let known = arrival.known.min(len);
        piece.drain(..usize::try_from(known).map_or(piece.len(), |known| known.min(piece.len())));
        if let Some(Stand::Arriving { intake, at, .. }) = self.objects.get_mut(&arrival.object)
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

    /// A lane has brought the last byte of an object.
    fn arrived(&mut self, lane: LaneId, object: Object) {
        self.set_arrival(lane, None);
        match self.objects.get_mut(&object) {
            Some(stand @ Stand::Arriving { .. }) => {
                let intake = stand.intake();
                self.effects.extend(intake.map(Effect::Commit));
                if let Some(intake) = intake {
                    *stand = Stand::Storing { intake, lane: Some(lane) };
                }
            }
            Some(Stand::Storing { lane: carrier, .. }) => *carrier = Some(lane),
            Some(Stand::Whole(_)) => self.send(lane, ToAgent::Kept(object)),
            Some(Stand::Sought | Stand::Absent | Stand::Partly(_)) | None => {}
        }
    }

    fn ask(&mut self, lane: LaneId, packs: Vec<(PackId, MerkleRoot)>, wants: Wants) -> Result<(), Breach> {
        for (pack, root) in &packs {
            let object = Object::Pack(*pack);
            if wants == Wants::Holdings && !self.claim(object, lane) {
                return Ok(());
            }
            if let Entry::Vacant(unknown) = self.objects.entry(object) {
                unknown.insert(Stand::Sought);
                self.sought += 1;
                self.effects.push(Effect::Look(*pack, *root));
            }
        }
        if self.objects.len() > OBJECTS_MAX {
            return Err(Breach("too many objects have no receipt"));
        }
        let Some(lane) = self.lanes.get_mut(&lane) else { return Ok(()) };
        if lane.questions.len() >= QUESTIONS_MAX {
            return Err(Breach("too many concurrent queries"));
        }
        lane.questions.push_back(Question { packs, wants });
        Ok(())
    }

    /// Closes the older of two lanes that both speak of an object; tells whether this one stays.
    fn claim(&mut self, object: Object, lane: LaneId) -> bool {
        let carrier = match self.objects.get(&object) {
            Some(Stand::Arriving { lane: Some(carrier), .. } | Stand::Storing { lane: Some(carrier), .. }) => *carrier,
            _ => return true,
        };
        if carrier != lane {
            let older = carrier.min(lane);
            self.effects.push(Effect::HangUp(older));
            self.lose(older);
        }
        carrier <= lane
    }

    fn lose(&mut self, lost: LaneId) {
        self.lanes.remove(&lost);
        let mut dropped = Vec::new();
        for (object, stand) in &mut self.objects {
            let (Stand::Arriving { lane, .. } | Stand::Storing { lane, .. }) = stand else { continue };
            if *lane != Some(lost) {
                continue;
            }
            *lane = None;
            if let (Object::Manifest(_) | Object::Keyring, Stand::Arriving { intake, .. }) = (object, *stand) {
                // It is short, and begun anew.
                dropped.push((*object, intake));
            }
        }
        for (object, intake) in dropped {
            self.objects.remove(&object);
            self.effects.push(Effect::Drop(intake));
        }
    }

    fn looked(&mut self, pack: PackId, found: Found) {
        self.sought = self.sought.saturating_sub(1);
        if let Some(stand @ Stand::Sought) = self.objects.get_mut(&Object::Pack(pack)) {
            *stand = match found {
                Found::Nothing => Stand::Absent,
                Found::Part(kept) => Stand::Partly(kept),
                Found::Whole(root) => Stand::Whole(root),
            };
        }
    }

    fn kept(&mut self, intake: Intake, root: Option<MerkleRoot>) {
        let stored = self.objects.iter().find_map(|(object, stand)| match stand {
            Stand::Storing { intake: this, lane } if *this == intake => Some((*object, *lane)),
            _ => None,
        });
        let Some((object, lane)) = stored else { return };
        match root {
            Some(root) => drop(self.objects.insert(object, Stand::Whole(root))),
            None => drop(self.objects.remove(&object)),
        }
        if let Some(lane) = lane {
            self.send(lane, ToAgent::Kept(object));
        }
    }

    fn signed(&mut self, lane: LaneId, signature: [u8; SIGNATURE_LEN]) {
        let Some(question) = self.lanes.get_mut(&lane).and_then(|lane| {
            let is_signed = lane.questions.front().is_some_and(|first| first.wants == Wants::Signature);
            if is_signed { lane.questions.pop_front() } else { None }
        }) else {
            return;
        };
        self.send(lane, ToAgent::Receipt(signature));
        for (pack, _) in question.packs {
            self.objects.remove(&Object::Pack(pack));
        }
    }

    /// Answers what can be answered, lane by lane, in the order in which it was asked.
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

    /// The answer to a lane's first question, once all is known; or the pack that is missing for a receipt.
    fn next_answer(&mut self, lane: LaneId) -> Option<Result<Effect, PackId>> {
        let first = self.lanes.get_mut(&lane)?.questions.front_mut()?;
        let stands = first.packs.iter().map(|pack| (*pack, self.objects.get(&Object::Pack(pack.0)).copied()));
        match first.wants {
            Wants::Signature => None,
            Wants::Receipt => {
                let mut packs = Vec::with_capacity(first.packs.len());
                for ((pack, root), stand) in stands {
                    match stand {
                        Some(Stand::Whole(found)) if found == root => packs.push((pack, root)),
                        Some(Stand::Absent | Stand::Partly(_) | Stand::Whole(_)) | None => return Some(Err(pack)),
                        Some(_) => return None,
                    }
                }
                first.wants = Wants::Signature;
                Some(Ok(Effect::Sign(lane, packs)))
            }
            Wants::Holdings => {
                let holding = |(_, stand): (_, Option<Stand>)| stand.map_or(Some(Holding::Part(0)), Stand::holding);
                let holdings = stands.map(holding).collect::<Option<Vec<Holding>>>()?;
                self.lanes.get_mut(&lane)?.questions.pop_front();
                self.forget_what_is_still();
                Some(Ok(Effect::Send(lane, ToAgent::Holds(holdings))))
            }
        }
    }

    /// Forgets what was only asked about, once nobody asks any more; it can be looked up again.
    fn forget_what_is_still(&mut self) {
        if self.lanes.values().all(|lane| lane.questions.is_empty()) {
            self.objects.retain(|_, stand| stand.intake().is_some() || matches!(stand, Stand::Partly(_)));
        }
    }

    /// Ends the upload for all lanes.
    fn refuse(&mut self, code: Code, message: String) {
        self.refused = Some(code);
        let refusal = refusal(code, message);
        for lane in std::mem::take(&mut self.lanes).into_keys() {
            self.send(lane, refusal.clone());
            self.effects.push(Effect::HangUp(lane));
        }
        let intakes = std::mem::take(&mut self.objects).into_values().filter_map(Stand::intake);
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

impl Stand {
    const fn intake(self) -> Option<Intake> {
        match self {
            Self::Arriving { intake, .. } | Self::Storing { intake, .. } => Some(intake),
            Self::Sought | Self::Absent | Self::Partly(_) | Self::Whole(_) => None,
        }
    }

    /// How much is there; nothing while that is about to change.
    const fn holding(self) -> Option<Holding> {
        match self {
            Self::Sought | Self::Storing { .. } => None,
            Self::Absent => Some(Holding::Part(0)),
            Self::Partly(at) | Self::Arriving { at, .. } => Some(Holding::Part(at)),
            Self::Whole(_) => Some(Holding::Whole),
        }
    }
}

/// Whether the same may work later is a matter of what went wrong.
fn refusal(code: Code, message: String) -> ToAgent {
    let may_retry = matches!(code, Code::Busy | Code::NoSpace | Code::NoLeader | Code::GroupUnknown);
    ToAgent::Refused { code: code.number(), may_retry, message }
}
