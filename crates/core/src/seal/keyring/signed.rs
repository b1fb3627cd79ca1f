//! Signed keyrings. The signature lets the holder of a recovery key replace the list of recovery keys, and endorse the
//! signing keys of sources.
//!
//! The key that signs is the *authority*. It is derived from an epoch's private key, so every holder of a recovery key
//! can derive it. The holder can then sign, or check a signature without trusting anything that the keyring states.
//!
//! A certified keyring (format version 3) derives its authority from the newest epoch. Other keyrings use the first.

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{Keyring, KeyringError, OpenKeyring, Recovery, Source, Wrap};
use crate::codec::{Hex, put_bytes};
use crate::digest::KeyedHash;
use crate::id::SourceId;
use crate::seal::scope::profile_byte;
use crate::seal::{EpochPrivateKey, ServiceKind, SigningKey, VerifyingKey};

const AUTHORITY_INFO: &[u8] = b"strongroom v2 keyring authority";
const KEYS_INFO: &[u8] = b"strongroom v2 keyring";
const ENDORSEMENT_INFO: &[u8] = b"strongroom v2 signing key";

/// A byte that is appended to an epoch's private key before the key is wrapped for a signed keyring. Finding this byte
/// in an unsigned keyring shows that the signature was removed.
pub(super) const SIGNED_MARK: u8 = 2;

/// The signature over a keyring's epochs and wraps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Signature {
    pub(super) revision: u64,
    pub(super) authority: VerifyingKey,
    pub(super) bytes: Vec<u8>,
}

/// One of the recovery keys that unwrap a keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyInfo {
    /// The kind of key provider.
    pub kind: ServiceKind,
    /// The key's name within that kind of provider.
    pub id: String,
    /// The jurisdiction in which the key is stored.
    pub jurisdiction: String,
    /// The region that stores the key, if declared. The key is lost if the region is lost.
    pub region: Option<String>,
    /// Whether a rotation has replaced the key. A superseded key works until it is revoked.
    pub is_superseded: bool,
}

impl KeyInfo {
    /// Whether `self` and `other` identify the same recovery key.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.kind, &self.id) == (&other.kind, &other.id)
    }
}

impl From<&Wrap> for KeyInfo {
    fn from(wrap: &Wrap) -> Self {
        let Wrap { service: kind, service_id: id, jurisdiction, region, is_superseded, .. } = wrap.clone();
        Self { kind, id, jurisdiction, region, is_superseded }
    }
}

/// The authority's statement that a key signs the snapshots of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endorsement {
    /// The public signing key.
    pub signing_key: Hex,
    /// The authority's signature.
    pub signature: Hex,
}

/// The result of checking the signature over a keyring's list of recovery keys. The check needs a recovery key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authenticity {
    /// The keyring's list of recovery keys is not signed.
    Unsigned,
    /// The keyring's list of recovery keys is unmodified, and was signed by the holder of a recovery key.
    Valid,
    /// The keyring's list of recovery keys was modified after it was signed; the text describes how.
    Modified(&'static str),
}

impl Source {
    pub(super) fn listed_endorsements(&self) -> Vec<Endorsement> {
        let pairs = self.endorsements.clone().into_iter();
        pairs.map(|(key, signature)| Endorsement { signing_key: Hex(key), signature: Hex(signature) }).collect()
    }
}

impl Keyring {
    /// The revision of the signed list of recovery keys; 0 if the keyring is unsigned.
    pub fn revision(&self) -> u64 {
        self.signature.as_ref().map_or(0, |signature| signature.revision)
    }

    /// The public key of the authority that the keyring claims as its signer; `None` if the keyring is unsigned.
    pub fn authority(&self) -> Option<&VerifyingKey> {
        self.signature.as_ref().map(|signature| &signature.authority)
    }

    /// The recovery keys that unwrap the keyring.
    pub fn keys(&self) -> Vec<KeyInfo> {
        self.epochs.first().iter().flat_map(|epoch| &epoch.wraps).map(KeyInfo::from).collect()
    }

