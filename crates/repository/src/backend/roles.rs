//! The operations of a backend, as one trait per role. [`Backend`] is all of them together.
//!
//! Only [`RepositoryReader`] has required methods. The defaults of the other roles describe a backend without that
//! capability: it refuses changes with [`BackendError::OnlyRead`], and reports that it has nothing.

use std::path::Path;

use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_host::segments::{SegmentName, StoredSegment};

use super::{
    BackendError, Deletion, Listing, PackSink, PackSource, ReadCounter, ReadRequest, StateName, StoredFile,
    StoredManifest, StoredPack, StoredState,
};

/// Reads the packs, manifests, keyring and `format` file of a repository.
pub trait RepositoryReader: Send + Sync {
    /// Opens a pack for reading.
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError>;

    /// Reads a range of a pack, in one read.
    fn read_pack(&self, pack: PackId, offset: u64, len: usize) -> Result<Vec<u8>, BackendError> {
        let source = self.open_pack(pack)?;
        let mut bytes = vec![0; len];
        source.read_at(offset, &mut bytes)?;
        Ok(bytes)
    }

    /// Performs several reads at once, if that is faster than one by one. Returns one result for each request.
    ///
    /// A read that failed or was not tried gives `None`. The caller then uses the ordinary method, which reports errors.
    fn prefetch(&self, requests: &[ReadRequest]) -> Vec<Option<Vec<u8>>> {
        vec![None; requests.len()]
    }

    /// Whether a pack is known to be absent, without any I/O: [`RepositoryWriter::recover`] did not find it, and it was
    /// neither stored nor opened since. A pack that another process has stored meanwhile may be reported as absent.
    fn is_known_absent(&self, _pack: PackId) -> bool {
        false
    }

    /// Lists the packs.
    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError>;

    /// Reads a manifest.
    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError>;

    /// Lists the manifests of all sources.
    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError>;

    /// Lists the manifests of one source, in ascending order.
    fn list_manifests_of(&self, source: SourceId) -> Result<Vec<StoredManifest>, BackendError> {
        Ok(self.list_manifests()?.items.into_iter().filter(|found| found.source == source).collect())
    }

    /// Lists up to [`LISTED_MAX`] journal segments after a name, in ascending order. A shorter page is the last one.
    fn list_segments_after(&self, _source: SourceId, _after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        Ok(Vec::new())
    }

    /// Lists all journal segments whose base has at least this sequence number, in ascending order.
    fn list_segments(&self, source: SourceId, from_base: u64) -> Result<Vec<StoredSegment>, BackendError> {
        let mut all: Vec<StoredSegment> = Vec::new();
        loop {
            let page =
                self.list_segments_after(source, all.last().map_or(SegmentName::before(from_base), |it| it.name))?;
            all.extend_from_slice(&page);
            if page.len() < LISTED_MAX {
                return Ok(all);
            }
        }
    }

