//! The keyring: one small document with the keys that are needed to read a home domain's snapshots. It holds:
//!
//! - Each epoch's key pair. The private key is wrapped once for each jurisdiction in which it must be recoverable, and
//!   also for escrow. A wrap decrypts only for the domain, epoch, public key and jurisdiction that it was made for.
//! - Each source's id key, encrypted with HPKE to an epoch's public key. An agent therefore needs only public keys to
//!   register a source. The id key decrypts only for its own domain and source.
//! - Each source's public signing keys. They are not encrypted, so manifest heads can be verified without any secret.
//!
//! Every depot that holds the domain's packs stores the keyring as `keys/<domain>.keyring`. The file is replaced
//! atomically by a durable rename.
//!
//! Epochs and sources are never removed, because packs are immutable and still need their keys. Only a newer signed
//! revision of the keyring can replace wraps (`signed.rs`). Revoking a recovery key adds an epoch (`succession.rs`).

mod document;
mod merge;
mod recipients;
mod signed;
mod succession;

use std::collections::BTreeMap;

pub use signed::{Authenticity, Endorsement, KeyInfo};
use signed::{SIGNED_MARK, Signature};
use succession::Succession;
use zeroize::Zeroizing;

use super::keys::WrapKind;
use super::scope::profile_byte;
use super::{
    EpochNumber, EpochPrivateKey, EpochPublicKey, KeyService, KeyServiceError, OpeningKey, OpensDataKeys, SealError,
    ServiceKind, VerifyingKey, WrappedKey, hpke,
};
use crate::digest::{CipherSuite, IdKey};
use crate::entropy::Entropy;
use crate::error::Code;
use crate::id::{DomainId, KeyId, SourceId};

const ID_KEY_INFO: &[u8] = b"strongroom v1 id key";

/// A keyring can't be read or used.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    /// The document is not a Strongroom keyring.
    #[error("not a keyring")]
    NotAKeyring,
    /// A later version of the format.
    #[error("keyring of unknown version {found}")]
    UnknownVersion {
        /// The version that the document states.
        found: u64,
    },
    /// The document does not follow the format.
    #[error("the keyring is damaged: {what}")]
    Damaged {
        /// What is wrong.
        what: &'static str,
    },
    /// The given recovery key has not wrapped the private key of any epoch in this keyring.
    #[error("the {kind} key {id} can't decrypt any epoch of this keyring")]
    WrongKey {
        /// The kind of service that was tried.
        kind: ServiceKind,
        /// The name of the key that was tried.
        id: String,
    },
    /// The source is not registered in this keyring.
    #[error("source {source_id} is not in the keyring")]
    UnknownSource {
        /// The requested source.
        source_id: SourceId,
    },
    /// The source is registered already; its id key never changes.
    #[error("source {source_id} is already in the keyring")]
    SourceExists {
        /// The source to be registered.
        source_id: SourceId,
    },
    /// A keyring needs at least one key service.
    #[error("no key service to wrap for")]
    NoRecovery,
    /// Encryption or decryption failed.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A key service failed.
    #[error(transparent)]
    Service(#[from] KeyServiceError),
}

impl KeyringError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::NotAKeyring | Self::UnknownVersion { .. } => Code::UnknownFormat,
            Self::Damaged { .. } => Code::Damaged,
            Self::WrongKey { .. } => Code::WrongKey,
            Self::Service(error) => error.code(),
            Self::UnknownSource { .. } => Code::NotFound,
            Self::SourceExists { .. } | Self::NoRecovery => Code::Internal,
            Self::Seal(error) => error.code(),
        }
    }
}

/// A recovery key's service, and the jurisdiction in which that key is used to restore.
pub struct Recovery<'a> {
    /// The recovery jurisdiction, as policies name it; `escrow` for an offline key.
    pub jurisdiction: &'a str,
    /// The service that holds the recovery key.
    pub service: &'a dyn KeyService,
}

