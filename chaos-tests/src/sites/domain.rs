//! The keys of a home domain, and snapshots that are sealed with them.
//!
//! Owns what is in a snapshot: noise in packs of all sizes, under a manifest that follows the one before. Nothing here looks at
//! a source; what a capture reads is tested elsewhere.

use std::sync::Arc;

use strongroom_agent::spool::SourceSpool;
use strongroom_backup::capture::Output as _;
use strongroom_backup::repository::Repository as _;
use strongroom_backup::upload::{Encryption, PackUpload};
use strongroom_core::digest::{IdFunctions, IdKey, Profile};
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

use crate::dice::Dice;
use crate::installation::{DOMAIN, SOURCE};

/// Whatever can go wrong in making a snapshot.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Bodies of this length at most are put into one frame.
const BODY_BYTES: u64 = 200_000;

/// Keys, and the chance that ids come from.
pub(super) struct Domain {
    entropy: SimEntropy,
    epoch: EpochPrivateKey,
    pub(super) signing: SigningKey,
    pub(super) keyring: Vec<u8>,
    /// The largest body in a pack.
    pub(super) body_bytes: u64,
}

/// What an agent continues the history with.
#[derive(Clone, Copy)]
pub(super) struct Author<'a> {
    pub(super) signing: &'a SigningKey,
    /// The head at which it took over from another agent.
    pub(super) base: Option<HeadHash>,
}

impl OpensDataKeys for Domain {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        self.epoch.open_data_key(wrapped, context)
    }
}

impl Domain {
    pub(super) fn new(seed: u64) -> Result<Self, Failure> {
        let (profile, entropy) = (Profile::Blake3, SimEntropy::from_seed(seed));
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
        Scope::new(Profile::Blake3, DOMAIN, "production", "DE")
    }

    /// Puts some packs into a spool, as a capture would in a moment.
    pub(super) fn put_packs(&self, spool: &SourceSpool, dice: &mut Dice) -> Result<Vec<PackRef>, Failure> {
        let sealing =
            Encryption { source: SOURCE, scope: Self::scope(), epoch: self.epoch.public(), entropy: &self.entropy };
        let mut shipment = PackUpload::new(spool, sealing, None);
        // One in eight is larger than what a depot may forget of a part.
        let bodies = if dice.in_a_thousand(125) { dice.between(6, 12) } else { dice.between(1, 2) };
        for _ in 0..bodies {
            let mut body = vec![0; usize::try_from(dice.between(100, self.body_bytes))?];
            self.entropy.fill(&mut body)?;
            let frame = frame(&body)?;
            if dice.in_a_thousand(700) { shipment.put(&frame)? } else { shipment.put_chunks(&frame)? }
        }
        Ok(shipment.finish()?.packs)
    }

    /// Closes a snapshot with its manifest; gives its place and its head.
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
        let ids = IdFunctions::new(Profile::Blake3, &IdKey::from_bytes([1; 32]));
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

/// One chunk in a frame of its own.
fn frame(body: &[u8]) -> Result<CompressedFrame, Failure> {
    let ids = IdFunctions::new(Profile::Blake3, &IdKey::from_bytes([1; 32]));
    let mut builder = FrameBuilder::new();
    let full = builder.push(ObjectId::Chunk(ids.chunk(body)), ObjectKind::Chunk, body)?;
    let frame = full.or_else(|| builder.flush()).ok_or("a frame of nothing")?;
    Ok(Compressor::new()?.compress(frame, 1)?)
}
