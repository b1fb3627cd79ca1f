//! Copies the state's file, so that the copy can be read while the state keeps changing.
//!
//! No flush may run during the copy, because `redb` modifies the file in place. The copy need not outlive the process,
//! so it is not synced.

use strongroom_platform::disk::{Disk, DiskError, Pieces};

/// Bytes copied at a time.
const PIECE_BYTES: usize = 256 * 1024;

/// Copies a file to `to`, which must not exist.
pub fn copy(disk: &dyn Disk, from: &str, to: &str) -> Result<(), DiskError> {
    let source = disk.open_read(from)?;
    let mut target = disk.create_new(to)?;
    for piece in Pieces::of(source.as_ref(), PIECE_BYTES)? {
        target.write_all(&piece?)?;
    }
    Ok(())
}