/// One wrap of an epoch's private key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Wrap {
    service: ServiceKind,
    service_id: String,
    jurisdiction: String,
    ciphertext: Vec<u8>,
    region: Option<String>,
    is_superseded: bool,
}

impl Wrap {
    fn is_by(&self, kind: &ServiceKind, id: &str) -> bool {
        self.service == *kind && self.service_id == id
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Epoch {
    public: EpochPublicKey,
    wraps: Vec<Wrap>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Source {
    id: SourceId,
    epoch: EpochNumber,
    id_key: hpke::Sealed,
    signers: Vec<VerifyingKey>,
    /// The authority's signature for each endorsed signing key.
    endorsements: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A home domain's public keys and wrapped private keys. The keyring alone is enough to encrypt; decryption also needs
/// a recovery key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyring {
    profile: CipherSuite,
    domain: DomainId,
    epochs: Vec<Epoch>,
    sources: Vec<Source>,
    signature: Option<Signature>,
    succession: Option<Box<Succession>>,
}

impl Keyring {
    /// Creates the keyring of a new domain, with its first epoch.
    pub fn create(
        profile: CipherSuite,
        domain: DomainId,
        recoveries: &[Recovery<'_>],
        entropy: &dyn Entropy,
    ) -> Result<Self, KeyringError> {
        let mut keyring =
            Self { profile, domain, epochs: Vec::new(), sources: Vec::new(), signature: None, succession: None };
        keyring.rotate(recoveries, entropy)?;
        Ok(keyring)
    }

    /// Creates the keyring of a new domain, and chooses the domain's id. That of a FIPS domain identifies its root key.
    #[doc(hidden)]
    pub fn create_domain(
        profile: CipherSuite,
        recoveries: &[Recovery<'_>],
        entropy: &dyn Entropy,
    ) -> Result<Self, KeyringError> {
        let private = EpochPrivateKey::generate(profile, EpochNumber(1), entropy)?;
        let domain = match profile {
            CipherSuite::Fips => super::possession::domain_of(&private)?,
            CipherSuite::Blake3 => DomainId(crate::entropy::random_array(entropy).map_err(SealError::from)?),
        };
        let mut keyring =
            Self { profile, domain, epochs: Vec::new(), sources: Vec::new(), signature: None, succession: None };
        keyring.add_epoch(&private, recoveries)?;
        Ok(keyring)
    }

    /// Adds an epoch, under which all new packs are encrypted. Old packs stay readable.
    pub fn rotate(
        &mut self,
        recoveries: &[Recovery<'_>],
        entropy: &dyn Entropy,
    ) -> Result<EpochPublicKey, KeyringError> {
        if self.is_certified() && !recoveries.is_empty() {
            return Err(KeyringError::Damaged { what: "an epoch without a certificate" });
        }
        self.add_epoch(&self.next_epoch(entropy)?, recoveries)
    }

    fn add_epoch(
        &mut self,
        private: &EpochPrivateKey,
        recoveries: &[Recovery<'_>],
    ) -> Result<EpochPublicKey, KeyringError> {
        if recoveries.is_empty() {
            return Err(KeyringError::NoRecovery);
        }
        let public = private.public().clone();
        let mut wraps = Vec::with_capacity(recoveries.len());
        for Recovery { jurisdiction, service } in recoveries {
            let context = self.wrap_context(&public, jurisdiction);
            wraps.push(Wrap {
                service: service.kind(),
                service_id: service.id(),
                jurisdiction: (*jurisdiction).into(),
                ciphertext: service.wrap(&context, private.expose().as_slice())?,
                region: None,
                is_superseded: false,
            });
        }
        self.epochs.push(Epoch { public: public.clone(), wraps });
        Ok(public)
    }

    fn next_epoch(&self, entropy: &dyn Entropy) -> Result<EpochPrivateKey, KeyringError> {
        let number =
            self.epoch_number().0.checked_add(1).ok_or(KeyringError::Damaged { what: "the last epoch's number" })?;
        Ok(EpochPrivateKey::generate(self.profile, EpochNumber(number), entropy)?)
    }

    /// Whether `other` has every wrapped private key of this keyring, so that it opens with the same recovery keys.
    #[doc(hidden)]
    pub fn keeps_wraps_in(&self, other: &Self) -> bool {
        self.epochs.iter().all(|epoch| {
            let others = || other.epochs.iter().filter(|it| it.public == epoch.public).flat_map(|it| &it.wraps);
            epoch.wraps.iter().all(|wrap| {
                others().any(|it| it.is_by(&wrap.service, &wrap.service_id) && it.ciphertext == wrap.ciphertext)
            })
        })
    }

    /// The number of the newest epoch.
    pub fn epoch_number(&self) -> EpochNumber {
        self.newest_epoch().map_or(EpochNumber(0), EpochPublicKey::epoch)
    }

    /// Decrypts a message that was encrypted to any of the keyring's epochs.
    pub fn decrypt_message(
        &self,
        keys: &dyn OpensDataKeys,
        context: &[u8],
        encrypted: &[u8],
    ) -> Result<Vec<u8>, SealError> {
        let mut attempts =
            self.epochs.iter().rev().map(|it| super::decrypt_message(&it.public, keys, context, encrypted));
        let newest = attempts.next().unwrap_or(Err(SealError::BadKey { what: "a keyring without an epoch" }));
        newest.or_else(|error| attempts.find_map(Result::ok).ok_or(error))
    }

    /// The cipher suite of the domain.
    pub const fn profile(&self) -> CipherSuite {
        self.profile
    }

    /// The domain.
    pub const fn domain(&self) -> DomainId {
        self.domain
    }

    /// The public key that new packs are encrypted to.
    pub fn newest_epoch(&self) -> Option<&EpochPublicKey> {
        self.epochs.last().map(|epoch| &epoch.public)
    }

    /// The public key of the first epoch, which permanently identifies the domain's keys.
    pub fn first_epoch(&self) -> Option<&EpochPublicKey> {
        self.epochs.first().map(|epoch| &epoch.public)
    }

    /// The recovery jurisdictions of an epoch, each with the kind and name of the service that can unwrap its key.
    pub fn recoveries(&self, epoch: EpochNumber) -> Vec<(&str, &ServiceKind, &str)> {
        let found = self.epochs.iter().find(|entry| entry.public.epoch() == epoch);
        let wraps = found.map_or_default(|entry| entry.wraps.as_slice());
        wraps.iter().map(|wrap| (wrap.jurisdiction.as_str(), &wrap.service, wrap.service_id.as_str())).collect()
    }

    /// Registers a source. Stores its id key, encrypted to the newest epoch's public key, and the public key that
    /// verifies its manifest heads.
    pub fn register_source(
        &mut self,
        source: SourceId,
        id_key: &IdKey,
        signer: &VerifyingKey,
        entropy: &dyn Entropy,
    ) -> Result<(), KeyringError> {
        if self.sources.iter().any(|entry| entry.id == source) {
            return Err(KeyringError::SourceExists { source_id: source });
        }
        let public = self.newest_epoch().ok_or(KeyringError::Damaged { what: "no epoch" })?.clone();
        let context = self.id_key_context(source);
        let id_key = hpke::seal(self.profile, public.as_bytes(), ID_KEY_INFO, &context, id_key.expose(), entropy)?;
        let (signers, endorsements) = (vec![signer.clone()], BTreeMap::new());
        self.sources.push(Source { id: source, epoch: public.epoch(), id_key, signers, endorsements });
        self.sources.sort_by_key(|entry| entry.id);
        Ok(())
    }

    /// The keyring that an agent uploads to depots: this keyring's epochs, and one newly registered source.
    pub fn for_source(
        &self,
        source: SourceId,
        id_key: &IdKey,
        signer: &VerifyingKey,
        entropy: &dyn Entropy,
    ) -> Result<Self, KeyringError> {
        let mut own = self.without_sources();
        own.register_source(source, id_key, signer, entropy)?;
        Ok(own)
    }

    /// A copy of the keyring with only this source; `None` if the source is not registered.
    pub fn part_of(&self, source: SourceId) -> Option<Self> {
        let own = self.sources.iter().find(|entry| entry.id == source)?.clone();
        Some(Self { sources: vec![own], ..self.without_sources() })
    }

    /// A copy without sources, which holds only what is needed to encrypt for the domain.
    #[must_use]
    pub fn without_sources(&self) -> Self {
        let (epochs, signature) = (self.epochs.clone(), self.signature.clone());
        Self {
            profile: self.profile,
            domain: self.domain,
            epochs,
            sources: Vec::new(),
            signature,
            succession: self.succession.clone(),
        }
    }

    /// Adds another signing key of a source, after its host was replaced.
    pub fn add_signer(&mut self, source: SourceId, signer: &VerifyingKey) -> Result<(), KeyringError> {
        let entry = self.sources.iter_mut().find(|entry| entry.id == source);
        let entry = entry.ok_or(KeyringError::UnknownSource { source_id: source })?;
        if !entry.signers.contains(signer) {
            entry.signers.push(signer.clone());
        }
        Ok(())
    }

    /// The registered sources.
    pub fn sources(&self) -> impl Iterator<Item = SourceId> + '_ {
        self.sources.iter().map(|entry| entry.id)
    }

    /// The keys that are registered to sign a source's manifest heads.
    pub fn signers(&self, source: SourceId) -> &[VerifyingKey] {
        self.sources.iter().find(|entry| entry.id == source).map_or(&[], |entry| &entry.signers)
    }

    /// Unwraps the private key of every epoch that this key service can decrypt. Returns [`KeyringError::WrongKey`] if
    /// no wrap names the service.
    ///
    /// A depot or an agent may have added invalid wraps. A wrap that fails to decrypt is therefore skipped, and its
    /// error is returned only if no wrap decrypts. An unreachable service is an immediate error.
    pub fn open(&self, service: &dyn KeyService) -> Result<OpenKeyring, KeyringError> {
        let (kind, id) = (service.kind(), service.id());
        let wraps = || self.epochs.iter().flat_map(|epoch| &epoch.wraps);
        // A provider's key can be configured under a name that the keyring doesn't list, such as the address of a
        // replica. In that case, try every wrap made by this kind of provider.
        let is_named = kind == ServiceKind::key_file() || wraps().any(|wrap| wrap.is_by(&kind, &id));
        let is_candidate = |wrap: &&Wrap| wrap.service == kind && (wrap.service_id == id || !is_named);
        let (mut epochs, mut failure, mut key, mut is_marked) = (BTreeMap::new(), None, None, false);
        for Epoch { public, wraps } in &self.epochs {
            for wrap in wraps.iter().filter(is_candidate) {
                match self.open_wrap(service, public, wrap) {
                    Ok((private, has_mark)) => {
                        epochs.insert(public.id(), private);
                        key.get_or_insert_with(|| KeyInfo::from(wrap));
                        is_marked |= has_mark;
                        break;
                    }
                    Err(error @ KeyringError::Service(KeyServiceError::Unavailable { .. })) => return Err(error),
                    Err(KeyringError::Service(KeyServiceError::Damaged { .. })) if !is_named => {}
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }
        let key = key.ok_or_else(|| failure.unwrap_or(KeyringError::WrongKey { kind, id }))?;
        let mut opened = OpenKeyring { epochs, key, is_marked };
        self.open_later_epochs(service, &mut opened)?;
        Ok(opened)
    }

    /// Decrypts a wrap. Returns the epoch's private key, and whether the wrap contains `SIGNED_MARK`, which shows that
    /// it was made for a signed keyring.
    fn open_wrap(
        &self,
        service: &dyn KeyService,
        public: &EpochPublicKey,
        wrap: &Wrap,
    ) -> Result<(EpochPrivateKey, bool), KeyringError> {
        let plain =
            unwrap_listed(service, &wrap.service_id, &self.wrap_context(public, &wrap.jurisdiction), &wrap.ciphertext)?;
        let marked = plain.split_first_chunk::<32>().filter(|(_, mark)| *mark == [SIGNED_MARK]);
        let private = marked.map_or(plain.as_slice(), |(private, _)| private);
        Ok((EpochPrivateKey::from_parts(public.clone(), private)?, marked.is_some()))
    }

    /// Decrypts a source's id key with an opened keyring.
    pub fn id_key(&self, source: SourceId, opened: &OpenKeyring) -> Result<IdKey, KeyringError> {
        let entry = self.sources.iter().find(|entry| entry.id == source);
        let entry = entry.ok_or(KeyringError::UnknownSource { source_id: source })?;
        let epoch = self.epochs.iter().find(|epoch| epoch.public.epoch() == entry.epoch);
        let public = &epoch.ok_or(KeyringError::Damaged { what: "a source of a missing epoch" })?.public;
        let bytes = opened.private(public)?.open(ID_KEY_INFO, &self.id_key_context(source), &entry.id_key)?;
        let bytes: Zeroizing<[u8; 32]> =
            Zeroizing::new(bytes.as_slice().try_into().map_err(|_| KeyringError::Damaged { what: "an id key" })?);
        Ok(IdKey::from_bytes(*bytes))
    }

    fn wrap_context(&self, public: &EpochPublicKey, jurisdiction: &str) -> Vec<u8> {
        let mut context = b"strongroom v1 epoch private key".to_vec();
        context.push(profile_byte(self.profile));
        context.extend_from_slice(&self.domain.0);
        context.extend_from_slice(&public.epoch().0.to_be_bytes());
        context.extend_from_slice(public.as_bytes());
        context.extend_from_slice(jurisdiction.as_bytes());
        context
    }

    fn id_key_context(&self, source: SourceId) -> Vec<u8> {
        [&[profile_byte(self.profile)], &self.domain.0[..], &source.0[..]].concat()
    }
}

/// Unwraps a secret from the keyring. `id` is the name of the wrapping key, as the keyring lists it.
fn unwrap_listed(
    service: &dyn KeyService,
    id: &str,
    context: &[u8],
    wrapped: &[u8],
) -> Result<Zeroizing<Vec<u8>>, KeyServiceError> {
    if service.id() == id { service.unwrap_named(context, wrapped) } else { service.unwrap(context, wrapped) }
}

/// The unwrapped private keys of a domain's epochs, held while a key provider or the `rescue` command needs them.
#[derive(Clone)]
pub struct OpenKeyring {
    epochs: BTreeMap<KeyId, EpochPrivateKey>,
    key: KeyInfo,
    /// Whether any decrypted wrap contained `SIGNED_MARK`. If so, the keyring must have a signature.
    is_marked: bool,
}

impl OpenKeyring {
    /// The key that unwrapped the keyring.
    pub const fn key(&self) -> &KeyInfo {
        &self.key
    }

    fn private(&self, public: &EpochPublicKey) -> Result<&EpochPrivateKey, SealError> {
        self.epochs.get(&public.id()).ok_or(SealError::WrongKey { needed: public.id() })
    }
}

impl OpensDataKeys for OpenKeyring {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        let key = self.epochs.get(&wrapped.key_id).filter(|_| wrapped.kind == WrapKind::Epoch);
        key.ok_or(SealError::WrongKey { needed: wrapped.key_id })?.open_data_key(wrapped, context)
    }
}

#[cfg(test)]
mod tests;
