//! Keeps the manifests of the newest snapshots on the host, so that it can read them offline.
//!
//! ```text
//!   recent/<sequence>   encrypted under the host key:  manifest as uploaded · its plaintext body
//! ```
//!
//! The body is stored separately because the host can't decrypt the one in the manifest. These files and the local
//! snapshot cache are all that a host needs to restore; losing them loses only that ability.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::codec::{Malformed, Reader, put_bytes};
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::seal::{HostKey, SealError};
use strongroom_platform::disk::{Disk, DiskError, durable_replace};

use crate::snapshot::cache::disk_code;

/// Snapshots that are remembered.
const RECENT_MAX: usize = 16;
/// A manifest and its body, each of which is bounded.
const BYTES_MAX: u64 = 512 << 20;
const CONTEXT: &[u8] = b"strongroom v1 recent snapshot";

/// What is kept of recent snapshots can't be written or read.
#[derive(Debug, thiserror::Error)]
pub enum RecentError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// It does not open under this host's key.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// It opens, and is not what was written.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The body is none.
    #[error("the snapshot's metadata can't be read or written")]
    Json(#[source] serde_json::Error),
}

impl RecentError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Disk(error) => disk_code(error),
            Self::Seal(error) => error.code(),
            Self::Malformed(_) | Self::Json(_) => Code::Damaged,
        }
    }
}

/// A recent snapshot.
pub struct RecentSnapshot {
    /// Its manifest, as it went out.
    pub manifest: Vec<u8>,
    /// The manifest's body.
    pub body: ManifestBody,
}

/// The recent snapshots of one source.
pub struct Recent {
    disk: Arc<dyn Disk>,
    dir: String,
    host: HostKey,
    source: SourceId,
}

impl Recent {
    /// Those that are kept in the folder of a source's cache.
    pub fn new(disk: Arc<dyn Disk>, cache_dir: &str, host: HostKey, source: SourceId) -> Self {
        Self { disk, dir: format!("{cache_dir}/recent"), host, source }
    }

    /// Keeps a snapshot, and forgets the oldest.
    pub fn keep(&self, sequence: u64, snapshot: &RecentSnapshot, entropy: &dyn Entropy) -> Result<(), RecentError> {
        let mut plain = Vec::new();
        put_bytes(&mut plain, &snapshot.manifest);
        plain.extend(serde_json::to_vec(&snapshot.body).map_err(RecentError::Json)?);
        let sealed = self.host.wrap(&self.context(sequence), &plain, entropy)?;
        self.disk.create_dir_all(&self.dir)?;
        durable_replace(&self.disk, &self.path(sequence), &sealed)?;
        let known = self.sequences()?;
        for old in known.iter().take(known.len().saturating_sub(RECENT_MAX)) {
            self.disk.remove(&self.path(*old))?;
        }
        Ok(())
    }

    /// All that are kept, by their places in the chain, each with what it says or why it can't be read.
    pub fn all(&self) -> Result<BTreeMap<u64, Result<RecentSnapshot, RecentError>>, DiskError> {
        Ok(self.sequences()?.into_iter().map(|sequence| (sequence, self.read(sequence))).collect())
    }

    pub(crate) fn read(&self, sequence: u64) -> Result<RecentSnapshot, RecentError> {
        let sealed = self.disk.read(&self.path(sequence), BYTES_MAX)?;
        let plain = self.host.unwrap(&self.context(sequence), &sealed)?;
        let mut reader = Reader::new(&plain, "recent snapshot");
        let manifest = reader.bytes()?.to_vec();
        let body = serde_json::from_slice(reader.take(reader.remaining())?).map_err(RecentError::Json)?;
        Ok(RecentSnapshot { manifest, body })
    }

    /// The places that are kept, ascending.
    fn sequences(&self) -> Result<Vec<u64>, DiskError> {
        if !self.disk.exists(&self.dir)? {
            return Ok(Vec::new());
        }
        let entries = self.disk.list(&self.dir)?;
        let mut known: Vec<u64> = entries.iter().filter_map(|entry| entry.name.parse().ok()).collect();
        known.sort_unstable();
        Ok(known)
    }

    fn path(&self, sequence: u64) -> String {
        format!("{}/{sequence}", self.dir)
    }

    fn context(&self, sequence: u64) -> Vec<u8> {
        [CONTEXT, self.source.as_bytes(), &sequence.to_be_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::CipherSuite;
    use strongroom_platform::disk::SimDisk;
    use strongroom_platform::rng::SimEntropy;

    use super::*;

    #[test]
    fn the_newest_are_kept_and_open_for_their_host_alone() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        let of = |key| {
            Recent::new(Arc::clone(&disk), "cache", HostKey::new(CipherSuite::Blake3, [key; 32]), SourceId([1; 16]))
        };
        assert!(of(1).all().unwrap().is_empty());
        for sequence in 1..=20 {
            let body = ManifestBody { source_name: sequence.to_string(), ..ManifestBody::default() };
            let snapshot = RecentSnapshot { manifest: vec![7; 9], body };
            of(1).keep(sequence, &snapshot, &SimEntropy::from_seed(sequence)).unwrap();
        }
        let all = of(1).all().unwrap();
        assert_eq!(all.keys().copied().collect::<Vec<_>>(), (5..=20).collect::<Vec<_>>());
        for (at, it) in all {
            let it = it.unwrap();
            assert_eq!((it.body.source_name, it.manifest), (at.to_string(), vec![7; 9]));
        }
        assert!(of(2).all().unwrap().values().all(|it| matches!(it, Err(RecentError::Seal(_)))));
    }
}
