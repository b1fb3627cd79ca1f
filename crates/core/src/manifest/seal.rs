//! Writes a manifest: encrypts the body, completes the head and signs it.

use super::bases::{ManifestBases, NextBody};
use super::body::{BlobEntry, ManifestBody, Versioned};
use super::delta::{DeltaHead, class_set};
use super::head::{CLASS_BYTES, ClassHead, ManifestHead, PackRef, SnapshotTotals, all_tags, version};
use super::{MAGIC, ManifestError, body};
use crate::codec::{put_bytes, put_varint};
use crate::digest::IdFunctions;
use crate::entropy::Entropy;
use crate::id::{HeadHash, PackId, SnapshotId, SnapshotRoot, SourceId};
use crate::limits::MANIFEST_BODY_BYTES_MAX;
use crate::merkle::labelled_hash;
use crate::seal::{Aead, OpeningKey, Recipient, Scope, SigningKey, new_data_key};
use crate::time::{Interval, WallTime};

/// The fields of a head that the caller supplies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestDraft {
    /// The cipher suite, home domain, environment and allowed locations to which the encrypted body will be bound.
    pub scope: Scope,
    /// The source.
    pub source: SourceId,
    /// Position in the chain, from 1.
    pub sequence: u64,
    /// Hash of the previous head; `None` at sequence 1.
    pub previous: Option<HeadHash>,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Root over all classes and blobs: [`snapshot_root`].
    pub root: SnapshotRoot,
    /// Whether everything that was selected was captured.
    pub complete: bool,
    /// Whether `packs_added` lists all packs that the snapshot needs, instead of only the additions since the previous
    /// manifest.
    pub restarts_packs: bool,
    /// The source host's clock when reading began.
    pub started: WallTime,
    /// The source host's clock when reading ended.
    pub finished: WallTime,
    /// The earliest and latest possible snapshot time, if clock measurements are available.
    pub interval: Option<Interval>,
    /// The snapshot's totals.
    pub totals: SnapshotTotals,
    /// The classes, in any order.
    pub classes: Vec<ClassHead>,
    /// Packs that this snapshot needs and its predecessor did not.
    pub packs_added: Vec<PackRef>,
    /// Packs that the previous snapshot needed and this snapshot does not.
    pub packs_dropped: Vec<PackId>,
}

/// A manifest that is ready to be stored.
pub struct SealedManifest {
    /// The contents of the manifest file.
    pub bytes: Vec<u8>,
    /// The manifest's head.
    pub head: ManifestHead,
    /// The hash by which the next head refers to this one.
    pub head_hash: HeadHash,
    /// The key that decrypts the manifest's body, so that this host can read the manifest in its spool. The key never
    /// leaves the host unwrapped.
    pub opening_key: OpeningKey,
}

/// Computes the root of a snapshot: a keyed hash over its classes and blobs.
///
/// Classes are sorted by id, and blobs by role and then id. The hash has this input, where sizes are in bytes and `*`
/// marks a repeated group:
///
/// ```text
///   varint(classes)  ( class id (16)  class root (32) )*  varint(blobs)  ( varint(length) role  blob id (32) )*
/// ```
pub fn snapshot_root(ids: &IdFunctions, classes: &[ClassHead], blobs: &[BlobEntry]) -> SnapshotRoot {
    let mut classes: Vec<&ClassHead> = classes.iter().collect();
    classes.sort_by_key(|class| class.class);
    let mut blobs: Vec<&BlobEntry> = blobs.iter().collect();
    blobs.sort_by(|a, b| (&a.role, a.id).cmp(&(&b.role, b.id)));
    let mut message = Vec::with_capacity(20 + classes.len() * 48 + blobs.len() * 64);
    put_varint(&mut message, classes.len() as u64);
    for class in classes {
        message.extend_from_slice(&class.class.0);
        message.extend_from_slice(&class.root.0);
    }
    put_varint(&mut message, blobs.len() as u64);
    for blob in blobs {
        put_bytes(&mut message, blob.role.as_bytes());
        message.extend_from_slice(&blob.id.0);
    }
    SnapshotRoot(ids.snapshot.digest(&message))
}

/// The associated data for encrypting a manifest's body and wrapping its data key: label, version, scope, source,
/// snapshot, sequence.
pub(super) fn context(version: u16, scope: &Scope, source: SourceId, snapshot: SnapshotId, sequence: u64) -> Vec<u8> {
    let mut context = b"strongroom manifest v1".to_vec();
    context.extend_from_slice(&version.to_be_bytes());
    scope.encode(&mut context);
    context.extend_from_slice(&source.0);
    context.extend_from_slice(&snapshot.0);
    context.extend_from_slice(&sequence.to_be_bytes());
    context
}

