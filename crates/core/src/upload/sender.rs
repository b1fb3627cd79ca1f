//! The agent's end of an upload.
//!
//! ```text
//!   waits ─► moves on a lane ─► sent ─► kept, and under a receipt: forgotten
//!     ▲          │ the lane breaks │
//!     └─ asked ◄─┴─ unknown ◄──────┘
//! ```
//!
//! Owns the order in which things are said on each lane, and what is said again after one broke: nothing that the depot
//! has. Its driver asks what comes next whenever a lane can take more, so bytes are read from the spool only when they can
//! leave; and it hears what became of everything, in an order that it can rely on.

use std::collections::{BTreeMap, VecDeque};

use super::LaneId;
use super::frame::{DATA_BYTES_MAX, Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
use crate::id::{MerkleRoot, PackId};
use crate::seal::SIGNATURE_LEN;

/// Bytes that may be on their way without being kept: four full packs, one for each lane of a long transfer. After the
/// depot's death no more is sent again.
pub const UNKEPT_BYTES_MAX: u64 = 256 << 20;

/// An object, as it is handed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// A pack.
    Pack {
        /// Its id.
        pack: PackId,
        /// The root that it ends with.
        root: MerkleRoot,
        /// Whether an earlier process may have sent some of it: the depot is asked first.
        is_in_doubt: bool,
    },
    /// The manifest of this place in the source's chain.
    Manifest(u64),
    /// The keyring of the source.
    Keyring,
}

impl Load {
    /// What it is called on the wire.
    pub const fn object(&self) -> Object {
        match self {
            Self::Pack { pack, .. } => Object::Pack(*pack),
            Self::Manifest(sequence) => Object::Manifest(*sequence),
            Self::Keyring => Object::Keyring,
        }
    }
}

/// What a lane is to carry next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A frame.
    Frame(ToDepot),
    /// Bytes of an object, as the content of one frame of data.
    Piece {
        /// The object.
        object: Object,
        /// Where the bytes begin.
        offset: u64,
        /// How many there are.
        len: usize,
    },
}

/// What became of something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// The depot takes the upload, and has or lacks what its base needs.
    Ready {
        /// Whether all that the base needs is there.
        has_base: bool,
    },
    /// The depot has an object durably.
    Kept(Object),
    /// The depot has signed for these packs, ascending. Whether the signature is good is to be checked.
    Receipt(Vec<PackId>, [u8; SIGNATURE_LEN]),
    /// The depot has ended the upload.
    Refused {
        /// The number of the stable code.
        code: u16,
        /// Whether the same may work later.
        may_retry: bool,
        /// Why, for people.
        message: String,
    },
}

/// How far an upload is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Course {
    /// Bytes of objects that lanes were given, those that were sent again included.
    pub sent: u64,
    /// Bytes that are still to be sent. What was asked about is not known yet.
    pub left: u64,
    /// Whether a pack waits that no lane carries.
    pub has_waiting: bool,
}

/// A depot that said what makes no sense. The lane is to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("protocol violation by the depot: {0}")]
pub struct Broken(&'static str);

/// The place of an object in the order in which it was handed in.
type Place = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It is to be sent from this offset on.
    Waits(u64),
    /// The lane that carried it broke.
    Unknown,
    /// The depot was asked.
    Asked(LaneId),
    Moves {
        lane: LaneId,
        at: u64,
    },
    Sent(LaneId),
    Kept,
}

struct Item {
    load: Load,
    bytes: u64,
    fate: Fate,
    /// Where the receipt for it was asked for.
    settles: Option<LaneId>,
}

