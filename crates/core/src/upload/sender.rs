//! The agent's end of an upload: a state machine that decides which frame (message) to send next on each connection.
//!
//! After a connection breaks, the sender queries the depot and resends only the data that the depot lacks. A pack goes
//! through these states, where *unknown* means that the sender does not know how much of the pack arrived:
//!
//! ```text
//!   queued ─► sending ─► sent ─► stored ─► covered by a receipt, and no longer tracked
//!     ▲          │        │ the connection breaks
//!     │          ▼        │
//!   queried ◄─ unknown ◄──┘
//! ```
//!
//! The caller requests the next frame whenever a connection can take more data. Bytes are therefore read from the spool
//! only when they can be sent. The sender reports the outcome of every pack, manifest and keyring to the caller, in a
//! reliable order.

use std::collections::{BTreeMap, VecDeque};

use super::LaneId;
use super::frame::{DATA_BYTES_MAX, Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
use crate::id::{MerkleRoot, PackId};
use crate::seal::SIGNATURE_LEN;

/// The maximum number of bytes that are sent but not yet durable: four full packs, one for each connection of a long
/// transfer. This limits how much is sent again after a depot crashes.
pub const UNKEPT_BYTES_MAX: u64 = 256 << 20;

/// An object to upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadItem {
    /// A pack.
    Pack {
        /// The pack's id.
        pack: PackId,
        /// The pack's Merkle root.
        root: MerkleRoot,
        /// Whether an earlier process may have sent part of the pack. If so, the depot is queried first.
        is_in_doubt: bool,
    },
    /// The manifest with this sequence number in the source's chain.
    Manifest(u64),
    /// The keyring of the source.
    Keyring,
}

impl UploadItem {
    /// The object's identifier on the wire.
    pub const fn object(&self) -> Object {
        match self {
            Self::Pack { pack, .. } => Object::Pack(*pack),
            Self::Manifest(sequence) => Object::Manifest(*sequence),
            Self::Keyring => Object::Keyring,
        }
    }
}

/// The next data to send on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A frame.
    Frame(ToDepot),
    /// A range of an object, to be sent as one data frame.
    Piece {
        /// The object.
        object: Object,
        /// The offset of the range.
        offset: u64,
        /// The length of the range.
        len: usize,
    },
}

/// An event that the `Sender` state machine reports to its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SenderEvent {
    /// The depot has accepted the upload.
    Ready {
        /// Whether the depot has everything that the base snapshot needs.
        has_base: bool,
    },
    /// The depot has stored an object durably.
    Kept(Object),
    /// The depot has signed a receipt for these packs, in ascending order. The caller must verify the signature.
    Receipt(Vec<PackId>, [u8; SIGNATURE_LEN]),
    /// The depot has ended the upload.
    Refused {
        /// The number of the stable error code.
        code: u16,
        /// Whether a later retry may succeed.
        may_retry: bool,
        /// The reason, for display.
        message: String,
    },
}

/// The progress of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadProgress {
    /// Object bytes handed to connections, including resent ones.
    pub sent: u64,
    /// Bytes that are still to be sent, excluding packs whose state at the depot is unknown.
    pub left: u64,
    /// Whether a pack is waiting for a connection.
    pub has_waiting: bool,
}

