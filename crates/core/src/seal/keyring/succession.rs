//! Certified keyrings, in which revoking a recovery key starts a new epoch with a new authority.
//!
//! A certificate chain lets anyone verify the current authority without a secret. The first epoch's private key
//! certifies the first authority. Each authority then certifies the next epoch and that epoch's authority.
//!
//! A current recovery key can decrypt all epochs:
//!
//! 1. The recovery key unwraps its *recipient*, a key pair that the keyring stores for it.
//! 2. The recipient decrypts the newest epoch's private key.
//! 3. Each epoch's private key decrypts that of the previous epoch.

use serde::{Deserialize, Serialize};

use super::recipients::RecipientKey;
use super::{Epoch, KeyInfo, Keyring, KeyringError, OpenKeyring};
use crate::codec::{Hex, put_bytes};
use crate::entropy::Entropy;
use crate::merkle::labelled_hash;
use crate::seal::scope::profile_byte;
use crate::seal::{EpochPrivateKey, EpochPublicKey, KeyService, VerifyingKey, hpke, possession};

const KEYS_INFO: &[u8] = b"strongroom v3 keyring";
const CERTIFICATE_INFO: &[u8] = b"strongroom v3 authority";
const EPOCH_INFO: &[u8] = b"strongroom v3 epoch private key";

/// The extra fields of a certified keyring, which is a signed keyring with a certificate chain for its authorities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Succession {
    /// The certificate chain of the authorities, with one link for each epoch.
    pub(super) links: Vec<Link>,
    pub(super) recipients: Vec<RecipientKey>,
    /// Whether a recovery key was removed after the newest epoch started.
    needs_new_epoch: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Link {
    authority: Hex,
    /// The signature that certifies this epoch's authority. The previous epoch's authority signs it, except that the
    /// first epoch's own private key, or the domain's root key, signs the first.
    certificate: Hex,
    /// The previous epoch's private key, encrypted to this epoch's public key; empty for the first epoch.
    previous_epoch: Hex,
}

impl Succession {
    /// Builds the message that the authority signs: `keys`, followed by this struct's fields. `keys` is the message
    /// that would be signed if the keyring had no certificates.
    pub(super) fn message(&self, keys: &[u8]) -> Vec<u8> {
        let mut message = KEYS_INFO.to_vec();
        put_bytes(&mut message, keys);
        for field in self.links.iter().flat_map(|it| [&it.authority, &it.certificate, &it.previous_epoch]) {
            put_bytes(&mut message, &field.0);
        }
        message.push(self.needs_new_epoch.into());
        message.extend(self.recipients.iter().flat_map(RecipientKey::encoded));
        message
    }
}

impl Keyring {
    /// Whether the keyring's authority can be verified with the first epoch's public key alone.
    pub const fn is_certified(&self) -> bool {
        self.succession.is_some()
    }

    /// Certifies the authority of each epoch that has no certificate yet. The keyring must be signed afterwards.
    pub fn certify(&mut self, opened: &OpenKeyring, entropy: &dyn Entropy) -> Result<(), KeyringError> {
        let mut links = Vec::new();
        let predecessors = std::iter::once(None).chain(self.epochs.iter().map(Some));
        for (Epoch { public, .. }, previous) in self.epochs.iter().zip(predecessors).skip(self.links().len()) {
            let private = opened.private(public)?;
            let authority = self.authority_of(private)?.verifying_key().as_bytes().to_vec();
            let message = self.certificate_message(public, &authority);
            let (certificate, previous_epoch) = match previous.map(|it| opened.private(&it.public)).transpose()? {
                None => (possession::prove(self.domain, private, &message)?, Vec::new()),
                Some(previous) => (
                    self.authority_of(previous)?.sign(&message)?.to_vec(),
                    self.encrypt_epoch(previous, public.as_bytes(), entropy)?,
                ),
            };
            links.push(Link {
                authority: Hex(authority),
                certificate: Hex(certificate),
                previous_epoch: Hex(previous_epoch),
            });
        }
        self.succession.get_or_insert_default().links.extend(links);
        Ok(())
    }

    /// Adds an epoch that the current recovery keys can decrypt. Each recovery key must already have a recipient: a key
    /// pair to which the epoch's private key is encrypted. The keyring must be signed afterwards.
    pub fn start_epoch(&mut self, opened: &mut OpenKeyring, entropy: &dyn Entropy) -> Result<(), KeyringError> {
        if !self.keys_without_recipient().is_empty() {
            return Err(KeyringError::NoRecovery);
        }
        let (private, mut next) = (self.next_epoch(entropy)?, self.clone());
        let succession = next.succession.get_or_insert_default();
        succession.needs_new_epoch = false;
        for recipient in &mut succession.recipients {
            recipient.newest_epoch = Hex(self.encrypt_epoch(&private, &recipient.public_key.0, entropy)?);
        }
        next.epochs.push(Epoch { public: private.public().clone(), wraps: Vec::new() });
        opened.epochs.insert(private.public().id(), private);
        next.certify(opened, entropy)?;
        *self = next;
        Ok(())
    }

    /// Whether a revoked key still decrypts the newest epoch.
    pub fn needs_new_epoch(&self) -> bool {
        self.succession.as_ref().is_some_and(|it| it.needs_new_epoch)
    }

