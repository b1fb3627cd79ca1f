//! The export of a whole audit log: a file that can be verified with only the public keys.
//!
//! The file has one JSON object per line, in this order:
//!
//! ```text
//!   line                          content
//!   {"line":"header", …}          the schema, the log's name (origin) and the public keys
//!   {"line":"event", …}           one line per event, in order, starting with the log's first event
//!   {"line":"checkpoint", …}      a signed audit checkpoint that covers all events above it
//!   …                             more events and checkpoints
//!   {"line":"checkpoint", …}      a final checkpoint, after the last event
//!   {"line":"end", …}             counts, and the SHA-256 of all earlier lines
//! ```
//!
//! Each checkpoint directly follows the events that it covers. One pass can therefore verify all checkpoints, with only
//! the Merkle tree's right edge ([`super::Frontier`]) in memory. It can also locate a change between two checkpoints.
//!
//! Each line has one canonical form. The verifier serialises each parsed line again and requires the same bytes,
//! including the line feed. An event line holds both the binary event and readable fields, so this check also ensures
//! that the two agree.
//!
//! An event is authentic if a trusted key signed the checkpoint that follows it. The end line is unsigned. It detects
//! truncation, and damage to bytes that no signature covers. The exporter can still omit the newest events along with
//! their checkpoints. Only a reader who has a later checkpoint can detect that.

mod line;
mod lines;
mod writer;
mod fault;
mod verify;
mod prove;

pub use fault::{Fault, Finding, VerifyError};
pub use line::{LINE_BYTES_MAX, LineFault};
pub use lines::ExportLines;
pub use prove::{ExportProveError, prove_from_export};
pub use verify::{ExportVerifier, Report, verify_export};
pub use writer::{ExportRefused, ExportWriter};

#[cfg(test)]
mod tests;
