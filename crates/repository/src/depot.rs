//! A depot: a backend that is initialised for one key domain and profile.

use std::sync::Arc;

use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::frame::CompressedFrame;
use strongroom_core::id::{DomainId, PackId, SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestError, UnverifiedManifest};
use strongroom_core::pack::{FrameNumber, PackError, PackIdentity, PackWriter, SealedPack};
use strongroom_core::seal::{Keyring, KeyringError, Recipient};

use crate::backend::{Backend, BackendError, PackSink, ReadRequest, StoredManifest, StoredPack};
use crate::format::{DepotFormat, FormatError};
use crate::shared::SourceView;

/// The manifests that are requested together: few at first, because many readers stop early.
const FIRST_BATCH_MANIFESTS: usize = 16;
const BATCH_MANIFESTS_MAX: usize = 1_024;

/// A depot operation failed.
#[derive(Debug, thiserror::Error)]
pub enum DepotError {
    /// The directory is not a depot, or has an unsupported format.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// There is a depot already.
    #[error("a depot already exists here")]
    DepotExists,
    /// The pack or manifest belongs to another key domain or profile.
    #[error("home domain {found} does not belong in this depot")]
    ForeignDomain {
        /// The domain of the rejected file.
        found: DomainId,
    },
    /// The keyring can't be used.
    #[error(transparent)]
    Keyring(#[from] KeyringError),
    /// The pack can't be encrypted or decrypted.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// The manifest can't be read.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The files can't be read or written.
    #[error(transparent)]
    Backend(#[from] BackendError),
}

impl DepotError {
    /// The stable code of the error.
    pub fn code(&self) -> Code {
        match self {
            Self::Format(error) => error.code(),
            Self::DepotExists => Code::RoomExists,
            Self::ForeignDomain { .. } => Code::Internal,
            Self::Keyring(error) => error.code(),
            Self::Pack(error) => error.code(),
            Self::Manifest(error) => error.code(),
            Self::Backend(error) => error.code(),
        }
    }
}

/// The packs, manifests and keyring of one key domain at one site. A handle: clones share the backend.
#[derive(Clone)]
pub struct Depot {
    backend: Arc<dyn Backend>,
    format: DepotFormat,
    /// The same as `backend`, if that is one source's part of a shared repository.
    view: Option<Arc<SourceView>>,
    /// Whether the depot has a deletion delay.
    pub(crate) keeps_replaced_files: bool,
}

impl Depot {
    /// Creates a depot, which must not exist.
    pub fn create(backend: Arc<dyn Backend>, format: DepotFormat) -> Result<Self, DepotError> {
        if backend.read_format()?.is_some() {
            return Err(DepotError::DepotExists);
        }
        backend.put_format(&format.to_json()?)?;
        Ok(Self::open_as(backend, format))
    }

    /// Opens a depot.
    pub fn open(backend: Arc<dyn Backend>) -> Result<Self, DepotError> {
        let json = backend.read_format()?.ok_or(FormatError::NoDepot)?;
        let format = DepotFormat::from_json(&json)?;
        Ok(Self::open_as(backend, format))
    }

    /// Opens a depot whose `format` file is lost, with a format that the caller has recovered.
    pub const fn open_as(backend: Arc<dyn Backend>, format: DepotFormat) -> Self {
        Self { backend, format, view: None, keeps_replaced_files: false }
    }

    pub(crate) fn of_view(view: Arc<SourceView>, format: DepotFormat) -> Self {
        Self { backend: Arc::clone(&view) as _, format, view: Some(view), keeps_replaced_files: false }
    }

    /// The source's view, if other sources share the repository and its keyring.
    pub fn view(&self) -> Option<&SourceView> {
        self.view.as_deref()
    }

    /// The storage backend.
    pub const fn backend(&self) -> &Arc<dyn Backend> {
        &self.backend
    }

    /// The algorithms in use.
    pub const fn profile(&self) -> CipherSuite {
        self.format.profile
    }

    /// The key domain of its packs.
    pub const fn domain(&self) -> DomainId {
        self.format.domain
    }

    /// Begins a pack.
    pub fn begin_pack(
        &self,
        identity: PackIdentity,
        recipient: Recipient<'_>,
        entropy: &dyn Entropy,
    ) -> Result<PackUpload, DepotError> {
        self.check_domain(identity.scope.domain, identity.scope.profile)?;
        let mut buffer = Vec::new();
        let writer = PackWriter::begin(identity, recipient, entropy, &mut buffer)?;
        let sink = self.backend.put_pack(identity.pack)?;
        Ok(PackUpload { writer, sink, buffer })
    }

    /// Stores a manifest. Fails with a conflict if another has its sequence number.
    ///
    /// The caller must have stored all its packs, and verified its signature and chain.
    pub fn put_manifest(&self, bytes: &[u8]) -> Result<(), DepotError> {
        let manifest = UnverifiedManifest::parse(bytes)?;
        let head = manifest.claimed_head();
        self.check_domain(head.scope.domain, head.scope.profile)?;
        if head.delta.is_some()
            && let Err(error) = self.require_delta_manifests()
        {
            tracing::warn!(%error, "can't update the `format` file: release 0.2.0 would overlook the newest snapshots");
        }
        Ok(self.backend.put_manifest(head.source, head.sequence, bytes)?)
    }

    /// Makes programs that can't read delta manifests refuse the depot. They would take an older snapshot for the newest.
    fn require_delta_manifests(&self) -> Result<(), BackendError> {
        let updated = self.backend.read_format()?.and_then(|json| crate::format::with_delta_manifests(&json));
        updated.map_or(Ok(()), |json| self.backend.replace_format(&json))
    }

    /// Reads a manifest with the bases that its body needs; the caller verifies it.
    pub fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<UnverifiedManifest, DepotError> {
        let manifest = self.read_manifest_alone(source, sequence)?;
        let bases = manifest.claimed_head().bases().iter();
        // A base that can't be read is reported when the body is opened.
        let bases = bases.filter_map(|&base| self.read_manifest_alone(source, base).ok()).collect();
        Ok(manifest.with_bases(bases))
    }

    /// Reads one manifest file, for a caller that verifies it and does not open its body.
    pub fn read_manifest_alone(&self, source: SourceId, sequence: u64) -> Result<UnverifiedManifest, DepotError> {
        Ok(UnverifiedManifest::parse(&self.backend.read_manifest(source, sequence)?)?)
    }

    /// Reads manifests in the given order, in growing batches. The caller parses and verifies them.
    pub fn read_manifests(
        &self,
        source: SourceId,
        sequences: impl IntoIterator<Item = u64>,
    ) -> impl Iterator<Item = (u64, Result<Vec<u8>, BackendError>)> {
        let (mut sequences, mut size) = (sequences.into_iter(), FIRST_BATCH_MANIFESTS);
        let batches = std::iter::from_fn(move || {
            let batch: Vec<u64> = sequences.by_ref().take(size).collect();
            size = (size * 4).min(BATCH_MANIFESTS_MAX);
            let requests: Vec<_> =
                batch.iter().map(|&sequence| ReadRequest::Manifest(StoredManifest { source, sequence })).collect();
            (!requests.is_empty()).then(|| batch.into_iter().zip(self.backend.prefetch(&requests)))
        });
        batches.flatten().map(move |(sequence, prefetched)| {
            (sequence, prefetched.map_or_else(|| self.backend.read_manifest(source, sequence), Ok))
        })
    }

    /// Lists the packs, in a shared repository those of other sources too. That needs no pack's header.
    pub fn packs_of_all_sources(&self) -> Result<Vec<StoredPack>, BackendError> {
        Ok(self.view().map_or_else(|| self.backend.list_packs(), |view| view.whole().list_packs())?.items)
    }

    /// The snapshot with a sequence number, if any.
    pub fn snapshot_at(&self, source: SourceId, sequence: u64) -> Result<Option<SnapshotId>, DepotError> {
        match self.read_manifest_alone(source, sequence) {
            Ok(manifest) => Ok(Some(manifest.claimed_head().snapshot)),
            Err(DepotError::Backend(BackendError::NoManifest { .. })) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The sequences of a source's manifests, ascending.
    pub fn sequences(&self, source: SourceId) -> Result<Vec<u64>, DepotError> {
        Ok(self.backend.list_manifests_of(source)?.iter().map(|found| found.sequence).collect())
    }

    /// Replaces the domain's keyring.
    pub fn put_keyring(&self, keyring: &Keyring) -> Result<(), DepotError> {
        self.check_domain(keyring.domain(), keyring.profile())?;
        Ok(self.backend.put_keyring(keyring.domain(), &keyring.to_json()?)?)
    }

    /// Reads the domain's keyring, if it has one.
    pub fn read_keyring(&self) -> Result<Option<Keyring>, DepotError> {
        let Some(json) = self.backend.read_keyring(self.domain())? else {
            return Ok(None);
        };
        let keyring = Keyring::from_json(&json)?;
        self.check_domain(keyring.domain(), keyring.profile())?;
        Ok(Some(keyring))
    }

    fn check_domain(&self, found: DomainId, profile: CipherSuite) -> Result<(), DepotError> {
        let ours = found == self.domain() && profile == self.profile();
        if ours { Ok(()) } else { Err(DepotError::ForeignDomain { found }) }
    }
}

/// A pack that is encrypted as it is stored. Dropping it unfinished discards it.
pub struct PackUpload {
    writer: PackWriter,
    sink: Box<dyn PackSink>,
    buffer: Vec<u8>,
}

impl PackUpload {
    /// The pack's id.
    pub const fn pack(&self) -> PackId {
        self.writer.pack()
    }

    /// The writer, to ask how full it is.
    pub const fn writer(&self) -> &PackWriter {
        &self.writer
    }

    /// Encrypts a frame and stores it.
    pub fn append(&mut self, frame: &CompressedFrame) -> Result<FrameNumber, DepotError> {
        let number = self.writer.append(frame, &mut self.buffer)?;
        self.sink.write(&self.buffer)?;
        self.buffer.clear();
        Ok(number)
    }

    /// Ends the pack and makes it durable.
    pub fn finish(mut self) -> Result<SealedPack, DepotError> {
        let sealed = self.writer.finish(&mut self.buffer)?;
        self.sink.write(&self.buffer)?;
        self.sink.commit()?;
        Ok(sealed)
    }
}
