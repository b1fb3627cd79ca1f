//! Gives each recovery key a key pair, called its *recipient*. A new epoch's private key is encrypted to the
//! recipient's public key, so the recovery key itself can stay offline.

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{KeyInfo, Keyring, KeyringError, OpenKeyring, unwrap_listed};
use crate::codec::{Hex, put_bytes};
use crate::entropy::{Entropy, random_array};
use crate::seal::scope::profile_byte;
use crate::seal::{KeyService, KeyServiceError, SealError, ServiceKind, hpke};

const WRAP_INFO: &[u8] = b"strongroom v3 recipient private key";
const LIST_INFO: &[u8] = b"strongroom v3 recipients";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecipientKey {
    service: ServiceKind,
    service_id: String,
    pub(super) public_key: Hex,
    /// The private key that belongs to `public_key`, wrapped by the recovery key.
    private_key: Hex,
    /// The newest epoch's private key, encrypted to `public_key`.
    pub(super) newest_epoch: Hex,
}

/// A signed list of a new domain's recipients (one key pair per recovery key). The list is a separate document, because
/// a new keyring is unsigned and that format has no field for recipients.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RecipientList {
    recipients: Vec<RecipientKey>,
    signature: Hex,
}

impl RecipientKey {
    fn is_of(&self, kind: &ServiceKind, id: &str) -> bool {
        self.service == *kind && self.service_id == id
    }

    /// Encodes all fields, for inclusion in a message that is to be signed.
    pub(super) fn encoded(&self) -> Vec<u8> {
        let Self { service, service_id, public_key, private_key, newest_epoch } = self;
        let mut encoded = Vec::new();
        for field in [service.0.as_bytes(), service_id.as_bytes(), &public_key.0, &private_key.0, &newest_epoch.0] {
            put_bytes(&mut encoded, field);
        }
        encoded
    }
}

fn list_message(recipients: &[RecipientKey]) -> Vec<u8> {
    LIST_INFO.iter().copied().chain(recipients.iter().flat_map(RecipientKey::encoded)).collect()
}

impl Keyring {
    /// The recovery keys that have no recipient (a key pair to which new epochs are encrypted). Before a new epoch can
    /// start, each of these keys must be available so that its recipient can be created.
    pub fn keys_without_recipient(&self) -> Vec<KeyInfo> {
        self.keys().into_iter().filter(|key| self.recipient_of(key).is_none()).collect()
    }

    /// Creates or replaces the recipient of the recovery key that opened the keyring. A recipient is a key pair to
    /// which new epochs are encrypted. The keyring must be signed afterwards.
    pub fn add_recipient(
        &mut self,
        opened: &OpenKeyring,
        service: &dyn KeyService,
        entropy: &dyn Entropy,
    ) -> Result<(), KeyringError> {
        let recipient = self.new_recipient(opened, service, entropy)?;
        self.certify(opened, entropy)?;
        self.remove_recipient(&recipient.service, &recipient.service_id);
        for epoch in self.epochs.iter_mut().skip(1) {
            epoch.wraps.retain(|wrap| !wrap.is_by(&recipient.service, &recipient.service_id));
        }
        self.succession.get_or_insert_default().recipients.push(recipient);
        Ok(())
    }

    /// Creates a recipient key pair for each recovery key in `services`, and returns the recipients as a signed
    /// document. The keyring is not changed.
    pub fn export_recipients(
        &self,
        services: &[&dyn KeyService],
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, KeyringError> {
        let (mut recipients, mut authority) = (Vec::new(), None);
        for service in services {
            let opened = self.open(*service)?;
            recipients.push(self.new_recipient(&opened, *service, entropy)?);
            authority = Some(self.authority_key(&opened)?);
        }
        let signature = Hex(authority.ok_or(KeyringError::NoRecovery)?.sign(&list_message(&recipients))?.to_vec());
        serde_json::to_vec_pretty(&RecipientList { recipients, signature })
            .map_err(|_| KeyringError::Damaged { what: "its recipients can't be written" })
    }

    /// Adds the recipient key pairs that this keyring lacks, from a document that [`Self::export_recipients`] wrote.
    /// The keyring must be signed afterwards.
    pub fn import_recipients(
        &mut self,
        opened: &OpenKeyring,
        json: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<(), KeyringError> {
        let authority = self.authority_key(opened)?;
        let is_signed =
            |it: &RecipientList| authority.verifying_key().verifies(&list_message(&it.recipients), &it.signature.0);
        let list = serde_json::from_slice(json).ok().filter(is_signed);
        let mut list = list.ok_or(KeyringError::Damaged { what: "its authority has not signed these recipients" })?;
        let lacking = self.keys_without_recipient();
        list.recipients.retain(|it| lacking.iter().any(|key| it.is_of(&key.kind, &key.id)));
        self.certify(opened, entropy)?;
        self.succession.get_or_insert_default().recipients.extend(list.recipients);
        Ok(())
    }

    fn new_recipient(
        &self,
        opened: &OpenKeyring,
        service: &dyn KeyService,
        entropy: &dyn Entropy,
    ) -> Result<RecipientKey, KeyringError> {
        let seed = Zeroizing::new(random_array::<32>(entropy).map_err(SealError::from)?);
        let pair = hpke::derive_key_pair(self.profile, &seed)?;
        let newest = opened.private(self.newest_epoch().ok_or(KeyringError::Damaged { what: "no epoch" })?)?;
        let recipient = RecipientKey {
            service: opened.key().kind.clone(),
            service_id: opened.key().id.clone(),
            private_key: Hex(service.wrap(&self.recipient_context(&pair.public), pair.private.as_slice())?),
            newest_epoch: Hex(self.encrypt_epoch(newest, &pair.public, entropy)?),
            public_key: Hex(pair.public),
        };
        // Check now that the recovery key decrypts the new wrap, because the recovery key may be offline when the wrap
        // is first needed.
        let is_proven =
            self.unwrap_recipient(service, &recipient)?.is_some_and(|it| it.as_slice() == pair.private.as_slice());
        is_proven.then_some(recipient).ok_or(KeyringError::Damaged { what: "a key does not decrypt its recipient" })
    }

    pub(super) fn recipient_of(&self, key: &KeyInfo) -> Option<&RecipientKey> {
        self.succession.as_ref()?.recipients.iter().find(|it| it.is_of(&key.kind, &key.id))
    }

    pub(super) fn remove_recipient(&mut self, kind: &ServiceKind, id: &str) {
        if let Some(succession) = &mut self.succession {
            succession.recipients.retain(|it| !it.is_of(kind, id));
        }
    }

    /// Unwraps the private key of `recipient` with the recovery key in `service`. Returns `None` if the wrap is
    /// corrupt.
    pub(super) fn unwrap_recipient(
        &self,
        service: &dyn KeyService,
        recipient: &RecipientKey,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, KeyServiceError> {
        let context = self.recipient_context(&recipient.public_key.0);
        match unwrap_listed(service, &recipient.service_id, &context, &recipient.private_key.0) {
            Err(KeyServiceError::Damaged { .. }) => Ok(None),
            unwrapped => unwrapped.map(Some),
        }
    }

    fn recipient_context(&self, public: &[u8]) -> Vec<u8> {
        [WRAP_INFO, &[profile_byte(self.profile)], &self.domain.0, public].concat()
    }
}
