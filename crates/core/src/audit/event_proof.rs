//! The proof of one event: a document that shows that an event is in a log, and can be verified with only the public
//! keys.
//!
//! The proof contains the event, its index, a Merkle inclusion path, and a checkpoint with the root that the path leads
//! to. Like a line of an audit export, the proof is a single line of text with one canonical form. It proves nothing
//! about other events, nor that the log has not forked since that checkpoint.

use serde::{Deserialize, Serialize};

use super::checkpoint::{CheckpointError, SignedCheckpoint, VerifiedCheckpoint};
use super::event::{AuditEvent, EventError};
use super::keys::TrustedKeys;
use super::merkle::LeafIndex;
use super::note::NOTE_BYTES_MAX;
use super::proof::{HashSource, PATH_LEN_MAX, ProofError, ProofRefuted, prove_inclusion, verify_inclusion};
use crate::codec::Hex;
use crate::id::TreeHash;

/// The maximum size of an event's proof. It allows for a signed checkpoint that doubles in size through JSON escaping,
/// a Merkle path, and the event in both binary and readable form.
pub const PROOF_BYTES_MAX: usize = 2 * NOTE_BYTES_MAX + 16 * 1024;

const SCHEMA: &str = "strongroom.audit-proof";
const SCHEMA_VERSION: u32 = 1;

/// Why a proof can't be parsed or verified.
#[derive(Debug, thiserror::Error)]
pub enum EventProofError {
    /// The document exceeds [`PROOF_BYTES_MAX`].
    #[error("the proof is {bytes} bytes; the limit is {PROOF_BYTES_MAX}")]
    TooLong {
        /// The length of the proof document.
        bytes: usize,
    },
    /// The document is not JSON of the expected shape.
    #[error("not a proof of an audit event")]
    Json {
        /// The parser's error.
        source: serde_json::Error,
    },
    /// The schema or its version is unknown to this release.
    #[error("unsupported proof: schema {schema}, version {version}")]
    UnknownSchema {
        /// The schema.
        schema: String,
        /// The schema version that the proof states.
        version: u32,
    },
    /// The event's bytes can't be decoded.
    #[error("the event can't be read")]
    Event {
        /// The cause.
        source: EventError,
    },
    /// The document is not in canonical form. For example, its human-readable fields may not match the encoded event.
    #[error("the proof is not in canonical form: a readable field or the formatting was changed")]
    Form,
    /// The checkpoint fails verification.
    #[error("the checkpoint of the proof does not verify")]
    Checkpoint {
        /// The cause.
        source: CheckpointError,
    },
    /// The Merkle inclusion path does not lead from the event to the checkpoint's root.
    #[error("the proof does not show that the event is in the log")]
    Path {
        /// The cause.
        source: ProofRefuted,
    },
}

/// A proof that an event is in the audit log. Its format has been checked, but not its signatures or Merkle path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventProof {
    leaf: LeafIndex,
    event: AuditEvent,
    path: Vec<TreeHash>,
    checkpoint: SignedCheckpoint,
}

/// An event whose inclusion in a log has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenEvent {
    /// The event.
    pub event: AuditEvent,
    /// The event's index in the log.
    pub leaf: LeafIndex,
    /// The checkpoint that covers the event.
    pub checkpoint: VerifiedCheckpoint,
}

#[derive(Serialize, Deserialize)]
struct Document {
    schema: String,
    schema_version: u32,
    leaf: LeafIndex,
    bytes: Hex,
    /// The event in human-readable form. This field is always derived from `bytes`, and never parsed from the document.
    #[serde(skip_deserializing)]
    event: Option<AuditEvent>,
    path: Vec<TreeHash>,
    checkpoint: SignedCheckpoint,
}

impl EventProof {
    /// Builds a proof from the audit log's stored Merkle hashes. `event` must be the event at `leaf`, or
    /// [`Self::verify`] fails.
    pub fn prove<S: HashSource>(
        source: &S,
        leaf: LeafIndex,
        event: AuditEvent,
        checkpoint: SignedCheckpoint,
    ) -> Result<Self, ProofError<S::Error>> {
        let path = prove_inclusion(source, leaf, checkpoint.unverified().head().size)?;
        Ok(Self { leaf, event, path, checkpoint })
    }

    /// Builds a proof from a Merkle inclusion path that was already computed.
    pub(super) const fn of(
        leaf: LeafIndex,
        event: AuditEvent,
        path: Vec<TreeHash>,
        checkpoint: SignedCheckpoint,
    ) -> Self {
        Self { leaf, event, path, checkpoint }
    }

    /// Serialises the proof as one line of JSON, including the line feed.
    pub fn to_text(&self) -> Result<String, EventProofError> {
        let document = Document {
            schema: SCHEMA.to_owned(),
            schema_version: SCHEMA_VERSION,
            leaf: self.leaf,
            bytes: Hex(self.event.encode()),
            event: Some(self.event.clone()),
            path: self.path.clone(),
            checkpoint: self.checkpoint.clone(),
        };
        let mut text = serde_json::to_string(&document).map_err(|source| EventProofError::Json { source })?;
        text.push('\n');
        Ok(text)
    }

    /// Parses a proof from its JSON text, without verifying it.
    pub fn parse(text: &str) -> Result<Self, EventProofError> {
        if text.len() > PROOF_BYTES_MAX {
            return Err(EventProofError::TooLong { bytes: text.len() });
        }
        let document: Document = serde_json::from_str(text).map_err(|source| EventProofError::Json { source })?;
        let Document { schema, schema_version: version, leaf, bytes, path, checkpoint, .. } = document;
        if schema != SCHEMA || version != SCHEMA_VERSION {
            return Err(EventProofError::UnknownSchema { schema, version });
        }
        if path.len() > PATH_LEN_MAX {
            return Err(EventProofError::Path { source: ProofRefuted::PathLength { found: path.len() } });
        }
        let event = AuditEvent::decode(&bytes.0).map_err(|source| EventProofError::Event { source })?;
        let proof = Self { leaf, event, path, checkpoint };
        if proof.to_text()? == text { Ok(proof) } else { Err(EventProofError::Form) }
    }

    /// Checks the proof with the keys that the reader trusts.
    pub fn verify(self, trusted: &TrustedKeys) -> Result<ProvenEvent, EventProofError> {
        let checkpoint = self.checkpoint.verify(trusted).map_err(|source| EventProofError::Checkpoint { source })?;
        let head = checkpoint.checkpoint().head();
        let checked = verify_inclusion(&self.event.leaf_hash(), self.leaf, head, &self.path);
        checked.map_err(|source| EventProofError::Path { source })?;
        Ok(ProvenEvent { event: self.event, leaf: self.leaf, checkpoint })
    }
}

#[cfg(test)]
mod tests;