/// A protocol violation by the depot. The caller must close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("protocol violation by the depot: {0}")]
pub struct DepotProtocolError(&'static str);

/// An object's sequence number, in the order in which objects were added to the `Sender`.
type Position = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemState {
    /// The object is to be sent from this offset.
    Queued(u64),
    /// It is not known how much of the pack the depot has, for example because its connection broke.
    Unknown,
    /// A query about the pack was sent on this connection.
    Queried(LaneId),
    Sending {
        lane: LaneId,
        at: u64,
    },
    Sent(LaneId),
    Kept,
}

struct Item {
    load: UploadItem,
    bytes: u64,
    state: ItemState,
    /// The connection on which the object's receipt was requested.
    receipt_lane: Option<LaneId>,
}

#[derive(Default)]
struct Lane {
    is_open: bool,
    sending: Option<Position>,
    /// The requests that the depot has not answered yet. Each request lists its packs by their keys in `Sender::items`,
    /// in the same order as the request frame.
    pending: VecDeque<(RequestKind, Vec<Position>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Holdings,
    Receipt,
}

/// The agent's state machine for one upload.
pub struct Sender {
    opening: Opening,
    lanes: BTreeMap<LaneId, Lane>,
    items: BTreeMap<Position, Item>,
    next_position: Position,
    /// The caller has requested a receipt for the packs whose position in `items` is below this value.
    receipt_wanted_below: Position,
    sent: u64,
}

impl Sender {
    /// Creates the sender for an upload that the coordinator has opened.
    pub const fn new(opening: Opening) -> Self {
        Self {
            opening,
            lanes: BTreeMap::new(),
            items: BTreeMap::new(),
            next_position: 0,
            receipt_wanted_below: 0,
            sent: 0,
        }
    }

    /// Queues an object of length `bytes`.
    pub fn add(&mut self, load: UploadItem, bytes: u64) {
        let state = if matches!(load, UploadItem::Pack { is_in_doubt: true, .. }) {
            ItemState::Unknown
        } else {
            ItemState::Queued(0)
        };
        self.items.insert(self.next_position, Item { load, bytes, state, receipt_lane: None });
        self.next_position += 1;
    }

    /// The upload's progress.
    pub fn course(&self) -> UploadProgress {
        let left = |item: &Item| match item.state {
            ItemState::Queued(at) | ItemState::Sending { at, .. } => item.bytes.saturating_sub(at),
            ItemState::Unknown | ItemState::Queried(_) | ItemState::Sent(_) | ItemState::Kept => 0,
        };
        let waits = |item: &Item| matches!(item.state, ItemState::Queued(_)) && item.pack().is_some();
        UploadProgress {
            sent: self.sent,
            left: self.items.values().map(left).sum(),
            has_waiting: self.items.values().any(waits),
        }
    }

    /// Requests a receipt for every pack that was added so far and has no receipt yet.
    pub const fn settle(&mut self) {
        self.receipt_wanted_below = self.next_position;
    }

    /// Whether the upload is complete: manifests and keyring are stored, and all packs have a receipt.
    pub fn is_done(&self) -> bool {
        self.items.is_empty()
    }

    /// Registers a newly opened connection.
    pub fn opened(&mut self, lane: LaneId) {
        self.lanes.insert(lane, Lane::default());
    }

    /// Handles a connection that broke or was closed.
    pub fn lost(&mut self, lost: LaneId) {
        self.lanes.remove(&lost);
        for item in self.items.values_mut() {
            item.receipt_lane = item.receipt_lane.filter(|lane| *lane != lost);
            item.state = match (item.state, item.load.object()) {
                (
                    ItemState::Sending { lane, .. } | ItemState::Sent(lane) | ItemState::Queried(lane),
                    Object::Pack(_),
                ) if lane == lost => ItemState::Unknown,
                // This pack was to resume from an offset. Query it again, because the depot may have crashed and lost
                // the bytes before that offset.
                (ItemState::Queued(1..), Object::Pack(_)) => ItemState::Unknown,
                // Resend a manifest or keyring from the start. Both are small, and storing them twice is harmless.
                (ItemState::Sending { lane, .. } | ItemState::Sent(lane), Object::Manifest(_) | Object::Keyring)
                    if lane == lost =>
                {
                    ItemState::Queued(0)
                }
                (state, _) => state,
            };
        }
    }

    /// The next data for a connection that can take more; `None` if there is currently nothing to send on it.
    pub fn next(&mut self, id: LaneId) -> Option<Next> {
        let lane = self.lanes.get_mut(&id)?;
        if !lane.is_open {
            lane.is_open = true;
            return Some(Next::Frame(ToDepot::Open(self.opening)));
        }
        if let Some(position) = lane.sending {
            return self.piece(id, position);
        }
        // Request a receipt as early as possible, however much remains to be sent.
        self.query_unknown(id).or_else(|| self.request_receipt(id)).or_else(|| self.begin(id)).map(Next::Frame)
    }

    /// Handles a frame from the depot.
    pub fn hear(&mut self, id: LaneId, frame: ToAgent) -> Result<Vec<SenderEvent>, DepotProtocolError> {
        match frame {
            ToAgent::Ready { has_base } => Ok(vec![SenderEvent::Ready { has_base }]),
            ToAgent::Refused { code, may_retry, message } => {
                Ok(vec![SenderEvent::Refused { code, may_retry, message }])
            }
            ToAgent::Kept(object) => {
                let is_it = |item: &Item| item.load.object() == object && item.state == ItemState::Sent(id);
                let position = self.items.iter().find(|(_, item)| is_it(item)).map(|(position, _)| *position);
                self.mark_stored(position.ok_or(DepotProtocolError("it acknowledged data that was not sent"))?);
                Ok(vec![SenderEvent::Kept(object)])
            }
            ToAgent::Holds(holdings) => {
                let positions = self.take_pending(id, RequestKind::Holdings)?;
                if positions.len() != holdings.len() {
                    return Err(DepotProtocolError("it does not answer for each pack"));
                }
                let answers = positions.into_iter().zip(holdings);
                let news = answers
                    .map(|(position, holding)| self.apply_holding(position, holding))
                    .collect::<Result<Vec<_>, _>>()?;
                Ok(news.into_iter().flatten().collect())
            }
            ToAgent::Receipt(signature) => {
                let positions = self.take_pending(id, RequestKind::Receipt)?;
                let packs =
                    positions.iter().filter_map(|position| self.items.remove(position)).filter_map(|item| item.pack());
                Ok(vec![SenderEvent::Receipt(packs.map(|(pack, _)| pack).collect(), signature)])
            }
        }
    }

    fn piece(&mut self, id: LaneId, position: Position) -> Option<Next> {
        let item = self.items.get_mut(&position)?;
        let ItemState::Sending { at, .. } = item.state else { return None };
        let left = item.bytes.saturating_sub(at);
        let len = usize::try_from(left).map_or(DATA_BYTES_MAX, |left| left.min(DATA_BYTES_MAX));
        let after = at + len as u64;
        self.sent += len as u64;
        if after < item.bytes {
            item.state = ItemState::Sending { lane: id, at: after };
        } else {
            item.state = ItemState::Sent(id);
            self.lanes.get_mut(&id)?.sending = None;
        }
        Some(Next::Piece { object: item.load.object(), offset: at, len })
    }

    /// Queries the depot about the packs whose state is unknown.
    fn query_unknown(&mut self, id: LaneId) -> Option<ToDepot> {
        let unknown =
            self.items.iter().filter(|(_, item)| item.state == ItemState::Unknown).map(|(position, _)| *position);
        let unknown: Vec<Position> = unknown.take(PACKS_NAMED_MAX).collect();
        for position in &unknown {
            self.items.get_mut(position)?.state = ItemState::Queried(id);
        }
        self.record_request(id, unknown, RequestKind::Holdings).map(ToDepot::Ask)
    }

    /// Begins the next object, unless too many bytes are in flight. A manifest waits until all earlier packs are
    /// stored, because it depends on them.
    fn begin(&mut self, id: LaneId) -> Option<ToDepot> {
        let is_open = |(_, item): &(&Position, &Item)| item.pack().is_some() && item.state != ItemState::Kept;
        let first_open = self.items.iter().find(is_open).map_or(Position::MAX, |(position, _)| *position);
        let is_unkept = |item: &&Item| matches!(item.state, ItemState::Sending { .. } | ItemState::Sent(_));
        let unkept: u64 = self.items.values().filter(is_unkept).map(|item| item.bytes).sum();
        let may_begin = |(position, item): &(&Position, &mut Item)| {
            matches!(item.state, ItemState::Queued(_)) && (item.pack().is_some() || **position < first_open)
        };
        let (position, item) = self.items.iter_mut().find(may_begin)?;
        let ItemState::Queued(offset) = item.state else { return None };
        if unkept > 0 && unkept + item.bytes > UNKEPT_BYTES_MAX {
            return None;
        }
        item.state = ItemState::Sending { lane: id, at: offset };
        self.lanes.get_mut(&id)?.sending = Some(*position);
        Some(ToDepot::Begin { object: item.load.object(), bytes: item.bytes, offset })
    }

    /// Requests a receipt once every pack that it will cover is ready. A pack is ready if the depot has stored it, or
    /// if it was sent on this connection and so arrives before the request.
    fn request_receipt(&mut self, id: LaneId) -> Option<ToDepot> {
        let is_due = |(_, item): &(&Position, &Item)| item.receipt_lane.is_none() && item.pack().is_some();
        let due: Vec<(Position, ItemState)> = self
            .items
            .iter()
            .filter(is_due)
            .take(PACKS_NAMED_MAX)
            .map(|(position, item)| (*position, item.state))
            .collect();
        // Once there are as many packs as one receipt can list, request the receipt even if `settle` was not called.
        let is_full = due.len() == PACKS_NAMED_MAX;
        let due = due.into_iter().filter(|(position, _)| is_full || *position < self.receipt_wanted_below);
        let is_ready =
            |(position, state)| (state == ItemState::Kept || state == ItemState::Sent(id)).then_some(position);
        let due = due.map(is_ready).collect::<Option<Vec<Position>>>()?;
        for position in &due {
            self.items.get_mut(position)?.receipt_lane = Some(id);
        }
        self.record_request(id, due, RequestKind::Receipt).map(ToDepot::Settle)
    }

    /// Sorts the packs for a request, and records the request as pending.
    fn record_request(
        &mut self,
        id: LaneId,
        positions: Vec<Position>,
        kind: RequestKind,
    ) -> Option<Vec<(PackId, MerkleRoot)>> {
        if positions.is_empty() {
            return None;
        }
        let named = positions.into_iter().map(|position| Some((self.items.get(&position)?.pack()?, position)));
        let mut named = named.collect::<Option<Vec<((PackId, MerkleRoot), Position)>>>()?;
        named.sort_unstable();
        let (packs, positions) = named.into_iter().unzip();
        self.lanes.get_mut(&id)?.pending.push_back((kind, positions));
        Some(packs)
    }

    fn take_pending(&mut self, id: LaneId, kind: RequestKind) -> Result<Vec<Position>, DepotProtocolError> {
        let pending = self.lanes.get_mut(&id).and_then(|lane| lane.pending.pop_front());
        pending
            .filter(|(what, _)| *what == kind)
            .map(|(_, positions)| positions)
            .ok_or(DepotProtocolError("it sent an unsolicited response"))
    }

    fn apply_holding(
        &mut self,
        position: Position,
        holding: Holding,
    ) -> Result<Option<SenderEvent>, DepotProtocolError> {
        let Some(item) = self.items.get_mut(&position) else { return Ok(None) };
        match holding {
            Holding::Whole => {
                let object = item.load.object();
                self.mark_stored(position);
                Ok(Some(SenderEvent::Kept(object)))
            }
            Holding::Part(offset) if offset < item.bytes => {
                item.state = ItemState::Queued(offset);
                Ok(None)
            }
            Holding::Part(_) => Err(DepotProtocolError("it reports more bytes than the object has")),
        }
    }

    /// Marks an object as durable. A pack stays in `items` until it has a receipt. Other objects need no receipt, so
    /// they are removed.
    fn mark_stored(&mut self, position: Position) {
        match self.items.get_mut(&position) {
            Some(item) if item.pack().is_some() => item.state = ItemState::Kept,
            _ => drop(self.items.remove(&position)),
        }
    }
}

impl Item {
    /// The pack's id and root, if this object is a pack.
    const fn pack(&self) -> Option<(PackId, MerkleRoot)> {
        match self.load {
            UploadItem::Pack { pack, root, .. } => Some((pack, root)),
            UploadItem::Manifest(_) | UploadItem::Keyring => None,
        }
    }
}
