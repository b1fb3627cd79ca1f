//! The quarantine marker, which prevents a member's id from being used again.
//!
//! The file `quarantine` is written when a member finds that it has lost acknowledged entries, or that its state is
//! corrupt or differs from the majority's. The operator then creates a new member in an empty directory.

use std::error::Error;
use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskError, durable_replace};
use strongroom_platform::mutant::{self, Mutant};

use crate::store::{DatabasePanic, StoreError};

const PATH: &str = "quarantine";
const NOTE_BYTES_MAX: u64 = 64 * 1024;

/// Writes the marker with the reason for the quarantine.
pub(super) fn note(disk: &Arc<dyn Disk>, why: &dyn Error) -> Result<(), DiskError> {
    if mutant::is_active(Mutant::QuarantineUnnoted) {
        return Ok(());
    }
    let mut text = why.to_string();
    let mut source = why.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    durable_replace(disk, PATH, text.as_bytes())
}

/// Returns a callback that writes the quarantine marker when redb panics. The member's normal error handling also
/// writes the marker, but the panic may abort the process before that handling runs.
pub(super) fn on_store_panic(disk: Arc<dyn Disk>) -> impl FnOnce() + 'static {
    move || {
        if let Err(error) = note(&disk, &StoreError::from(DatabasePanic)) {
            tracing::error!(%error, "failed to record the corruption");
        }
    }
}

/// Returns the text of the quarantine marker, if the marker exists. Also rewrites the marker durably, because the
/// process that wrote it may have died before syncing it.
pub(crate) fn read(disk: &Arc<dyn Disk>) -> Result<Option<String>, DiskError> {
    let bytes = disk.read_if_there(PATH, NOTE_BYTES_MAX)?;
    if let Some(bytes) = &bytes
        && let Err(error) = durable_replace(disk, PATH, bytes)
    {
        tracing::warn!(%error, "failed to rewrite the quarantine marker");
    }
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}
