//! The proof of one event, made from an export and nothing else.
//!
//! The export is checked on the way, whole, with keys that the reader trusts: a proof is made of a log that holds, or not
//! at all. It is against the last checkpoint of the export. Memory is that of the check, and of one path.

use super::fault::VerifyError;
use super::line::Line;
use super::verify::ExportVerifier;
use crate::audit::event_proof::EventProof;
use crate::audit::keys::TrustedKeys;
use crate::audit::merkle::{LeafIndex, LogFull, TreeSize, leaf_hash};
use crate::audit::proof::PathFinder;

/// Why an export proves no such event.
#[derive(Debug, thiserror::Error)]
pub enum ExportProveError<E: std::error::Error + 'static> {
    /// The export itself does not hold.
    #[error(transparent)]
    Export(#[from] VerifyError<E>),
    /// It holds, and has no such event.
    #[error("the export has no event {leaf}: it has {events}, counted from 0")]
    NoEvent {
        /// The event asked for.
        leaf: LeafIndex,
        /// The events of the export.
        events: TreeSize,
    },
    /// It has more events than any log.
    #[error(transparent)]
    Full(#[from] LogFull),
}

/// The proof that the event at `leaf` is in the log of an export.
///
/// Lines come with their line feeds, as [`super::ExportLines`] cuts them.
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
