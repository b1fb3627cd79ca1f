//! The export of a whole audit log: lines of text that can be verified with only the public keys.
//!
//! ```text
//!   {"line":"header", …}          schema, origin, public keys
//!   {"line":"event", …}           one for each event, in order, from the first
//!   {"line":"checkpoint", …}      a signed note, directly after the events that it covers
//!   …
//!   {"line":"checkpoint", …}      a checkpoint follows the last event
//!   {"line":"end", …}             counts, and the SHA-256 of all lines before
//! ```
//!
//! Each checkpoint directly follows the events that it covers. A single pass that keeps only a [`super::Frontier`] in
//! memory can therefore verify any number of checkpoints, and a modification can be located between two checkpoints.
//! Each line has one canonical form: a parsed line is serialised again and must give the same bytes, including the line
//! feed. This also ensures that the readable fields match the event's bytes.
//!
//! An event is authentic if a trusted key signed the checkpoint that follows the event. The end line is unsigned. It
//! detects truncation, and damage to bytes that no signature covers. The exporter can still omit the newest events
//! along with their checkpoints, and only a reader with a later checkpoint can detect that.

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