impl ManifestDraft {
    /// Writes a self-contained manifest: encrypts the body and signs the head.
    pub fn seal(
        self,
        body: &ManifestBody,
        recipient: Recipient<'_>,
        signing_key: &SigningKey,
        entropy: &dyn Entropy,
    ) -> Result<SealedManifest, ManifestError> {
        self.seal_after(ManifestBases::default(), body, recipient, signing_key, entropy).map(|(sealed, _)| sealed)
    }

    /// Like [`Self::seal`], but writes a delta against an earlier manifest if that is worthwhile. A delta is possible
    /// only if `bases` comes from the call that wrote the preceding manifest. Also returns the `bases` for the next
    /// call.
    pub fn seal_after(
        self,
        mut bases: ManifestBases,
        body: &ManifestBody,
        recipient: Recipient<'_>,
        signing_key: &SigningKey,
        entropy: &dyn Entropy,
    ) -> Result<(SealedManifest, ManifestBases), ManifestError> {
        let profile = self.scope.profile;
        if recipient.profile() != profile {
            return Err(ManifestError::WrongProfile);
        }
        let json = serde_json::to_vec(&Versioned { version: body::VERSION, body }).map_err(ManifestError::Encoding)?;
        if json.len() > MANIFEST_BODY_BYTES_MAX {
            return Err(ManifestError::TooLong { bytes: json.len() });
        }
        let compressed = bases.compress(&NextBody {
            json: &json,
            continues: self.previous.filter(|_| !self.restarts_packs),
            root: self.root,
            class_list_bytes: self.classes.len() * CLASS_BYTES,
        })?;
        let delta = bases.references().map(|(bases, base_hash)| DeltaHead {
            class_count: self.classes.len() as u64,
            tags: all_tags(&self.classes),
            class_set: class_set(profile, &self.classes.iter().map(|it| it.class).collect()),
            bases,
            base_hash,
        });
        let context = context(version(delta.is_some()), &self.scope, self.source, self.snapshot, self.sequence);
        let key = new_data_key(entropy)?;
        let wrapped = recipient.wrap(&context, &key, entropy)?;
        let mut sealed = Vec::new();
        Aead::new(profile, &key)?.seal_append(0, &context, &compressed, &mut sealed)?;

        let mut head = ManifestHead { delta, ..self.into_head(wrapped, signing_key, &sealed) };
        if !head.is_ordered() || head.sequence == 0 || head.previous.is_none() != (head.sequence == 1) {
            return Err(ManifestError::Damaged { what: "draft of a head" });
        }
        if head.delta.is_some() {
            head.classes.clear();
        }
        let (bytes, head_hash) = (sign(&head, signing_key, &sealed)?, head.hash());
        bases.record(&head, head_hash, compressed);
        Ok((SealedManifest { bytes, head, head_hash, opening_key: OpeningKey::from_bytes(*key) }, bases))
    }

    fn into_head(mut self, key: crate::seal::WrappedKey, signing_key: &SigningKey, sealed_body: &[u8]) -> ManifestHead {
        self.classes.sort_by_key(|class| class.class);
        self.packs_added.sort();
        self.packs_dropped.sort();
        ManifestHead {
            scope: self.scope,
            source: self.source,
            key,
            signer: signing_key.verifying_key().id(),
            body_hash: body_hash(&self.scope, sealed_body),
            body_bytes: sealed_body.len() as u64,
            sequence: self.sequence,
            previous: self.previous,
            snapshot: self.snapshot,
            root: self.root,
            complete: self.complete,
            restarts_packs: self.restarts_packs,
            started: self.started,
            finished: self.finished,
            interval: self.interval,
            totals: self.totals,
            classes: self.classes,
            delta: None,
            packs_added: self.packs_added,
            packs_dropped: self.packs_dropped,
        }
    }
}

/// The hash of an encrypted body, as the head stores it.
pub(super) fn body_hash(scope: &Scope, sealed: &[u8]) -> [u8; 32] {
    labelled_hash(scope.profile, "manifest body", sealed)
}

fn sign(head: &ManifestHead, signing_key: &SigningKey, sealed_body: &[u8]) -> Result<Vec<u8>, ManifestError> {
    let encoded = head.encode();
    let len = u32::try_from(encoded.len()).map_err(|_| ManifestError::TooLong { bytes: encoded.len() })?;
    let mut bytes = Vec::with_capacity(encoded.len() + sealed_body.len() + 80);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&len.to_be_bytes());
    bytes.extend_from_slice(&encoded);
    // The signature covers everything before it.
    let signature = signing_key.sign(&bytes)?;
    bytes.extend_from_slice(&signature);
    bytes.extend_from_slice(sealed_body);
    Ok(bytes)
}