    pub(super) fn record_revocation(&mut self, key: &KeyInfo) {
        if self.keys().iter().any(|it| it.is_same(key))
            && let Some(succession) = &mut self.succession
        {
            succession.needs_new_epoch = true;
        }
    }

    /// The fingerprint of the authority that the keyring names, in hexadecimal.
    pub fn fingerprint(&self) -> Option<String> {
        self.authority().map(|it| self.fingerprint_of(it.as_bytes()))
    }

    /// Whether the keyring is signed by the authority with this fingerprint, or by a successor of that authority.
    pub fn is_signed_under(&self, fingerprint: &str) -> bool {
        self.authorities().any(|it| self.fingerprint_of(it) == fingerprint) && self.has_valid_signature()
    }

    /// Whether `epoch` is the keyring's newest epoch, or is an earlier epoch that a valid certificate chain links to
    /// the newest.
    pub fn continues(&self, epoch: &EpochPublicKey) -> bool {
        self.newest_epoch() == Some(epoch)
            || (self.is_certified() && self.epochs.iter().any(|it| it.public == *epoch) && self.has_valid_signature())
    }

    fn fingerprint_of(&self, authority: &[u8]) -> String {
        hex::encode(labelled_hash(self.profile, "keyring authority", authority))
    }

    /// Whether a root key has certified the first authority.
    pub(super) fn has_root_key(&self) -> bool {
        self.links().first().is_some_and(|it| possession::has_root_key(self.profile, &it.certificate.0))
    }

    fn links(&self) -> &[Link] {
        self.succession.as_ref().map_or(&[], |it| &it.links)
    }

    /// The public keys of the keyring's past and present authorities.
    pub(super) fn authorities(&self) -> impl Iterator<Item = &[u8]> {
        let uncertified = self.authority().filter(|_| !self.is_certified()).map(VerifyingKey::as_bytes);
        self.links().iter().map(|it| it.authority.0.as_slice()).chain(uncertified)
    }

    /// Whether the certificates, if any, form a valid chain from the first epoch to the authority that the keyring
    /// names.
    pub(super) fn has_valid_certificates(&self) -> bool {
        let mut issuer: Option<VerifyingKey> = None;
        for (Epoch { public, .. }, Link { authority, certificate, .. }) in self.epochs.iter().zip(self.links()) {
            let message = self.certificate_message(public, &authority.0);
            let is_valid = match &issuer {
                Some(issuer) => issuer.verifies(&message, &certificate.0),
                None => possession::verifies(self.domain, public, &message, &certificate.0),
            };
            issuer = VerifyingKey::new(self.profile, authority.0.clone()).ok();
            if !is_valid || issuer.is_none() {
                return false;
            }
        }
        !self.is_certified() || issuer.as_ref() == self.authority()
    }

    /// Decrypts the private keys of the epochs that have no wraps, newest first: each epoch's key decrypts the previous
    /// epoch's key. A corrupt entry is not an error here, because it makes the keyring's signature check fail.
    pub(super) fn open_later_epochs(
        &self,
        service: &dyn KeyService,
        opened: &mut OpenKeyring,
    ) -> Result<(), KeyringError> {
        if self.epochs.iter().all(|it| opened.private(&it.public).is_ok()) {
            return Ok(());
        }
        let Some(recipient) = self.recipient_of(opened.key()) else { return Ok(()) };
        let Some(mut secret) = self.unwrap_recipient(service, recipient)? else { return Ok(()) };
        let mut encrypted = &recipient.newest_epoch;
        for (Epoch { public, .. }, link) in self.epochs.iter().zip(self.links()).rev() {
            let Some(private) = self.decrypt_epoch(public, &secret, &encrypted.0) else { break };
            (secret, encrypted) = (private.expose().to_vec().into(), &link.previous_epoch);
            opened.epochs.entry(public.id()).or_insert(private);
        }
        Ok(())
    }

    pub(super) fn encrypt_epoch(
        &self,
        epoch: &EpochPrivateKey,
        to: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, KeyringError> {
        let context = self.epoch_context(epoch.public());
        let sealed = hpke::seal(self.profile, to, EPOCH_INFO, &context, epoch.expose().as_slice(), entropy)?;
        Ok([sealed.enc, sealed.ciphertext].concat())
    }

    fn decrypt_epoch(&self, public: &EpochPublicKey, secret: &[u8], encrypted: &[u8]) -> Option<EpochPrivateKey> {
        let (enc, ciphertext) = encrypted.split_at_checked(hpke::enc_len(self.profile))?;
        let sealed = hpke::Sealed { enc: enc.to_vec(), ciphertext: ciphertext.to_vec() };
        let private = hpke::open(self.profile, secret, EPOCH_INFO, &self.epoch_context(public), &sealed).ok()?;
        EpochPrivateKey::from_parts(public.clone(), &private).ok()
    }

    fn epoch_context(&self, epoch: &EpochPublicKey) -> Vec<u8> {
        [[profile_byte(self.profile)].as_slice(), &self.domain.0, &epoch.epoch().0.to_be_bytes(), epoch.as_bytes()]
            .concat()
    }

    fn certificate_message(&self, epoch: &EpochPublicKey, authority: &[u8]) -> Vec<u8> {
        [CERTIFICATE_INFO, &self.epoch_context(epoch), authority].concat()
    }
}