    /// Whether the keyring's signature verifies under the authority key stated in the keyring itself. Only
    /// [`Self::authenticity`] proves that this authority is genuine.
    pub fn has_valid_signature(&self) -> bool {
        self.signature.as_ref().is_some_and(|it| it.authority.verifies(&self.keys_message(it.revision), &it.bytes))
            && self.has_valid_certificates()
    }

    /// Checks whether the list of recovery keys was signed by the genuine authority, which is derived from `opened`.
    pub fn authenticity(&self, opened: &OpenKeyring) -> Authenticity {
        let is_true = |named| self.authority_key(opened).is_ok_and(|key| key.verifying_key() == named);
        match self.authority() {
            None if opened.is_marked => Authenticity::Modified("its signature was removed"),
            None => Authenticity::Unsigned,
            Some(named) if !is_true(named) => Authenticity::Modified("it was signed by someone without a key"),
            Some(_) if !self.has_valid_signature() => Authenticity::Modified("a key was added, changed or removed"),
            Some(_) => Authenticity::Valid,
        }
    }

    /// Wraps every epoch's private key with a recovery key, replacing that recovery key's earlier wraps. The keyring
    /// must be signed afterwards.
    pub fn put_key(
        &mut self,
        opened: &OpenKeyring,
        Recovery { jurisdiction, service }: &Recovery<'_>,
        region: Option<&str>,
    ) -> Result<(), KeyringError> {
        let (kind, id, mut epochs) = (service.kind(), service.id(), self.epochs.clone());
        for epoch in &mut epochs {
            let marked = Zeroizing::new([opened.private(&epoch.public)?.expose().as_slice(), &[SIGNED_MARK]].concat());
            let ciphertext = service.wrap(&self.wrap_context(&epoch.public, jurisdiction), &marked)?;
            epoch.wraps.retain(|wrap| !wrap.is_by(&kind, &id));
            epoch.wraps.push(Wrap {
                service: kind.clone(),
                service_id: id.clone(),
                jurisdiction: (*jurisdiction).to_owned(),
                ciphertext,
                region: region.map(str::to_owned),
                is_superseded: false,
            });
        }
        self.epochs = epochs;
        self.remove_recipient(&kind, &id);
        Ok(())
    }

    /// Marks a recovery key as replaced by a rotation. The keyring must be signed afterwards.
    pub fn supersede_key(&mut self, key: &KeyInfo) {
        for wrap in self.epochs.iter_mut().flat_map(|epoch| &mut epoch.wraps) {
            wrap.is_superseded |= wrap.is_by(&key.kind, &key.id);
        }
    }

    /// Removes a recovery key's wraps. The keyring must be signed afterwards.
    pub fn remove_key(&mut self, key: &KeyInfo) {
        self.record_revocation(key);
        self.remove_recipient(&key.kind, &key.id);
        for epoch in &mut self.epochs {
            epoch.wraps.retain(|wrap| !wrap.is_by(&key.kind, &key.id));
        }
    }

    /// Increments the keyring's revision, and signs its epochs and wraps.
    pub fn sign(&mut self, opened: &OpenKeyring) -> Result<(), KeyringError> {
        // Require the private key of every epoch, so that the signature can't cover an epoch that a depot or an agent
        // has added.
        self.epochs.iter().try_for_each(|epoch| opened.private(&epoch.public).map(drop))?;
        let wrapped = if self.is_certified() { 1 } else { self.epochs.len() };
        if self.epochs.iter().take(wrapped).any(|epoch| epoch.wraps.is_empty()) {
            return Err(KeyringError::NoRecovery);
        }
        let (key, revision) = (self.authority_key(opened)?, self.revision().saturating_add(1));
        let bytes = key.sign(&self.keys_message(revision))?.to_vec();
        self.signature = Some(Signature { revision, authority: key.verifying_key().clone(), bytes });
        Ok(())
    }

