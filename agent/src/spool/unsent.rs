//! Finds the journal segments whose transactions only this agent may have.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_core::id::SourceId;
use strongroom_host::segments::SegmentName;
use strongroom_journal::segment::{SEGMENT_BYTES_MAX, Segment};
use strongroom_journal::{Entries, Entry};
use strongroom_platform::disk::DiskError;

/// Counts the spooled segments that a depot may lack, except those that have only marks or a gap.
pub fn unsent_segments(folder: &AgentFolder, source: SourceId) -> Result<usize, DiskError> {
    let unconfirmed = super::segments::unconfirmed(folder.disk().as_ref(), source)?;
    Ok(unconfirmed.into_iter().filter(|name| has_commit(folder, source, *name).unwrap_or(true)).count())
}

/// Reads the agent's own copy of a segment; `None` if that is gone.
fn has_commit(folder: &AgentFolder, source: SourceId, name: SegmentName) -> Option<bool> {
    let signer = folder.source(source).ok()??.secrets.signer(folder.profile()).ok()?;
    let path = AgentFolder::journal_part(source, name.base_sequence, name.number);
    let bytes = folder.disk().read(&path, SEGMENT_BYTES_MAX as u64).ok()?;
    let segment = Segment::verify(&bytes, std::slice::from_ref(signer.verifying_key())).ok()?;
    let part = segment.open(&folder.host_key().ok()??).ok().filter(|_| segment.head().base == name.base)?;
    Some(Entries::new(&part).any(|entry| matches!(entry, Ok(Entry::Commit(_)) | Err(_))))
}
