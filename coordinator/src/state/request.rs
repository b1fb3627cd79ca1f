//! The encoding of a request in the Raft log.
//!
//! A request is a command with a header that says who sent it and when. Its byte layout:
//!
//! ```text
//!   field     bytes      content
//!   version   1          always 1
//!   header    variable   all fields of `Request` except the command, serialised with postcard:
//!                        session (with sequence number), acknowledged_below, actor, decision, stamp
//!   command   the rest   the command, serialised with postcard
//! ```
//!
//! Decoding is strict and limits the input size. Any input yields a request or a rejection, the same on every member.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{ClientSession, RequestDigest};

pub use crate::state::base::actor::{ACCRUED_STEP_MS_MAX, Actor, Decision, Sequence, Stamp, Verdict};
use crate::state::base::outcome::Refusal;
use crate::state::command::Command;

/// Maximum size of an encoded request, which must fit into one Raft log entry. The largest request commits a manifest
/// head with its pack list.
pub const REQUEST_BYTES_MAX: usize = 1024 * 1024;

const VERSION: u8 = 1;

/// A command as stored in the Raft log, with its client session, sender, authorisation and timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The client's session and the request's sequence number; `None` only for idempotent commands.
    pub session: Option<(ClientSession, Sequence)>,
    /// The client will never again ask for the outcome of a request whose sequence number is below this one.
    pub acknowledged_below: Sequence,
    /// The sender.
    pub actor: Actor,
    /// The leader's decision on whether the access policy allows the request.
    pub decision: Decision,
    /// When the request was proposed.
    pub stamp: Stamp,
    /// The command to apply.
    pub command: Command,
}

/// Error for a request that exceeds the size limit of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request is {bytes} bytes; the limit is {REQUEST_BYTES_MAX}")]
pub struct RequestTooLong {
    /// The size of the encoded request.
    pub bytes: usize,
}

#[derive(Serialize, Deserialize)]
struct Head {
    session: Option<(ClientSession, Sequence)>,
    acknowledged_below: Sequence,
    actor: Actor,
    decision: Decision,
    stamp: Stamp,
}

impl Request {
    /// Encodes the request for the Raft log.
    pub fn encode(&self) -> Result<Vec<u8>, RequestTooLong> {
        let head = Head {
            session: self.session,
            acknowledged_below: self.acknowledged_below,
            actor: self.actor.clone(),
            decision: self.decision,
            stamp: self.stamp,
        };
        // Serialising into memory can't fail for any type in a request.
        let mut bytes = vec![VERSION];
        postcard::to_extend(&(&head, &self.command), &mut bytes).map_err(|_| RequestTooLong { bytes: usize::MAX })?;
        if bytes.len() > REQUEST_BYTES_MAX {
            return Err(RequestTooLong { bytes: bytes.len() });
        }
        Ok(bytes)
    }

    /// Decodes a request, and returns it with the BLAKE3-256 hash of its encoded command.
    pub fn decode(bytes: &[u8]) -> Result<(Self, RequestDigest), Refusal> {
        let (version, rest) = bytes.split_first().ok_or(Refusal::Malformed)?;
        if *version != VERSION {
            return Err(Refusal::UnknownVersion);
        }
        if bytes.len() > REQUEST_BYTES_MAX {
            return Err(Refusal::Malformed);
        }
        let (head, command_bytes) = postcard::take_from_bytes::<Head>(rest).map_err(|_| Refusal::Malformed)?;
        let (command, rest) = postcard::take_from_bytes(command_bytes).map_err(|_| Refusal::Malformed)?;
        if !rest.is_empty() {
            return Err(Refusal::Malformed);
        }
        let Head { session, acknowledged_below, actor, decision, stamp } = head;
        let request = Self { session, acknowledged_below, actor, decision, stamp, command };
        Ok((request, RequestDigest(*blake3::hash(command_bytes).as_bytes())))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;

    fn stamp(accrued_ms: u64) -> Stamp {
        Stamp { accrued_ms, wall: WallTime(0) }
    }

    #[test]
    fn cluster_time_never_decreases_and_advances_by_at_most_a_minute() {
        let now = stamp(100_000);
        assert_eq!(now.advanced(stamp(5)).accrued_ms, 100_000);
        assert_eq!(now.advanced(stamp(159_999)).accrued_ms, 159_999);
        assert_eq!(now.advanced(stamp(u64::MAX)).accrued_ms, 160_000);
        assert_eq!(stamp(u64::MAX).advanced(stamp(0)).accrued_ms, u64::MAX);
    }

    #[test]
    fn an_unknown_version_is_distinguished_from_malformed_bytes() {
        assert_eq!(Request::decode(&[2, 0, 0]), Err(Refusal::UnknownVersion));
        assert_eq!(Request::decode(&[1, 0, 0]), Err(Refusal::Malformed));
        assert_eq!(Request::decode(&[]), Err(Refusal::Malformed));
    }
}
