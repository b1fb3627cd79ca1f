//! The free space of the volume that holds a host's directory.

use std::path::Path;

use strongroom_platform::disk::{Disk as _, RealDisk};

use crate::problems::FULL_BELOW_BYTES;

/// The free space that any backup in a room requires.
pub const FREE_BYTES_MIN: u64 = 16 << 20;

fn has_less_than(directory: &Path, bytes: u64) -> bool {
    RealDisk::open(directory).and_then(|disk| disk.free_space()).is_ok_and(|free| free < bytes)
}

/// Whether even small writes are about to fail.
pub fn is_full(directory: &Path) -> bool {
    has_less_than(directory, FULL_BELOW_BYTES)
}

/// Whether there is too little space for a backup, or for the temporary files of a restore.
pub fn is_short(directory: &Path) -> bool {
    has_less_than(directory, FREE_BYTES_MIN)
}
