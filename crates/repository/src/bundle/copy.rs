//! Copies a pack, and checks it against its manifest on the way.

use std::sync::atomic::Ordering;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::manifest::PackRef;
use strongroom_core::upload::{PackCheck, PackCheckError};
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Depot;

const READ_BYTES: u64 = 1 << 20;

/// Passes the bytes of a pack to `write`. They are valid only if this succeeds.
pub fn copy_pack(
    from: &Depot,
    PackRef { pack, bytes, root }: PackRef,
    progress: &Progress,
    write: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let what = || format!("can't read the pack {pack}");
    let damaged = |why: &str| Failure::new(Code::Damaged, format!("the pack {pack} is damaged: {why}"));
    let unfit = |unfit: PackCheckError| damaged(unfit.what());
    let file = from.backend().open_pack(pack).attempt(what)?;
    let (mut check, mut buffer, mut offset) = (PackCheck::new(pack, None, bytes).map_err(unfit)?, Vec::new(), 0);
    while offset < bytes {
        if progress.stop.load(Ordering::Relaxed) {
            return Err(Failure::new(Code::Interrupted, "copying was interrupted").advise("Run the command again."));
        }
        buffer.resize(usize::try_from((bytes - offset).min(READ_BYTES)).unwrap_or_default(), 0);
        file.read_at(offset, &mut buffer).attempt(what)?;
        check.feed(&buffer).map_err(unfit)?;
        write(&buffer)?;
        offset += buffer.len() as u64;
        progress.bytes.fetch_add(buffer.len() as u64, Ordering::Relaxed);
    }
    if check.finish().map_err(unfit)? == root { Ok(()) } else { Err(damaged("its root differs from the manifest's")) }
}
