//! The line types of an export, and their canonical form.

use serde::{Deserialize, Serialize};

use crate::audit::checkpoint::SignedCheckpoint;
use crate::audit::event::{AuditEvent, EventError};
use crate::audit::keys::{KeyName, VerifierKey};
use crate::audit::merkle::LeafIndex;
use crate::audit::note::NOTE_BYTES_MAX;
use crate::codec::Hex;

/// The maximum length of a line in an audit export. It allows for a signed checkpoint that doubles in size through JSON
/// escaping, plus the surrounding fields. Event lines are shorter.
pub const LINE_BYTES_MAX: usize = 2 * NOTE_BYTES_MAX + 1024;

/// The maximum number of public keys in a header.
pub(super) const HEADER_KEYS_MAX: usize = 64;

const SCHEMA: &str = "strongroom.audit-export";
const SCHEMA_VERSION: u32 = 1;

/// Why text is not a valid export line.
#[derive(Debug, thiserror::Error)]
pub enum LineFault {
    /// The line exceeds [`LINE_BYTES_MAX`].
    #[error("the line is {bytes} bytes; the limit is {LINE_BYTES_MAX}")]
    TooLong {
        /// The length of the line.
        bytes: usize,
    },
    /// The line is not JSON of the expected shape.
    #[error("not a line of an audit export")]
    Json {
        /// The parser's error.
        source: serde_json::Error,
    },
    /// The schema or its version is unknown to this release.
    #[error("unsupported export: schema {schema}, version {version}")]
    UnknownSchema {
        /// The schema.
        schema: String,
        /// The schema version that the export states.
        version: u32,
    },
    /// The header has too many keys.
    #[error("a header names at most {HEADER_KEYS_MAX} keys")]
    TooManyKeys,
    /// The event's bytes can't be decoded.
    #[error("the event can't be read")]
    Event {
        /// The cause.
        source: EventError,
    },
    /// The line is not in canonical form. For example, its human-readable fields may not match the encoded event.
    #[error("the line is not in canonical form: a readable field or the formatting was changed")]
    Form,
}

/// One line of an audit export.
#[derive(Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "lowercase")]
pub(super) enum Line {
    Header(Header),
    Event(Box<EventLine>),
    Checkpoint(CheckpointLine),
    End(End),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) schema: String,
    pub(super) schema_version: u32,
    pub(super) origin: KeyName,
    pub(super) keys: Vec<VerifierKey>,
}

impl Header {
    pub(super) fn new(origin: KeyName, keys: Vec<VerifierKey>) -> Self {
        Self { schema: SCHEMA.to_owned(), schema_version: SCHEMA_VERSION, origin, keys }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct EventLine {
    pub(super) leaf: LeafIndex,
    pub(super) bytes: Hex,
    /// The event in human-readable form. This field is always derived from `bytes`, and never parsed from the line.
    #[serde(skip_deserializing)]
    pub(super) event: Option<AuditEvent>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct CheckpointLine {
    pub(super) note: SignedCheckpoint,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) events: u64,
    pub(super) checkpoints: u64,
    pub(super) sha256: Hex,
}

impl Line {
    pub(super) fn event(leaf: LeafIndex, event: AuditEvent) -> Self {
        Self::Event(Box::new(EventLine { leaf, bytes: Hex(event.encode()), event: Some(event) }))
    }

    /// The text of the line, with its line feed.
    pub(super) fn to_text(&self) -> Result<String, LineFault> {
        let mut text = serde_json::to_string(self).map_err(|source| LineFault::Json { source })?;
        text.push('\n');
        if text.len() > LINE_BYTES_MAX { Err(LineFault::TooLong { bytes: text.len() }) } else { Ok(text) }
    }

    /// Reads a line with its line feed.
    pub(super) fn parse(text: &str) -> Result<Self, LineFault> {
        if text.len() > LINE_BYTES_MAX {
            return Err(LineFault::TooLong { bytes: text.len() });
        }
        let mut line: Self = serde_json::from_str(text).map_err(|source| LineFault::Json { source })?;
        match &mut line {
            Self::Header(Header { schema, schema_version, .. })
                if schema != SCHEMA || *schema_version != SCHEMA_VERSION =>
            {
                return Err(LineFault::UnknownSchema { schema: schema.clone(), version: *schema_version });
            }
            Self::Header(header) if header.keys.len() > HEADER_KEYS_MAX => return Err(LineFault::TooManyKeys),
            Self::Event(line) => {
                let event = AuditEvent::decode(&line.bytes.0).map_err(|source| LineFault::Event { source })?;
                line.event = Some(event);
            }
            Self::Header(_) | Self::Checkpoint(_) | Self::End(_) => {}
        }
        if line.to_text()? == text { Ok(line) } else { Err(LineFault::Form) }
    }
}
