//! A member's inputs and outputs.
//!
//! These types are the interface between the deterministic core and the code that drives it. Slow work (flushing the
//! state, copying the state file, sending a Raft snapshot) is handed out as a job, and its result returns as an event.

use strongroom_proto::peers::v1::Envelope;

use super::incoming::{StageError, Staged};
use super::job::Job;
use super::packing::{PackError, Packed};
use super::temporary_file::TemporaryFile;
use crate::id::{MemberId, Position};
use crate::raft::{Change, RaftStatus, Unchanged};
use crate::state::request::RequestTooLong;
use crate::state::{Outcome, Refusal, Request, Rows, Unreadable};
use crate::store::{Counted, StoreError};

/// Identifies a pending request. Chosen by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An input to a member.
pub enum Event {
    /// One tick has passed.
    Tick,
    /// A message from a peer whose authenticated identity matches the envelope's sender.
    Envelope(Envelope),
    /// A command to propose.
    Submit {
        /// The request's ticket.
        ticket: Ticket,
        /// The request. Its stamp holds this machine's monotonic and wall clock readings, which the member converts to
        /// cluster time.
        request: Request,
    },
    /// A linearizable read: it must see everything acknowledged before it.
    Read {
        /// The request's ticket.
        ticket: Ticket,
    },
    /// A membership change.
    Change {
        /// The request's ticket.
        ticket: Ticket,
        /// The change.
        change: Change,
        /// A request that the state machine applies with the change, if any.
        request: Option<Request>,
    },
    /// A request for a copy of the state file, used to back up the coordinator's state.
    Copy {
        /// The request's ticket.
        ticket: Ticket,
    },
    /// A request to transfer leadership.
    Transfer {
        /// The new leader.
        to: MemberId,
    },
    /// A message could not be sent to the given member.
    Unreachable(MemberId),
    /// Sending a Raft snapshot to another member has ended, successfully or not.
    SnapshotSent {
        /// The recipient.
        to: MemberId,
        /// Whether the whole Raft snapshot arrived.
        is_done: bool,
    },
    /// A flush of applied changes to the state store finished.
    Flushed {
        /// The generation of the state file that was flushed. The generation changes when a Raft snapshot replaces the
        /// state.
        generation: u64,
        /// The job's result.
        result: Result<(), StoreError>,
    },
    /// Copying the state finished.
    Copied {
        /// The job's result.
        result: Result<TemporaryFile, StoreError>,
    },
    /// The job that converts a copy of the state file into a Raft snapshot finished.
    Packed {
        /// The generation of the state file that was copied. The generation changes when a Raft snapshot replaces the
        /// state.
        generation: u64,
        /// The job's result.
        result: Result<Packed, PackError>,
    },
    /// A step of the integrity scan finished.
    Counted {
        /// The generation of the state file that was scanned. The generation changes when a Raft snapshot replaces the
        /// state.
        generation: u64,
        /// The result of the whole scan, if this was its last step.
        result: Result<Option<Counted>, Unreadable>,
    },
    /// A Raft snapshot from the leader is on disk, complete and verified.
    Staged(Box<Staged>),
    /// Storing or verifying a received Raft snapshot failed. If the cause is a failed volume, the member stops. A newly
    /// joined member writes nothing but the snapshot, so it would otherwise never notice the failure.
    Unstaged(StageError),
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The request was committed and applied. The state machine may have accepted or rejected it.
    Applied {
        /// The entry's position in the log.
        at: Position,
        /// The state machine's result.
        outcome: Outcome,
    },
    /// The request may or may not commit, for example because leadership was lost. Only a retry in the same session can
    /// reveal the outcome.
    Unknown,
    /// Not proposed: this member is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// Not proposed: too much is in progress, or the disk is nearly full. A later retry may succeed.
    Busy,
    /// Not proposed: the request is too large for the log.
    TooLong(RequestTooLong),
    /// The membership change is not possible.
    Unchanged(Unchanged),
    /// Not proposed: the state machine would reject the request.
    Refused(Refusal),
    /// Not proposed: applying the request would read corrupt state rows, and no other member has a copy of the state.
    Damaged,
}

/// Receives a member's outputs, such as messages, answers and background jobs, in the order in which they occur.
pub trait Outbox {
    /// Sends an envelope; it may be lost.
    fn send(&mut self, envelope: Envelope);
    /// Answers a request. Each ticket is answered at most once, and not at all if the member stops first.
    fn answer(&mut self, ticket: Ticket, answer: Answer);
    /// Serves a read. `rows` reflects everything acknowledged before the read was requested.
    fn read_ready(&mut self, ticket: Ticket, rows: &Rows);
    /// Runs a slow job in the background. Its result returns as an event.
    fn work(&mut self, job: Job);
    /// Delivers a requested copy of the state file. Dropping `copy` removes the file, which happens immediately if the
    /// requester is no longer waiting.
    fn copy_ready(&mut self, ticket: Ticket, copy: TemporaryFile);
    /// Sends a Raft snapshot. The result returns as [`Event::SnapshotSent`].
    fn send_snapshot(&mut self, job: SnapshotJob);
    /// Reports a change of role, term or leader.
    fn standing(&mut self, standing: RaftStatus);
    /// Reports an applied entry to observers.
    fn applied(&mut self, at: Position, outcome: &Outcome);
}

/// A Raft snapshot to send to another member. The envelope is sent first, followed by the bytes of the snapshot file.
#[derive(Clone, Debug)]
pub struct SnapshotJob {
    /// The recipient.
    pub to: MemberId,
    /// The message with the snapshot's metadata.
    pub envelope: Envelope,
    /// The path of the Raft snapshot file.
    pub path: String,
}