    /// Endorses the signing keys of a source. The source need not be registered in this keyring.
    pub fn endorse(
        &self,
        opened: &OpenKeyring,
        source: SourceId,
        signers: &[VerifyingKey],
    ) -> Result<Vec<Endorsement>, KeyringError> {
        let key = self.authority_key(opened)?;
        let endorse = |signer: &VerifyingKey| {
            let signature = key.sign(&self.endorsement_message(source, signer.as_bytes()))?;
            Ok(Endorsement { signing_key: Hex(signer.as_bytes().to_vec()), signature: Hex(signature.to_vec()) })
        };
        signers.iter().map(endorse).collect()
    }

    /// Adds each endorsement that has a valid signature by the keyring's authority, together with the signing key that
    /// it endorses. Does nothing if the source is not registered.
    pub fn add_endorsements(&mut self, source: SourceId, endorsements: &[Endorsement]) {
        let Ok(at) = self.sources.binary_search_by_key(&source, |entry| entry.id) else { return };
        for Endorsement { signing_key: Hex(key), signature: Hex(signature) } in endorsements {
            let is_known = self.sources.get(at).is_some_and(|entry| entry.endorsements.get(key) == Some(signature));
            let is_valid = |it: &VerifyingKey| it.verifies(&self.endorsement_message(source, key), signature);
            if !is_known
                && self.authority().is_some_and(is_valid)
                && let Ok(signer) = VerifyingKey::new(self.profile, key.clone())
                && let Some(entry) = self.sources.get_mut(at)
            {
                entry.signers.extend(Some(signer).filter(|signer| !entry.signers.contains(signer)));
                entry.endorsements.insert(key.clone(), signature.clone());
            }
        }
    }

    /// The source's signing keys that have a valid endorsement by the authority derived from `opened`.
    pub fn endorsed_signers(&self, source: SourceId, opened: &OpenKeyring) -> Vec<VerifyingKey> {
        let entry = self.sources.iter().find(|entry| entry.id == source);
        let Some((entry, key)) = entry.zip(self.authority_key(opened).ok()) else { return Vec::new() };
        let is_endorsed = |signer: &&VerifyingKey| {
            let message = self.endorsement_message(source, signer.as_bytes());
            entry.endorsements.get(signer.as_bytes()).is_some_and(|it| key.verifying_key().verifies(&message, it))
        };
        entry.signers.iter().filter(is_endorsed).cloned().collect()
    }

    pub(super) fn authority_key(&self, opened: &OpenKeyring) -> Result<SigningKey, KeyringError> {
        let epoch = if self.is_certified() { self.newest_epoch() } else { self.first_epoch() };
        self.authority_of(opened.private(epoch.ok_or(KeyringError::Damaged { what: "no epoch" })?)?)
    }

    pub(super) fn authority_of(&self, epoch: &EpochPrivateKey) -> Result<SigningKey, KeyringError> {
        let seed = Zeroizing::new(KeyedHash::new(self.profile, epoch.expose()).digest(AUTHORITY_INFO));
        Ok(SigningKey::from_seed(self.profile, &seed)?)
    }

    fn keys_message(&self, revision: u64) -> Vec<u8> {
        let mut message = [KEYS_INFO, &[profile_byte(self.profile)], &self.domain.0, &revision.to_be_bytes()].concat();
        for epoch in &self.epochs {
            message.extend_from_slice(&epoch.public.epoch().0.to_be_bytes());
            message.extend_from_slice(epoch.public.as_bytes());
            message.extend_from_slice(&(epoch.wraps.len() as u64).to_be_bytes());
            for wrap in &epoch.wraps {
                let region = wrap.region.as_deref().unwrap_or_default();
                for text in [&wrap.service.0, &wrap.service_id, &wrap.jurisdiction, region] {
                    put_bytes(&mut message, text.as_bytes());
                }
                put_bytes(&mut message, &wrap.ciphertext);
                message.push(wrap.is_superseded.into());
            }
        }
        match &self.succession {
            Some(succession) => succession.message(&message),
            None => message,
        }
    }

    fn endorsement_message(&self, source: SourceId, signer: &[u8]) -> Vec<u8> {
        [ENDORSEMENT_INFO, &[profile_byte(self.profile)], &self.domain.0, &source.0, signer].concat()
    }
}
