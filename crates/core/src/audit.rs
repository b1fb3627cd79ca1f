//! The tamper-evident audit log. Each *event* records a request, its sender, whether it was allowed, and its result.
//!
//! The events are the leaves of a Merkle tree, so changing an event changes the root. A *checkpoint* states the tree's
//! size and root, and is published in a text format called a *signed note*. Third parties (*witnesses*) can cosign it.
//! A [`Frontier`] holds the few subtree hashes that are needed to append an event and to compute the root.
//!
//! This module defines these formats, the Merkle proofs, and two self-contained documents: the export of a whole log
//! and the proof of one event. `docs/spec/audit-log.md` specifies them byte for byte. The data flow:
//!
//! ```text
//!   event ──bytes──► leaf hash ──append──► frontier ──root──► checkpoint ──sign──► signed note ◄── cosignatures
//!                        │                    │ hashes of full subtrees                 │
//!                        ▼                    ▼                                         ▼
//!                   hashes that the caller stores ──► Merkle paths ──► proof of one event, export of the log
//! ```
//!
//! The module stores nothing, signs only what it is given, and reads no clock. The caller must store the events
//! durably: a frontier is only as reliable as the events appended to it. The same events in the same order give the
//! same root on every replica, so a differing root indicates a fault.
//!
//! Hashing follows RFC 6962 and RFC 9162, with SHA-256. Notes, checkpoints, cosignatures and the grouping of stored
//! hashes follow the C2SP specifications for transparency logs (`signed-note`, `tlog-checkpoint`, `tlog-cosignature`,
//! `tlog-tiles`). Third-party witnesses and tools can therefore cosign and read them.
//!
//! The log's own signature proves only that the log has not changed since that checkpoint. The log's operator could
//! still show different histories to different readers. To detect that, a reader must keep an earlier checkpoint, or
//! trust a witness that keeps one.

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
