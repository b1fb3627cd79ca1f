//! A seeded simulation of an agent, a depot and their connections. The depot's disk is slow, connections break and lose
//! data in flight, and the depot crashes and leaves partial packs. After a while the faults stop, and the upload must
//! finish.

use std::collections::{BTreeMap, VecDeque};

use super::{OPENING, decode_to_depot};
use crate::entropy::testing::SeededRng;
use crate::id::{MerkleRoot, PackId};
use crate::upload::frame::DATA_BYTES_MAX;
use crate::upload::receiver::TransferId;
use crate::upload::{
    Effect, Event, Found, FrameHead, LaneId, Next, Object, Receiver, Sender, SenderEvent, ToAgent, UploadItem,
};

/// The Merkle root that is assumed for every pack.
const ROOT: MerkleRoot = MerkleRoot([1; 32]);
/// Number of steps during which faults are injected.
const FAULT_STEPS: u64 = 400;
/// Number of steps within which the upload must finish.
const STEPS_MAX: u64 = 20_000;
/// Number of frames that a connection buffers.
const LANE_FRAMES_MAX: usize = 6;
/// When the depot crashes, each partly received pack is truncated to a multiple of this length.
const PART_BYTES: usize = 1_000;

#[derive(Default)]
struct Lane {
    to_depot: VecDeque<Vec<u8>>,
    to_agent: VecDeque<Vec<u8>>,
    /// Whether the depot has seen the connection.
    is_joined: bool,
    /// Whether the agent has abandoned the connection without the depot knowing yet.
    is_left: bool,
}

/// The counters of one simulation run.
#[derive(Debug, Default)]
pub(super) struct Stats {
    pub(super) breaks: u64,
    pub(super) deaths: u64,
    pub(super) resumed: u64,
    sent: u64,
}

