//! The keys of a home domain, and synthetic snapshots encrypted with them.
//!
//! A snapshot consists of random data in packs of various sizes, and a manifest chained to its predecessor. No source
//! is read; capture is tested elsewhere.

use std::sync::Arc;

use strongroom_agent::spool::SourceSpool;
use strongroom_backup::capture::repository::Repository as _;
use strongroom_backup::capture::upload::{Encryption, PackUpload};
use strongroom_backup::snapshot::tree_builder::Output as _;
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::entropy::random_array;
use strongroom_core::frame::{CompressedFrame, Compressor, FrameBuilder, ObjectKind};
use strongroom_core::id::{HeadHash, ObjectId, SnapshotId};
use strongroom_core::manifest::{
    ManifestBody, ManifestDraft, PackRef, SealedManifest, SnapshotTotals, UnverifiedManifest, snapshot_root,
};
use strongroom_core::seal::{
    EpochNumber, EpochPrivateKey, Keyring, OpeningKey, OpensDataKeys, Recipient, Recovery, Scope, SealError,
    SigningKey, WrappedKey,
};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::keys::KeyFile;
use strongroom_platform::rng::{Entropy, SimEntropy};

use crate::installation::{DOMAIN, SOURCE};
use crate::random::SeededRng;

/// Any error in creating a snapshot.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Default maximum size of a chunk body. Each body goes into its own frame.
const BODY_BYTES: u64 = 200_000;

/// The domain's keys, and the entropy source for ids and data.
pub(super) struct Domain {
    entropy: SimEntropy,
    epoch: EpochPrivateKey,
    pub(super) signing: SigningKey,
    pub(super) keyring: Vec<u8>,
    /// Maximum size of a chunk body.
    pub(super) body_bytes: u64,
}

/// What an agent needs to continue a source's history: a signing key and, after a takeover, the manifest head to
/// continue from.
#[derive(Clone, Copy)]
pub(super) struct Author<'a> {
    pub(super) signing: &'a SigningKey,
    /// The hash of the source's newest manifest head when this agent took over from another agent.
    pub(super) base: Option<HeadHash>,
}

impl OpensDataKeys for Domain {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        self.epoch.open_data_key(wrapped, context)
    }
}

impl Domain {
    pub(super) fn new(seed: u64) -> Result<Self, Failure> {
        let (profile, entropy) = (CipherSuite::Blake3, SimEntropy::from_seed(seed));
        let epoch = EpochPrivateKey::generate(profile, EpochNumber(1), &entropy)?;
        let signing = SigningKey::from_seed(profile, &[7; 32])?;
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(seed));
        let recovering = KeyFile::create(&disk, "key", profile, None, Arc::new(SimEntropy::from_seed(seed)))?;
        let recovery = [Recovery { jurisdiction: "DE", service: &recovering }];
        let whole = Keyring::create(profile, DOMAIN, &recovery, &entropy)?;
        let own = whole.for_source(SOURCE, &IdKey::from_bytes([1; 32]), signing.verifying_key(), &entropy)?;
        Ok(Self { entropy, epoch, signing, keyring: own.to_json()?, body_bytes: BODY_BYTES })
    }

    fn scope() -> Scope {
        Scope::new(CipherSuite::Blake3, DOMAIN, "production", "DE")
    }

    /// Writes a few packs to a spool, as one step of a capture would.
    pub(super) fn put_packs(&self, spool: &SourceSpool, rng: &mut SeededRng) -> Result<Vec<PackRef>, Failure> {
        let sealing =
            Encryption { source: SOURCE, scope: Self::scope(), epoch: self.epoch.public(), entropy: &self.entropy };
        let mut shipment = PackUpload::new(spool, sealing, None);
        // One pack in eight is large, so that a depot may keep part of it after an interrupted upload.
        let bodies = if rng.in_a_thousand(125) { rng.between(6, 12) } else { rng.between(1, 2) };
        for _ in 0..bodies {
            let mut body = vec![0; usize::try_from(rng.between(100, self.body_bytes))?];
            self.entropy.fill(&mut body)?;
            let frame = frame(&body)?;
            if rng.in_a_thousand(700) { shipment.put(&frame)? } else { shipment.put_chunks(&frame)? }
        }
        Ok(shipment.finish()?.packs)
    }

    /// Completes a snapshot by writing its manifest. Returns its sequence number and head hash.
    pub(super) fn put_manifest(
        &self,
        spool: &SourceSpool,
        mut packs: Vec<PackRef>,
        author: Author<'_>,
        clock: &dyn Clock,
    ) -> Result<(u64, HeadHash), Failure> {
        packs.sort_unstable_by_key(|pack| pack.pack);
        let before = spool.manifests().last().map_or_else(|| spool.delivered(), |manifest| manifest.sequence);
        let is_first = spool.snapshot_at(SOURCE, before)?.is_none();
        let previous = match (before, author.base) {
            (0, _) => None,
            (_, Some(base)) if is_first => Some(base),
            _ => Some(UnverifiedManifest::parse(&spool.read_manifest(before)?)?.claimed_head().hash()),
        };
        let restarts = is_first || spool.needs_full_snapshot();
        let sealed = self.manifest((before + 1, previous), packs, restarts, author.signing, clock)?;
        spool.put_manifest(SOURCE, before + 1, sealed.snapshot, &sealed.manifest.bytes)?;
        Ok((before + 1, sealed.manifest.head_hash))
    }

    fn manifest(
        &self,
        (sequence, previous): (u64, Option<HeadHash>),
        packs: Vec<PackRef>,
        restarts_packs: bool,
        signing: &SigningKey,
        clock: &dyn Clock,
    ) -> Result<Sealed, Failure> {
        let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32]));
        let snapshot = SnapshotId(random_array(&self.entropy)?);
        let draft = ManifestDraft {
            scope: Self::scope(),
            source: SOURCE,
            sequence,
            previous,
            snapshot,
            root: snapshot_root(&ids, &[], &[]),
            complete: true,
            restarts_packs,
            started: clock.wall(),
            finished: clock.wall(),
            interval: None,
            totals: SnapshotTotals::default(),
            classes: Vec::new(),
            packs_added: packs,
            packs_dropped: Vec::new(),
        };
        let recipient = Recipient::Epoch(self.epoch.public());
        let manifest = draft.seal(&ManifestBody::default(), recipient, signing, &self.entropy)?;
        Ok(Sealed { snapshot, manifest })
    }
}

struct Sealed {
    snapshot: SnapshotId,
    manifest: SealedManifest,
}

/// Builds a compressed frame that contains one chunk.
fn frame(body: &[u8]) -> Result<CompressedFrame, Failure> {
    let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32]));
    let mut builder = FrameBuilder::new();
    let full = builder.push(ObjectId::Chunk(ids.chunk(body)), ObjectKind::Chunk, body)?;
    let frame = full.or_else(|| builder.flush()).ok_or("a frame of nothing")?;
    Ok(Compressor::new()?.compress(frame, 1)?)
}
