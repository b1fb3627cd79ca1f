//! Has depots check their copies when a reader meets damage. The depots' own results decide what stops counting.

use strongroom_core::id::{SnapshotId, SourceId};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::is_damaged;
use crate::installation::file_lock::is_read_only;

/// Has all copies of a source read in full, and returns whether the results are recorded. A failure is only a warning.
pub fn check(client: &Client, source: SourceId) -> bool {
    client.installation().depots.check(client, source).unwrap_or_else(|failure| {
        if !is_read_only(&failure) {
            client.warn(failure.chain().join(": "));
        }
        false
    })
}

/// Has the copies checked again if a snapshot that was just restored is listed as damaged: its files may have come back.
pub fn recheck_if_listed(client: &Client, source: SourceId, snapshot: SnapshotId) {
    let rows = Coordinator::look(client).and_then(|mut it| it.snapshots(&source.to_string())).unwrap_or_default();
    if rows.iter().any(|row| is_damaged(row) && row.snapshot == snapshot.to_string()) {
        check(client, source);
    }
}
