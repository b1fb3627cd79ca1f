//! An audit event, which records one request and its result, and the event's binary encoding.
//!
//! The fields, in encoded order. A `text` is a varint length followed by that many bytes:
//!
//! ```text
//!   field       encoding        content
//!   version     1 byte          always 1
//!   log index   varint          the Raft log entry that caused the event
//!   accrued     varint          cluster time, in milliseconds
//!   wall        zigzag varint   the leader's wall clock, in µs since 1970, UTC
//!   actor       text ≤ 256      who sent the request
//!   action      text ≤ 64       what was requested
//!   object      text ≤ 256      what the action applies to; may be empty
//!   request     32 bytes        digest of the request
//!   decision    1 byte          0 allowed · 1 denied · 2 system
//!   policy      32 bytes        hash of the access policy that made the decision
//!   result      text ≤ 16       empty means success
//! ```
//!
//! Each event has exactly one encoding, and decoding accepts nothing else. Events contain identities and digests, never
//! record contents. Events are ordered by their position in the audit log; the wall-clock time is only informational.

mod text;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

use self::text::{ACTION_BYTES_MAX, ACTOR_BYTES_MAX, OBJECT_BYTES_MAX, RESULT_BYTES_MAX};
pub use self::text::{ActionName, Actor, ObjectName, ResultCode, TextRefused};
use super::merkle::leaf_hash;
use crate::codec::{Malformed, Reader, put_bytes, put_varint, unzigzag, zigzag};
use crate::id::{PolicyHash, RequestDigest, TreeHash};
use crate::time::WallTime;

const VERSION: u8 = 1;
const WHAT: &str = "audit event";

/// The maximum length of an encoded event: four text fields of maximum length with two length bytes each, three varints
/// of ten bytes, two hashes, the version and the decision.
pub const EVENT_BYTES_MAX: usize =
    ACTOR_BYTES_MAX + ACTION_BYTES_MAX + OBJECT_BYTES_MAX + RESULT_BYTES_MAX + 4 * 2 + 3 * 10 + 2 * 32 + 2;

/// Why bytes are not a valid event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// The event was written by a newer release.
    #[error("an audit event of unknown version {found}")]
    UnknownVersion {
        /// The version found.
        found: u8,
    },
    /// The encoding is malformed.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A text field is invalid.
    #[error(transparent)]
    Text(#[from] TextRefused),
}

/// The index of an entry in the coordinator's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EntryIndex(pub u64);

/// The authorisation decision for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Decision {
    /// The access policy allowed the request.
    Allowed,
    /// The access policy forbade the request, or had no rule that allowed it.
    Denied,
    /// There was no request: the system acted on its own.
    System,
}

impl Decision {
    const fn byte(self) -> u8 {
        match self {
            Self::Allowed => 0,
            Self::Denied => 1,
            Self::System => 2,
        }
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Allowed),
            1 => Some(Self::Denied),
            2 => Some(Self::System),
            _ => None,
        }
    }
}

/// One event of the audit log: a request with its actor, authorisation decision and result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// The index of the Raft log entry that caused the event.
    pub index: EntryIndex,
    /// The cluster time, in milliseconds.
    pub accrued_ms: u64,
    /// The leader's wall clock.
    pub wall: WallTime,
    /// The requester.
    pub actor: Actor,
    /// The requested action.
    pub action: ActionName,
    /// The object of the action.
    pub object: ObjectName,
    /// The digest of the request.
    pub request: RequestDigest,
    /// The authorisation decision.
    pub decision: Decision,
    /// The hash of the access policy that allowed or denied the request.
    pub policy: PolicyHash,
    /// The outcome of the request.
    pub result: ResultCode,
}

impl AuditEvent {
    /// Encodes the event. The event's leaf in the audit log's Merkle tree is the hash of these bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(EVENT_BYTES_MAX);
        out.push(VERSION);
        put_varint(&mut out, self.index.0);
        put_varint(&mut out, self.accrued_ms);
        put_varint(&mut out, zigzag(self.wall.0));
        put_bytes(&mut out, self.actor.as_str().as_bytes());
        put_bytes(&mut out, self.action.as_str().as_bytes());
        put_bytes(&mut out, self.object.as_str().as_bytes());
        out.extend_from_slice(&self.request.0);
        out.push(self.decision.byte());
        out.extend_from_slice(&self.policy.0);
        put_bytes(&mut out, self.result.as_str().as_bytes());
        out
    }

    /// Decodes an audit event. Trailing bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, EventError> {
        let mut reader = Reader::new(bytes, WHAT);
        let version = reader.u8()?;
        if version != VERSION {
            return Err(EventError::UnknownVersion { found: version });
        }
        let event = Self {
            index: EntryIndex(reader.varint()?),
            accrued_ms: reader.varint()?,
            wall: WallTime(unzigzag(reader.varint()?)),
            actor: Actor::new(text(&mut reader, ACTOR_BYTES_MAX)?)?,
            action: ActionName::new(text(&mut reader, ACTION_BYTES_MAX)?)?,
            object: ObjectName::new(text(&mut reader, OBJECT_BYTES_MAX)?)?,
            request: RequestDigest(reader.array()?),
            decision: Decision::from_byte(reader.u8()?).ok_or(reader.malformed())?,
            policy: PolicyHash(reader.array()?),
            result: ResultCode::new(text(&mut reader, RESULT_BYTES_MAX)?)?,
        };
        reader.finish()?;
        Ok(event)
    }

    /// The event's leaf hash in the log.
    pub fn leaf_hash(&self) -> TreeHash {
        leaf_hash(&self.encode())
    }
}

/// Reads a length-prefixed text.
fn text<'a>(reader: &mut Reader<'a>, bytes_max: usize) -> Result<&'a str, Malformed> {
    let len = reader.bounded(bytes_max as u64)?;
    str::from_utf8(reader.take(len)?).map_err(|_| reader.malformed())
}

/// Serialises the event in its human-readable form. The order of the fields is part of the export format.
impl Serialize for AuditEvent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("AuditEvent", 10)?;
        fields.serialize_field("index", &self.index)?;
        fields.serialize_field("accrued_ms", &self.accrued_ms)?;
        fields.serialize_field("wall", &self.wall.to_rfc3339())?;
        fields.serialize_field("actor", &self.actor)?;
        fields.serialize_field("action", &self.action)?;
        fields.serialize_field("object", &self.object)?;
        fields.serialize_field("request", &self.request)?;
        fields.serialize_field("decision", &self.decision)?;
        fields.serialize_field("policy", &self.policy)?;
        fields.serialize_field("result", &self.result)?;
        fields.end()
    }
}

#[cfg(test)]
pub(super) mod tests;