#[derive(Default)]
struct Lane {
    is_open: bool,
    moves: Option<Place>,
    /// What was asked and is not answered; the places are in the order of the packs that were named.
    asked: VecDeque<(Wants, Vec<Place>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wants {
    Holdings,
    Receipt,
}

/// An upload, as its agent sees it.
pub struct Sender {
    opening: Opening,
    lanes: BTreeMap<LaneId, Lane>,
    items: BTreeMap<Place, Item>,
    next_place: Place,
    /// Packs before this place are to get a receipt.
    settles_below: Place,
    sent: u64,
}

impl Sender {
    /// An upload that the coordinator has opened.
    pub const fn new(opening: Opening) -> Self {
        Self { opening, lanes: BTreeMap::new(), items: BTreeMap::new(), next_place: 0, settles_below: 0, sent: 0 }
    }

    /// Hands in an object of a length.
    pub fn add(&mut self, load: Load, bytes: u64) {
        let fate = if matches!(load, Load::Pack { is_in_doubt: true, .. }) { Fate::Unknown } else { Fate::Waits(0) };
        self.items.insert(self.next_place, Item { load, bytes, fate, settles: None });
        self.next_place += 1;
    }

    /// How far it is.
    pub fn course(&self) -> Course {
        let left = |item: &Item| match item.fate {
            Fate::Waits(at) | Fate::Moves { at, .. } => item.bytes.saturating_sub(at),
            Fate::Unknown | Fate::Asked(_) | Fate::Sent(_) | Fate::Kept => 0,
        };
        let waits = |item: &Item| matches!(item.fate, Fate::Waits(_)) && item.pack().is_some();
        Course {
            sent: self.sent,
            left: self.items.values().map(left).sum(),
            has_waiting: self.items.values().any(waits),
        }
    }

    /// Asks for a receipt over all packs that were handed in so far and have none.
    pub const fn settle(&mut self) {
        self.settles_below = self.next_place;
    }

    /// Whether nothing is left to do: manifests and keyring are kept, and all packs have a receipt.
    pub fn is_done(&self) -> bool {
        self.items.is_empty()
    }

    /// A lane stands.
    pub fn opened(&mut self, lane: LaneId) {
        self.lanes.insert(lane, Lane::default());
    }

    /// A lane broke or was closed.
    pub fn lost(&mut self, lost: LaneId) {
        self.lanes.remove(&lost);
        for item in self.items.values_mut() {
            item.settles = item.settles.filter(|lane| *lane != lost);
            item.fate = match (item.fate, item.load.object()) {
                (Fate::Moves { lane, .. } | Fate::Sent(lane) | Fate::Asked(lane), Object::Pack(_)) if lane == lost => {
                    Fate::Unknown
                }
                // The depot that had its first bytes may have died.
                (Fate::Waits(1..), Object::Pack(_)) => Fate::Unknown,
                // It is short, and putting it twice does no harm.
                (Fate::Moves { lane, .. } | Fate::Sent(lane), Object::Manifest(_) | Object::Keyring)
                    if lane == lost =>
                {
                    Fate::Waits(0)
                }
                (fate, _) => fate,
            };
        }
    }

    /// What a lane that can take more is to carry; nothing while there is nothing to say on it.
    pub fn next(&mut self, id: LaneId) -> Option<Next> {
        let lane = self.lanes.get_mut(&id)?;
        if !lane.is_open {
            lane.is_open = true;
            return Some(Next::Frame(ToDepot::Open(self.opening)));
        }
        if let Some(place) = lane.moves {
            return self.piece(id, place);
        }
        // A receipt is asked for as soon as it can be, however much is still to be sent.
        self.question(id).or_else(|| self.settlement(id)).or_else(|| self.begin(id)).map(Next::Frame)
    }

    /// Hears what the depot says on a lane.
    pub fn hear(&mut self, id: LaneId, frame: ToAgent) -> Result<Vec<News>, Broken> {
        match frame {
            ToAgent::Ready { has_base } => Ok(vec![News::Ready { has_base }]),
            ToAgent::Refused { code, may_retry, message } => Ok(vec![News::Refused { code, may_retry, message }]),
            ToAgent::Kept(object) => {
                let is_it = |item: &Item| item.load.object() == object && item.fate == Fate::Sent(id);
                let place = self.items.iter().find(|(_, item)| is_it(item)).map(|(place, _)| *place);
                self.keep(place.ok_or(Broken("it acknowledged data that was not sent"))?);
                Ok(vec![News::Kept(object)])
            }
            ToAgent::Holds(holdings) => {
                let places = self.answered(id, Wants::Holdings)?;
                if places.len() != holdings.len() {
                    return Err(Broken("it does not answer for each pack"));
                }
                let answers = places.into_iter().zip(holdings);
                let news = answers.map(|(place, holding)| self.held(place, holding)).collect::<Result<Vec<_>, _>>()?;
                Ok(news.into_iter().flatten().collect())
            }
            ToAgent::Receipt(signature) => {
                let places = self.answered(id, Wants::Receipt)?;
                let packs = places.iter().filter_map(|place| self.items.remove(place)).filter_map(|item| item.pack());
                Ok(vec![News::Receipt(packs.map(|(pack, _)| pack).collect(), signature)])
            }
        }
    }

    fn piece(&mut self, id: LaneId, place: Place) -> Option<Next> {
        let item = self.items.get_mut(&place)?;
        let Fate::Moves { at, .. } = item.fate else { return None };
        let left = item.bytes.saturating_sub(at);
        let len = usize::try_from(left).map_or(DATA_BYTES_MAX, |left| left.min(DATA_BYTES_MAX));
        let after = at + len as u64;
        self.sent += len as u64;
        if after < item.bytes {
            item.fate = Fate::Moves { lane: id, at: after };
        } else {
            item.fate = Fate::Sent(id);
            self.lanes.get_mut(&id)?.moves = None;
        }
        Some(Next::Piece { object: item.load.object(), offset: at, len })
    }

    /// Asks about packs whose fate is unknown.
    fn question(&mut self, id: LaneId) -> Option<ToDepot> {
        let unknown = self.items.iter().filter(|(_, item)| item.fate == Fate::Unknown).map(|(place, _)| *place);
        let unknown: Vec<Place> = unknown.take(PACKS_NAMED_MAX).collect();
        for place in &unknown {
            self.items.get_mut(place)?.fate = Fate::Asked(id);
        }
        self.name(id, unknown, Wants::Holdings).map(ToDepot::Ask)
    }

    /// Begins the next object, unless much is on its way. A manifest waits until all packs before it are kept: it needs them.
    fn begin(&mut self, id: LaneId) -> Option<ToDepot> {
        let is_open = |(_, item): &(&Place, &Item)| item.pack().is_some() && item.fate != Fate::Kept;
        let first_open = self.items.iter().find(is_open).map_or(Place::MAX, |(place, _)| *place);
        let is_unkept = |item: &&Item| matches!(item.fate, Fate::Moves { .. } | Fate::Sent(_));
        let unkept: u64 = self.items.values().filter(is_unkept).map(|item| item.bytes).sum();
        let may_begin = |(place, item): &(&Place, &mut Item)| {
            matches!(item.fate, Fate::Waits(_)) && (item.pack().is_some() || **place < first_open)
        };
        let (place, item) = self.items.iter_mut().find(may_begin)?;
        let Fate::Waits(offset) = item.fate else { return None };
        if unkept > 0 && unkept + item.bytes > UNKEPT_BYTES_MAX {
            return None;
        }
        item.fate = Fate::Moves { lane: id, at: offset };
        self.lanes.get_mut(&id)?.moves = Some(*place);
        Some(ToDepot::Begin { object: item.load.object(), bytes: item.bytes, offset })
    }

    /// Asks for a receipt once each pack is kept, or was sent on this very lane, where it comes first.
    fn settlement(&mut self, id: LaneId) -> Option<ToDepot> {
        let is_due = |(_, item): &(&Place, &Item)| item.settles.is_none() && item.pack().is_some();
        let due: Vec<(Place, Fate)> =
            self.items.iter().filter(is_due).take(PACKS_NAMED_MAX).map(|(place, item)| (*place, item.fate)).collect();
        // As many as one receipt takes need nobody to ask for it.
        let is_full = due.len() == PACKS_NAMED_MAX;
        let due = due.into_iter().filter(|(place, _)| is_full || *place < self.settles_below);
        let is_ready = |(place, fate)| (fate == Fate::Kept || fate == Fate::Sent(id)).then_some(place);
        let due = due.map(is_ready).collect::<Option<Vec<Place>>>()?;
        for place in &due {
            self.items.get_mut(place)?.settles = Some(id);
        }
        self.name(id, due, Wants::Receipt).map(ToDepot::Settle)
    }

    /// Names packs in their order, and remembers which they were.
    fn name(&mut self, id: LaneId, places: Vec<Place>, wants: Wants) -> Option<Vec<(PackId, MerkleRoot)>> {
        if places.is_empty() {
            return None;
        }
        let named = places.into_iter().map(|place| Some((self.items.get(&place)?.pack()?, place)));
        let mut named = named.collect::<Option<Vec<((PackId, MerkleRoot), Place)>>>()?;
        named.sort_unstable();
        let (packs, places) = named.into_iter().unzip();
        self.lanes.get_mut(&id)?.asked.push_back((wants, places));
        Some(packs)
    }

    fn answered(&mut self, id: LaneId, wants: Wants) -> Result<Vec<Place>, Broken> {
        let asked = self.lanes.get_mut(&id).and_then(|lane| lane.asked.pop_front());
        asked
            .filter(|(what, _)| *what == wants)
            .map(|(_, places)| places)
            .ok_or(Broken("it sent an unsolicited response"))
    }

    fn held(&mut self, place: Place, holding: Holding) -> Result<Option<News>, Broken> {
        let Some(item) = self.items.get_mut(&place) else { return Ok(None) };
        match holding {
            Holding::Whole => {
                let object = item.load.object();
                self.keep(place);
                Ok(Some(News::Kept(object)))
            }
            Holding::Part(offset) if offset < item.bytes => {
                item.fate = Fate::Waits(offset);
                Ok(None)
            }
            Holding::Part(_) => Err(Broken("it reports more bytes than the object has")),
        }
    }

    /// An object is durable. Nothing more is wanted of one that is no pack.
    fn keep(&mut self, place: Place) {
        match self.items.get_mut(&place) {
            Some(item) if item.pack().is_some() => item.fate = Fate::Kept,
            _ => drop(self.items.remove(&place)),
        }
    }
}

impl Item {
    /// The pack with its root, if it is one.
    const fn pack(&self) -> Option<(PackId, MerkleRoot)> {
        match self.load {
            Load::Pack { pack, root, .. } => Some((pack, root)),
            Load::Manifest(_) | Load::Keyring => None,
        }
    }
}