    /// Reads a journal segment, if it exists.
    fn read_segment(&self, _source: SourceId, _name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    /// Reads a domain's keyring, if there is one.
    fn read_keyring(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError>;

    /// Reads the spare copy of a domain's keyring, if there is one.
    fn read_spare(&self, _domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    /// Reads the keyrings of a domain that were replaced and are still kept, if there are any.
    #[doc(hidden)]
    fn read_replaced_keyrings(&self, _domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    /// Reads a source's list of erasures, if it has one.
    fn read_erasures(&self, _source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    /// Reads a source's tombstones, if it has any.
    fn read_tombstones(&self, _source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    /// Reads the `format` file, if there is one.
    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError>;

    /// The counter of reads.
    fn reads(&self) -> &ReadCounter;
}

/// Adds files to a repository.
pub trait RepositoryWriter: Send + Sync {
    /// Begins a pack.
    fn put_pack(&self, _pack: PackId) -> Result<Box<dyn PackSink>, BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Stores a manifest whose sequence number is free. Storing the same bytes again is not a conflict, so a caller may
    /// retry after an unknown outcome.
    fn put_manifest(&self, _source: SourceId, _sequence: u64, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Stores a journal segment. Returns `false`, and changes nothing, if its file exists with other contents.
    fn put_segment(&self, _source: SourceId, _name: SegmentName, _bytes: &[u8]) -> Result<bool, BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Replaces a domain's keyring.
    fn put_keyring(&self, _domain: DomainId, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Replaces the spare copy of a domain's keyring.
    fn put_spare(&self, _domain: DomainId, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Stores the keyrings of a domain that were replaced and are still kept.
    #[doc(hidden)]
    fn put_replaced_keyrings(&self, _domain: DomainId, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Replaces a source's list of erasures.
    fn put_erasures(&self, _source: SourceId, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Replaces a source's tombstones.
    fn put_tombstones(&self, _source: SourceId, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Creates the `format` file, which must not exist.
    fn put_format(&self, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Replaces the `format` file.
    fn replace_format(&self, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Cleans up after a crashed writer: removes its temporary files and makes its renames durable. Returns the number of
    /// files removed. No other process on this host may write meanwhile.
    fn recover(&self) -> Result<usize, BackendError> {
        Ok(0)
    }

    /// Fails if the volume has failed to sync. It may then show files that a crash would lose.
    fn ensure_durable(&self) -> Result<(), BackendError> {
        Ok(())
    }

    /// Free bytes on the volume that receives packs, if known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

/// Receives packs over the network, and resumes interrupted transfers from their *part* files.
pub trait PackIntake: Send + Sync {
    /// Begins to receive a pack, or continues after the first `kept` bytes of its part. The part outlives this process
    /// until the pack is committed.
    fn receive_pack(&self, _source: SourceId, _pack: PackId, _kept: u64) -> Result<Box<dyn PackSink>, BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Stores a complete, synced pack file of this machine as a hard link. Returns `false` if that is not possible, so that
    /// the pack has to be sent.
    fn link_pack(&self, _pack: PackId, _file: &Path) -> Result<bool, BackendError> {
        Ok(false)
    }

    /// Opens the part of an incompletely received pack, if there is one.
    fn open_part(&self, _source: SourceId, _pack: PackId) -> Result<Option<Box<dyn PackSource>>, BackendError> {
        Ok(None)
    }

    /// Removes all parts of a source if there are more than `most`, and returns how many remain. No upload of the source
    /// may be running.
    fn limit_parts(&self, _source: SourceId, _most: usize) -> Result<usize, BackendError> {
        Ok(0)
    }
}

/// Repairs corrupt files. Packs are replaced by [`PackSink::commit_replacing`].
pub trait Repair: Send + Sync {
    /// Moves a corrupt pack to `damaged/`, which frees its name.
    fn quarantine(&self, _pack: PackId) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Overwrites a corrupt journal segment with a verified one.
    fn repair_segment(&self, _source: SourceId, _name: SegmentName, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Overwrites a corrupt manifest. The caller has verified that `bytes` is the committed one.
    fn repair_manifest(&self, _source: SourceId, _sequence: u64, _bytes: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::OnlyRead)
    }
}

/// Deletes files, and protects them from deletion for a period, as S3 Object Lock does.
pub trait PackRetention: Send + Sync {
    /// Whether packs are locked for a period that starts when they are stored.
    fn locks_packs(&self) -> bool {
        false
    }

    /// Restarts that period for packs that a new manifest needs. Does nothing if packs are not locked.
    fn extend_retention(&self, _packs: &[PackId]) -> Result<(), BackendError> {
        Ok(())
    }

    /// Restarts that period for files, and makes it last at least `days_min` days. Does nothing if packs are not locked.
    fn renew_locks(&self, _files: &[StoredFile], _days_min: u32) -> Result<(), BackendError> {
        Ok(())
    }

    /// Renews the locks of journal segments, as [`Self::renew_locks`] does those of other files.
    fn renew_segment_locks(
        &self,
        _source: SourceId,
        _names: &[SegmentName],
        _days_min: u32,
    ) -> Result<(), BackendError> {
        Ok(())
    }

    /// Deletes a journal segment, as [`Self::delete`] does other files.
    fn delete_segment(&self, _source: SourceId, _name: SegmentName) -> Result<Deletion, BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Deletes what no listing shows of an erased source: old versions of objects, quarantined packs and its list of erasures.
    /// In a repository that `is_shared` with other sources, a pack's header decides whose it is.
    fn erase_hidden(&self, _source: SourceId, _is_shared: bool) -> Result<Deletion, BackendError> {
        Ok(Deletion::Done)
    }

    /// Deletes a file durably, unless it is locked. It need not exist. A pack's quarantined copy is deleted with it.
    fn delete(&self, _file: StoredFile) -> Result<Deletion, BackendError> {
        Err(BackendError::OnlyRead)
    }
}

/// Stores backups of the coordinator's state.
pub trait StateStore: Send + Sync {
    /// Begins a state.
    fn put_state(&self, _state: StateName) -> Result<Box<dyn PackSink>, BackendError> {
        Err(BackendError::OnlyRead)
    }

    /// Opens a state for reading.
    fn open_state(&self, state: StateName) -> Result<Box<dyn PackSource>, BackendError> {
        Err(BackendError::NoState { state })
    }

    /// Lists the states.
    fn list_states(&self) -> Result<Listing<StoredState>, BackendError> {
        Ok(Listing::default())
    }
}

/// Marks a reader as a [`Backend`] that has the defaults of every other role.
pub trait ReadOnly: RepositoryReader {}

impl<T: ReadOnly> RepositoryWriter for T {}
impl<T: ReadOnly> PackIntake for T {}
impl<T: ReadOnly> Repair for T {}
impl<T: ReadOnly> PackRetention for T {}
impl<T: ReadOnly> StateStore for T {}

/// A store of packs, manifests, keyrings and states: every type that has all roles.
///
/// `dyn Backend` offers the methods of all roles without further imports.
pub trait Backend: RepositoryReader + RepositoryWriter + PackIntake + Repair + PackRetention + StateStore {
    /// The former name of [`RepositoryReader::is_known_absent`].
    #[deprecated(note = "use `RepositoryReader::is_known_absent`")]
    fn rules_out(&self, pack: PackId) -> bool {
        self.is_known_absent(pack)
    }

    /// The former name of [`RepositoryWriter::ensure_durable`].
    #[deprecated(note = "use `RepositoryWriter::ensure_durable`")]
    fn require_sound(&self) -> Result<(), BackendError> {
        self.ensure_durable()
    }

    /// The former name of [`PackIntake::receive_pack`].
    #[deprecated(note = "use `PackIntake::receive_pack`")]
    fn take_in(&self, source: SourceId, pack: PackId, kept: u64) -> Result<Box<dyn PackSink>, BackendError> {
        self.receive_pack(source, pack, kept)
    }

    /// The former name of [`Repair::quarantine`].
    #[deprecated(note = "use `Repair::quarantine`")]
    fn set_aside(&self, pack: PackId) -> Result<(), BackendError> {
        self.quarantine(pack)
    }

    /// The former name of [`Repair::repair_manifest`].
    #[deprecated(note = "use `Repair::repair_manifest`")]
    fn mend_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.repair_manifest(source, sequence, bytes)
    }

    /// The former name of [`PackRetention::extend_retention`].
    #[deprecated(note = "use `PackRetention::extend_retention`")]
    fn keep_on(&self, packs: &[PackId]) -> Result<(), BackendError> {
        self.extend_retention(packs)
    }
}

impl<T: RepositoryReader + RepositoryWriter + PackIntake + Repair + PackRetention + StateStore> Backend for T {}
