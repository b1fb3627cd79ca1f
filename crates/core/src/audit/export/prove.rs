//! Builds the proof of one event from an export alone.
//!
//! The whole export is verified with the reader's trusted keys in the same pass, and no proof is produced if
//! verification fails. The proof refers to the export's last checkpoint. Building it needs as much memory as a
//! verification, plus one Merkle path.

use super::fault::VerifyError;
use super::line::Line;
use super::verify::ExportVerifier;
use crate::audit::event_proof::EventProof;
use crate::audit::keys::TrustedKeys;
use crate::audit::merkle::{LeafIndex, LogFull, TreeSize, leaf_hash};
use crate::audit::proof::PathFinder;

/// Why no proof can be built from an export.
#[derive(Debug, thiserror::Error)]
pub enum ExportProveError<E: std::error::Error + 'static> {
    /// The export fails verification.
    #[error(transparent)]
    Export(#[from] VerifyError<E>),
    /// The export is valid, but has no such event.
    #[error("the export has no event {leaf}: it has {events}, counted from 0")]
    NoEvent {
        /// The requested event.
        leaf: LeafIndex,
        /// The number of events in the export.
        events: TreeSize,
    },
    /// The export has more events than a log can hold.
    #[error(transparent)]
    Full(#[from] LogFull),
}

/// Builds the proof that the event at `leaf` is in an export's log.
///
/// Lines must include their line feeds, as [`super::ExportLines`] returns them.
pub fn prove_from_export<E: std::error::Error + 'static>(
    lines: impl IntoIterator<Item = Result<String, E>>,
    trusted: &TrustedKeys,
    leaf: LeafIndex,
) -> Result<EventProof, ExportProveError<E>> {
    let mut verifier = ExportVerifier::new(trusted, None);
    let mut finder = PathFinder::new(leaf);
    let (mut wanted, mut newest) = (None, None);
    for (line, text) in (1..).zip(lines) {
        let text = text.map_err(|source| VerifyError::Unreadable { line, source })?;
        match verifier.read(&text).map_err(VerifyError::from)? {
            Line::Event(line) => {
                finder.append(leaf_hash(&line.bytes.0))?;
                if line.leaf == leaf {
                    wanted = line.event;
                }
            }
            Line::Checkpoint(line) => newest = Some(line.note),
            Line::Header(_) | Line::End(_) => {}
        }
    }
    let events = verifier.finish().map_err(VerifyError::from)?.head.size;
    match (wanted, newest, finder.finish()) {
        (Some(event), Some(checkpoint), Some(path)) => Ok(EventProof::of(leaf, event, path, checkpoint)),
        _ => Err(ExportProveError::NoEvent { leaf, events }),
    }
}
