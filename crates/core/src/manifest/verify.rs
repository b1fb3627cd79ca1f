//! Reads a manifest in stages: parse, verify, decrypt.

use std::sync::Arc;

use super::body::{Envelope, ManifestBody, VERSION};
use super::delta::decompress;
use super::head::{ClassHead, ClassTags, ManifestHead, version};
use super::seal::{body_hash, context, snapshot_root};
use super::{MAGIC, ManifestError};
use crate::codec::Reader;
use crate::digest::IdFunctions;
use crate::id::{HeadHash, SnapshotRoot};
use crate::seal::{Aead, OpeningKey, OpensDataKeys, SIGNATURE_LEN, VerifyingKey, WrappedKey};

/// What the caller knows about the manifest that precedes the one being verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// The manifest being verified must be the source's first.
    None,
    /// The manifest being verified must directly follow the manifest with this sequence number and head hash.
    Head {
        /// The preceding manifest's sequence number.
        sequence: u64,
        /// The hash of the preceding manifest's head.
        hash: HeadHash,
    },
    /// The head is read on its own, and its position in the chain is not verified.
    Unchecked,
}

/// A well-formed manifest whose contents can't be trusted yet.
#[derive(Clone, Debug)]
pub struct UnverifiedManifest {
    head: ManifestHead,
    signed: Vec<u8>,
    signature: Vec<u8>,
    body: Vec<u8>,
    bases: Vec<Self>,
}

impl UnverifiedManifest {
    /// Parses a manifest file.
    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(ManifestError::NotAManifest)?;
        let mut reader = Reader::new(rest, "manifest");
        let len = reader.u32()? as usize;
        let head = reader.take(len)?;
        let head = ManifestHead::decode(head)?;
        let signed = bytes.get(..bytes.len() - reader.remaining()).unwrap_or_default().to_vec();
        let signature = reader.take(SIGNATURE_LEN)?.to_vec();
        if head.body_bytes != reader.remaining() as u64 {
            return Err(ManifestError::Damaged { what: "length of the body" });
        }
        Ok(Self { head, signed, signature, body: reader.rest().to_vec(), bases: Vec::new() })
    }

    /// Supplies the earlier manifests that this delta manifest depends on, the oldest first. [`Self::verify`] keeps the
    /// valid ones for decompressing the body.
    #[must_use]
    pub fn with_bases(self, bases: Vec<Self>) -> Self {
        Self { bases, ..self }
    }

    /// The unverified head, for looking up the keys that verify it.
    pub const fn claimed_head(&self) -> &ManifestHead {
        &self.head
    }

    /// Checks signature, body hash and chain.
    pub fn verify(self, signers: &[VerifyingKey], after: Predecessor) -> Result<VerifiedManifest, ManifestError> {
        let signer = self.head.signer;
        let key = signers.iter().find(|key| key.id() == signer).ok_or(ManifestError::UnknownSigner { signer })?;
        if !key.verifies(&self.signed, &self.signature) {
            return Err(ManifestError::BadSignature { signer });
        }
        if body_hash(&self.head.scope, &self.body) != self.head.body_hash {
            return Err(ManifestError::Damaged { what: "hash of the body" });
        }
        let (expected, previous) = match after {
            Predecessor::None => (1, None),
            Predecessor::Head { sequence, hash } => (sequence.saturating_add(1), Some(hash)),
            Predecessor::Unchecked => (self.head.sequence, self.head.previous),
        };
        if self.head.sequence != expected || self.head.previous != previous {
            return Err(ManifestError::BrokenChain { expected, found: self.head.sequence });
        }
        let hash = self.head.hash();
        let ManifestHead { scope, source, snapshot, sequence, key, delta, .. } = &self.head;
        let context = context(version(delta.is_some()), scope, *source, *snapshot, *sequence);
        let body = Arc::new(SealedBody { key: key.clone(), context, bytes: self.body });
        let bases = self.head.bases().last().map_or_else(|| Ok(Vec::new()), |base| Err(*base));
        let mut earlier = Vec::new();
        for mut base in self.bases.into_iter().filter_map(|base| base.verify(signers, Predecessor::Unchecked).ok()) {
            base.link_base(&earlier);
            earlier.push(base);
        }
        let mut manifest = VerifiedManifest { head: self.head, hash, body, bases };
        manifest.link_base(&earlier);
        Ok(manifest)
    }
}

