//! The tamper-evident audit log: each request, its actor, the decision and the result.
//!
//! This module defines the event encoding, the Merkle tree over the events, its proofs, signed checkpoints, and two
//! self-contained documents: the export of a whole log and the proof of one event. It stores nothing, signs only what
//! it is given, and reads no clock. The same events in the same order give the same root on every replica, so a
//! differing root itself indicates a fault. `docs/spec/audit-log.md` specifies the formats byte for byte.
//!
//! ```text
//!   event ──bytes──► leaf hash ──append──► frontier ──root──► checkpoint ──sign──► signed note ◄── cosignatures
//!                        │                    │ complete                                │
//!                        ▼                    ▼                                         ▼
//!                   rows of hashes, kept by the store ──► paths ──► proof of one event, export of all
//! ```
//!
//! Hashing follows RFC 6962 and RFC 9162, with SHA-256. Notes, checkpoints, cosignatures and the tile width follow C2SP
//! (`signed-note`, `tlog-checkpoint`, `tlog-cosignature`, `tlog-tiles`), so that third-party witnesses can cosign them
//! and third-party tools can read them.
//!
//! If only the log's operator signs a checkpoint, the signature proves only that the log has not changed since that
//! checkpoint. To know that all readers see the same history, a reader must keep an earlier checkpoint, or trust a
//! cosigner that keeps one.
//!
//! Durability is the store's responsibility: a [`Frontier`] is only as reliable as the events that were appended to it.

mod base64;
mod merkle;
mod proof;
mod keys;
mod note;
mod signers;
mod checkpoint;
mod event;
pub mod export;
mod event_proof;

pub use checkpoint::{Checkpoint, CheckpointError, EXTENSIONS_MAX, SignedCheckpoint, VerifiedCheckpoint};
pub use event::{
    ActionName, Actor, AuditEvent, Decision, EVENT_BYTES_MAX, EntryIndex, EventError, ObjectName, ResultCode,
    TextRefused,
};
pub use event_proof::{EventProof, EventProofError, PROOF_BYTES_MAX, ProvenEvent};
pub use export::{ExportLines, ExportWriter, prove_from_export, verify_export};
pub use keys::{KeyFault, KeyName, NoteKeyId, SignatureKind, TrustedKeys, VerifierKey};
pub use merkle::{
    Appended, Frontier, LeafIndex, LogFull, TREE_SIZE_MAX, TileCoordinate, TreeHead, TreeSize, empty_root, leaf_hash,
    node_hash,
};
pub use note::{NOTE_BYTES_MAX, NoteError, NoteSignature, SIGNATURES_MAX, SignedNote};
pub use proof::{
    HashSource, PATH_LEN_MAX, ProofError, ProofRefuted, prove_consistency, prove_inclusion, root_at,
    verify_consistency, verify_inclusion,
};
pub use signers::{Cosigner, LogSigner};

#[cfg(test)]
mod tests;
