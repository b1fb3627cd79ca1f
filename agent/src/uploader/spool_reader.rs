//! Reads upload data from the spool just before it is sent.

use std::io;
use std::sync::Arc;

use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_core::upload::Object;
use strongroom_host::uploads::Contents;
use strongroom_platform::threads;

use crate::spool::SourceSpool;

/// Reads the packs, manifests and keyring of one source.
pub(super) struct SpoolReader {
    spool: SourceSpool,
    keyring: Arc<Vec<u8>>,
    pace: Option<Arc<RateLimiter>>,
}

impl SpoolReader {
    pub(super) const fn new(spool: SourceSpool, keyring: Arc<Vec<u8>>, pace: Option<Arc<RateLimiter>>) -> Self {
        Self { spool, keyring, pace }
    }
}

impl Contents for SpoolReader {
    fn is_at_hand(&self) -> bool {
        threads::are_one()
    }

    fn read(&self, object: Object, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<()> {
        let piece = |bytes: &[u8], into: &mut Vec<u8>| {
            let from = usize::try_from(offset).map_err(io::Error::other)?;
            into.extend_from_slice(bytes.get(from..from + len).ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        };
        match object {
            Object::Pack(pack) => {
                if let Some(pace) = &self.pace {
                    // Ask the rate limiter for a few bytes at a time, because it lets the first request pass at once,
                    // whatever its size.
                    let step = usize::try_from(pace.step()).unwrap_or(usize::MAX);
                    (0..len).step_by(step).for_each(|sent| pace.wait_for((len - sent).min(step) as u64));
                }
                self.spool.read_pack(pack, offset, len, into).map_err(io::Error::other)
            }
            Object::Manifest(sequence) => piece(&self.spool.read_manifest(sequence).map_err(io::Error::other)?, into),
            Object::Keyring => piece(&self.keyring, into),
        }
    }
}