/// A manifest whose signature and position in the chain are verified.
#[derive(Clone, Debug)]
pub struct VerifiedManifest {
    head: ManifestHead,
    hash: HeadHash,
    body: Arc<SealedBody>,
    /// The bodies of the earlier manifests that this manifest depends on, the oldest first. `Err` holds the sequence
    /// number of a required manifest that is missing.
    bases: Result<Vec<Arc<SealedBody>>, u64>,
}

/// An encrypted body and the fields needed to decrypt it. All delta manifests that depend on the body share one copy.
#[derive(Debug)]
struct SealedBody {
    key: WrappedKey,
    context: Vec<u8>,
    bytes: Vec<u8>,
}

impl VerifiedManifest {
    /// The head's fields.
    pub const fn head(&self) -> &ManifestHead {
        &self.head
    }

    /// The hash by which the next head refers to this one.
    pub const fn hash(&self) -> HeadHash {
        self.hash
    }

    /// The `Predecessor` against which to verify the source's next manifest.
    pub const fn as_predecessor(&self) -> Predecessor {
        Predecessor::Head { sequence: self.head.sequence, hash: self.hash }
    }

    /// Finds this delta manifest's base in `earlier` and attaches it. The body can't be read without the base.
    /// `earlier` must be sorted by source and sequence number, and its manifests must already be linked to their own
    /// bases.
    pub fn link_base(&mut self, earlier: &[Self]) {
        let Some(delta) = &self.head.delta else { return };
        let Some((&sequence, below)) = delta.bases.split_last() else { return };
        let found =
            earlier.binary_search_by_key(&(self.head.source, sequence), |it| (it.head.source, it.head.sequence));
        let base = found.ok().and_then(|at| earlier.get(at));
        if let Some(base) = base.filter(|base| base.hash == delta.base_hash && base.head.bases() == below) {
            self.bases = base.bases.clone().map(|mut bodies| {
                bodies.push(Arc::clone(&base.body));
                bodies
            });
        }
    }

    /// The sequence number of a manifest that the body needs, and that [`Self::link_base`] has not found.
    pub fn missing_base(&self) -> Option<u64> {
        self.bases.as_ref().err().copied()
    }

    /// Decrypts the body with the keys of a keyring or of this host.
    pub fn open_body(&self, keys: &dyn OpensDataKeys) -> Result<ManifestBody, ManifestError> {
        let bases = self.bases.as_ref().map_err(|&sequence| ManifestError::MissingBase { sequence })?;
        let mut json: Option<Vec<u8>> = None;
        for body in bases.iter().chain([&self.body]) {
            let key = keys.open_data_key(&body.key, &body.context)?;
            json = Some(self.decrypt(body, &key, json.as_deref())?);
        }
        parse_body(&json.unwrap_or_default())
    }

    /// Computes the root of a body's classes and blobs; `None` if the head lists different classes.
    pub fn root_of(&self, ids: &IdFunctions, body: &ManifestBody) -> Option<SnapshotRoot> {
        let captured = body.classes.iter().filter(|entry| entry.captured);
        // Tags are not part of the root.
        let captured: Vec<ClassHead> =
            captured.map(|entry| ClassHead { class: entry.id, tags: ClassTags::default(), root: entry.root }).collect();
        let is_stated =
            captured.len() as u64 == self.head.class_count() && self.head.has_classes(&body.captured_classes());
        is_stated.then(|| snapshot_root(ids, &captured, &body.blobs))
    }

    /// Decrypts the body of a self-contained manifest with its data key. A delta manifest needs [`Self::open_body`].
    pub fn open_body_with(&self, key: &OpeningKey) -> Result<ManifestBody, ManifestError> {
        if self.head.delta.is_some() {
            return Err(ManifestError::WrongKey { needed: self.head.key.key_id });
        }
        parse_body(&self.decrypt(&self.body, key, None)?)
    }

    /// Decrypts and decompresses `body` to JSON. The body belongs to this manifest, or to an earlier manifest that it
    /// depends on.
    fn decrypt(&self, body: &SealedBody, key: &OpeningKey, base: Option<&[u8]>) -> Result<Vec<u8>, ManifestError> {
        let aead = Aead::new(self.head.scope.profile, key.expose())?;
        let mut sealed = body.bytes.clone();
        decompress(aead.open(0, &body.context, &mut sealed, "body")?, base)
    }
}

fn parse_body(json: &[u8]) -> Result<ManifestBody, ManifestError> {
    let damaged = |_| ManifestError::Damaged { what: "body" };
    let version = serde_json::from_slice::<Envelope>(json).map_err(damaged)?.version;
    if version != VERSION {
        return Err(ManifestError::UnknownVersion { found: version });
    }
    serde_json::from_slice(json).map_err(damaged)
}
