//! The upload protocol, which transfers packs and manifests from an agent to a depot over any network.
//!
//! The agent's `Sender` and the depot's `Receiver` exchange messages, called *frames*, over one or more connections,
//! called *lanes*. `PackCheck` validates each pack as it arrives. The data flows as follows:
//!
//! ```text
//!   spool ─► Sender ═══════════ frames, over lanes ═══════════► Receiver ─► PackCheck ─► the depot's disk
//!              ▲                                                   │
//!              └─────── acknowledgements, receipts, refusals ◄─────┘
//! ```
//!
//! A connection can be any ordered, bidirectional byte stream: a QUIC stream, a TLS connection or an in-memory pipe. An
//! upload survives the loss of any of its connections. The sender then does not know which data arrived, so it queries
//! the depot and sends the rest.
//!
//! This module defines the wire format and both ends' state machines, which use no clock, socket or file.
//! `docs/spec/wire-protocol.md` specifies the frames byte for byte.
//!
//! The caller authenticates the peer before the first frame, and decides whether an agent may upload packs for a
//! source. Each upload belongs to one source, and the depot's responses cover only that source.

mod check;
mod frame;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;

pub use check::{PackCheck, PackCheckError};
pub(crate) use frame::framed;
pub use frame::{DATA_BYTES_MAX, FrameHead, Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
pub use receiver::{Effect, Event, Found, KEYRING_FILE_BYTES_MAX, LANES_MAX, Receiver, TransferId};
pub use sender::{DepotProtocolError, Next, Sender, SenderEvent, UNKEPT_BYTES_MAX, UploadItem, UploadProgress};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{
    DepotProtocolError as Broken, PackCheckError as Unfit, SenderEvent as News, TransferId as Intake,
    UploadItem as Load, UploadProgress as Course,
};

/// Identifies a connection of an upload. The id is local to the sender or the receiver. A connection that was opened
/// later has a higher number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaneId(pub u64);
