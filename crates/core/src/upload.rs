//! The upload protocol, which transfers packs and manifests from an agent to a depot over any network.
//!
//! ```text
//!   spool ─► Sender ══ lanes: ordered streams of frames ══► Receiver ─► PackCheck ─► the depot's disk
//!              ▲                                               │
//!              └────────── kept, receipt, refused ◄────────────┘
//! ```
//!
//! A lane is one connection of an upload. It can be any ordered, bidirectional byte stream: a QUIC stream, a TLS
//! connection or an in-memory pipe. An upload may have several connections, and survives the loss of any of them. When
//! a connection breaks, the sender does not know which data arrived, so it queries the depot and resumes from there.
//!
//! This module defines the wire format and both ends' state machines, which use no clock, socket or file. The peer is
//! authenticated before the first frame, and the caller decides whether an agent may upload packs for a source. The
//! depot's responses cover only the source that the upload belongs to. `docs/spec/wire-protocol.md` specifies the
//! frames byte for byte.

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
