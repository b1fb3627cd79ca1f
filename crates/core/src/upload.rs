//! Uploads: how packs and manifests get from an agent to a depot, whatever network lies between.
//!
//! ```text
//!   spool ─► Sender ══ lanes: ordered streams of frames ══► Receiver ─► PackCheck ─► the depot's disk
//!              ▲                                               │
//!              └────────── kept, receipt, refused ◄────────────┘
//! ```
//!
//! A lane is anything that carries bytes both ways in order: a stream of QUIC, a TLS connection, a pipe in memory. An
//! upload may have several, and outlives each of them. Whatever a lane carried when it broke is unknown, so the sender
//! asks, and goes on from where the depot stands.
//!
//! Owns the bytes on the wire and the rules of both ends, as state machines without a clock, a socket or a file. Who is
//! at the other end is known before the first frame, and whether an agent may bring packs for a source is judged outside.
//! The depot answers for the source of the upload alone. `docs/spec/wire-protocol.md` describes the frames to the byte.

mod check;
mod frame;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;

pub use check::{PackCheck, Unfit};
pub(crate) use frame::framed;
pub use frame::{DATA_BYTES_MAX, FrameHead, Holding, Object, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
pub use receiver::{Effect, Event, Found, Intake, KEYRING_FILE_BYTES_MAX, LANES_MAX, Receiver};
pub use sender::{Broken, Course, Load, News, Next, Sender, UNKEPT_BYTES_MAX};

/// Tells the lanes of one upload apart, at one end. A lane that was opened later has a higher number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaneId(pub u64);