pub(super) struct World {
    seed: u64,
    rng: SeededRng,
    contents: BTreeMap<Object, Vec<u8>>,
    to_come: VecDeque<Object>,
    sender: Sender,
    receiver: Receiver,
    lanes: BTreeMap<LaneId, Lane>,
    lanes_opened: u64,
    disk: BTreeMap<Object, Vec<u8>>,
    intakes: BTreeMap<TransferId, (Object, Vec<u8>)>,
    /// Partial packs left by a depot crash or an abandoned transfer.
    parts: BTreeMap<PackId, Vec<u8>>,
    /// The transfers that wait for the disk to make them durable.
    to_keep: VecDeque<TransferId>,
    receipts: Vec<PackId>,
    stats: Stats,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        let mut contents = BTreeMap::new();
        let mut to_come = VecDeque::new();
        for number in 1..=1 + rng.below(8) {
            let object = if rng.is_one_in(12) {
                Object::Keyring
            } else if rng.is_one_in(4) {
                Object::Manifest(number)
            } else {
                Object::Pack(PackId([u8::try_from(rng.below(30) * 8 + number % 8).unwrap(); 16]))
            };
            let longest = if rng.is_one_in(2) { 1_000 } else { 3 * DATA_BYTES_MAX as u64 };
            let len = 1 + rng.below(longest);
            let first = u8::try_from(rng.below(256)).unwrap();
            let bytes = (0..len).map(|at| first.wrapping_add(at.to_le_bytes()[0])).collect();
            if contents.insert(object, bytes).is_none() {
                to_come.push_back(object);
            }
        }
        let (sender, receiver) = (Sender::new(OPENING), Receiver::new(OPENING, true));
        Self {
            seed,
            rng,
            contents,
            to_come,
            sender,
            receiver,
            lanes: BTreeMap::new(),
            lanes_opened: 0,
            disk: BTreeMap::new(),
            intakes: BTreeMap::new(),
            parts: BTreeMap::new(),
            to_keep: VecDeque::new(),
            receipts: Vec::new(),
            stats: Stats::default(),
        }
    }

    pub(super) fn run(mut self) -> Stats {
        for step in 0..STEPS_MAX {
            if self.to_come.is_empty() && self.sender.is_done() {
                return self.check_result();
            }
            if step < FAULT_STEPS && self.rng.is_one_in(40) {
                self.inject_fault();
            }
            self.step();
        }
        panic!("seed {}: the upload does not finish", self.seed);
    }

    fn check_result(self) -> Stats {
        assert_eq!(self.disk, self.contents, "seed {}", self.seed);
        let mut signed = self.receipts;
        signed.sort_unstable();
        let packs = self.contents.keys().filter_map(|object| match object {
            Object::Pack(pack) => Some(*pack),
            Object::Manifest(_) | Object::Keyring => None,
        });
        assert_eq!(signed, packs.collect::<Vec<_>>(), "seed {}", self.seed);
        let all: u64 = self.contents.values().map(|bytes| bytes.len() as u64).sum();
        let in_flight = LANE_FRAMES_MAX as u64 * DATA_BYTES_MAX as u64;
        // Objects other than packs are sent again from the start.
        let manifests = self.contents.iter().filter(|(object, _)| !matches!(object, Object::Pack(_)));
        let manifests: u64 = manifests.map(|(_, bytes)| bytes.len() as u64).sum();
        let parts = (self.contents.len() * PART_BYTES) as u64;
        let again =
            self.stats.breaks * (in_flight + manifests) + self.stats.deaths * (2 * in_flight + manifests + parts);
        assert!(self.stats.sent <= all + again, "seed {}: {:?} for {all} bytes", self.seed, self.stats);
        self.stats
    }

    fn step(&mut self) {
        match self.rng.below(8) {
            0 => self.add_object(),
            1 if self.lanes.values().filter(|lane| !lane.is_left).count() < 2 => self.open_lane(),
            1 | 2 => self.commit_one(),
            3 | 4 => self.agent_sends(),
            5 | 6 => self.depot_receives(),
            _ => self.agent_receives(),
        }
    }

    fn add_object(&mut self) {
        if let Some(object) = self.to_come.pop_front() {
            let is_in_doubt = self.rng.is_one_in(5);
            let load = match object {
                Object::Pack(pack) => UploadItem::Pack { pack, root: ROOT, is_in_doubt },
                Object::Manifest(sequence) => UploadItem::Manifest(sequence),
                Object::Keyring => UploadItem::Keyring,
            };
            self.sender.add(load, self.contents[&object].len() as u64);
        }
        if self.to_come.is_empty() || self.rng.is_one_in(3) {
            self.sender.settle();
        }
    }

    fn open_lane(&mut self) {
        self.lanes_opened += 1;
        let lane = LaneId(self.lanes_opened);
        self.lanes.insert(lane, Lane::default());
        self.sender.opened(lane);
    }

    fn some_lane(&mut self) -> Option<LaneId> {
        let lanes: Vec<LaneId> = self.lanes.keys().copied().collect();
        (!lanes.is_empty()).then(|| self.rng.pick(&lanes))
    }

    fn agent_sends(&mut self) {
        let Some(id) = self.some_lane() else { return };
        let lane = self.lanes.get_mut(&id).unwrap();
        if lane.is_left || lane.to_depot.len() >= LANE_FRAMES_MAX {
            return;
        }
        let mut bytes = Vec::new();
        match self.sender.next(id) {
            None => return,
            Some(Next::Frame(frame)) => {
                self.stats.resumed += u64::from(matches!(frame, crate::upload::ToDepot::Begin { offset: 1.., .. }));
                frame.encode(&mut bytes);
            }
            Some(Next::Piece { object, offset, len }) => {
                let offset = usize::try_from(offset).unwrap();
                bytes.extend(FrameHead::of_data(len).to_bytes());
                bytes.extend(&self.contents[&object][offset..offset + len]);
                self.stats.sent += len as u64;
            }
        }
        lane.to_depot.push_back(bytes);
    }

    fn depot_receives(&mut self) {
        let Some(id) = self.some_lane() else { return };
        let lane = self.lanes.get_mut(&id).unwrap();
        let Some(bytes) = lane.to_depot.pop_front() else {
            if lane.is_left {
                let is_joined = lane.is_joined;
                self.lanes.remove(&id);
                if is_joined {
                    self.deliver_to_depot(Event::Lost(id));
                }
            }
            return;
        };
        let frame = decode_to_depot(&bytes).unwrap();
        let event = if lane.is_joined { Event::Heard(id, frame) } else { Event::Joined(id) };
        lane.is_joined = true;
        self.deliver_to_depot(event);
    }

    fn deliver_to_depot(&mut self, event: Event) {
        let mut receiver = std::mem::replace(&mut self.receiver, Receiver::new(OPENING, true));
        receiver.drive(event, |effect| self.act(effect));
        assert!(!receiver.is_over(), "seed {}", self.seed);
        self.receiver = receiver;
    }

    /// Performs an effect that the `Receiver` has requested, as a real depot would.
    fn act(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Look(pack, _) => {
                let found = match self.parts.get(&pack) {
                    _ if self.disk.contains_key(&Object::Pack(pack)) => Found::Whole(ROOT),
                    Some(part) => Found::Part(part.len() as u64),
                    None => Found::Nothing,
                };
                return Some(Event::Looked(pack, found));
            }
            Effect::Begin { intake, object, kept, .. } => {
                let mut bytes = match object {
                    Object::Pack(pack) => self.parts.remove(&pack).unwrap_or_default(),
                    Object::Manifest(_) | Object::Keyring => Vec::new(),
                };
                assert!(bytes.len() as u64 >= kept, "seed {}", self.seed);
                bytes.truncate(usize::try_from(kept).unwrap());
                self.intakes.insert(intake, (object, bytes));
            }
            Effect::Write(intake, bytes) => self.intakes.get_mut(&intake).unwrap().1.extend(&bytes),
            Effect::Commit(intake) => self.to_keep.push_back(intake),
            Effect::Drop(intake) => self.abandon_transfer(intake),
            Effect::Sign(lane, packs) => {
                let is_there = |(pack, _): &(PackId, MerkleRoot)| self.disk.contains_key(&Object::Pack(*pack));
                assert!(packs.iter().all(is_there), "seed {}", self.seed);
                return Some(Event::Signed(lane, Ok([7; 64])));
            }
            Effect::Send(lane, frame) => {
                if let Some(lane) = self.lanes.get_mut(&lane) {
                    let mut bytes = Vec::new();
                    frame.encode(&mut bytes);
                    lane.to_agent.push_back(bytes);
                }
            }
            Effect::HangUp(lane) => return self.end_lane(lane).then_some(Event::Lost(lane)),
        }
        None
    }

    /// Abandons a transfer. If the object is a pack, its first bytes remain: the largest multiple of `PART_BYTES` that
    /// is less than the received length.
    fn abandon_transfer(&mut self, intake: TransferId) {
        if let Some((Object::Pack(pack), mut bytes)) = self.intakes.remove(&intake) {
            bytes.truncate(bytes.len().saturating_sub(1) / PART_BYTES * PART_BYTES);
            self.parts.insert(pack, bytes);
        }
    }

    /// Makes the next pending object durable.
    fn commit_one(&mut self) {
        let Some(intake) = self.to_keep.pop_front() else { return };
        let Some((object, bytes)) = self.intakes.remove(&intake) else { return };
        assert_eq!(bytes, self.contents[&object], "seed {}", self.seed);
        self.disk.insert(object, bytes);
        let root = matches!(object, Object::Pack(_)).then_some(ROOT);
        self.deliver_to_depot(Event::Kept(intake, root));
    }

    fn agent_receives(&mut self) {
        let Some(id) = self.some_lane() else { return };
        let lane = self.lanes.get_mut(&id).unwrap();
        let Some(bytes) = lane.to_agent.pop_front().filter(|_| !lane.is_left) else { return };
        let (head, content) = bytes.split_first_chunk().unwrap();
        let frame = ToAgent::decode(FrameHead::parse(*head).unwrap(), content).unwrap();
        for news in self.sender.hear(id, frame).unwrap_or_else(|error| panic!("seed {}: {error}", self.seed)) {
            match news {
                SenderEvent::Receipt(packs, _) => self.receipts.extend(packs),
                SenderEvent::Kept(object) => assert!(self.disk.contains_key(&object), "seed {}", self.seed),
                SenderEvent::Ready { has_base } => assert!(has_base),
                SenderEvent::Refused { message, .. } => panic!("seed {}: {message}", self.seed),
            }
        }
    }

    fn inject_fault(&mut self) {
        if self.rng.is_one_in(4) {
            self.stats.deaths += 1;
            let lanes: Vec<LaneId> = self.lanes.keys().copied().collect();
            for lane in lanes {
                self.break_lane(lane, true);
            }
            self.receiver = Receiver::new(OPENING, true);
            self.to_keep.clear();
            for intake in self.intakes.keys().copied().collect::<Vec<_>>() {
                self.abandon_transfer(intake);
            }
        } else if let Some(lane) = self.some_lane() {
            self.stats.breaks += 1;
            let depot_knows = self.rng.is_one_in(2);
            self.break_lane(lane, depot_knows);
        }
    }

    /// Breaks a connection. The agent notices at once, but the depot may first process the frames that it still has
    /// buffered.
    fn break_lane(&mut self, id: LaneId, depot_knows: bool) {
        if depot_knows {
            if self.end_lane(id) {
                self.deliver_to_depot(Event::Lost(id));
            }
        } else {
            self.leave_lane(id);
        }
    }

    /// Closes a connection at both ends. Returns whether the depot had seen it.
    fn end_lane(&mut self, id: LaneId) -> bool {
        self.leave_lane(id);
        self.lanes.remove(&id).is_some_and(|lane| lane.is_joined)
    }

    fn leave_lane(&mut self, id: LaneId) {
        if let Some(lane) = self.lanes.get_mut(&id).filter(|lane| !lane.is_left) {
            lane.is_left = true;
            self.sender.lost(id);
        }
    }
}
