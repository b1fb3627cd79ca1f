//! Policy locks: a source's rules and the depots' jurisdictions, signed with a key that the coordinator never has.
//!
//! The signature covers `strongroom v1 policy lock`, a zero byte, and the JSON text of the [`Lock`] as it is stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, KeyId, SourceId};
use strongroom_core::seal::{SigningKey, VerifyingKey};

use crate::rules::{Location, Policy};

const LABEL: &[u8] = b"strongroom v1 policy lock\0";

/// The longest text of a lock: enough for about a thousand depots.
pub const LOCK_BYTES_MAX: usize = 128 * 1024;

/// What is signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The source.
    pub source: SourceId,
    /// Starts at 1, and increases with each signature.
    pub version: u64,
    /// The rules.
    pub policy: Policy,
    /// All depots of the cluster. No other depot may store the source.
    pub depots: BTreeMap<DepotId, LockedDepot>,
}

/// A depot in a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedDepot {
    /// Its name.
    pub name: String,
    /// Its site.
    pub site: String,
    /// The site's jurisdiction.
    pub location: Location,
}

/// A lock with its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedLock {
    /// The lock as JSON.
    pub text: String,
    /// The public key, in hexadecimal digits.
    pub key: String,
    /// The signature, in hexadecimal digits.
    pub signature: String,
}

/// Why a lock is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LockFault {
    /// Malformed, too long, wrongly signed, or for another source.
    #[error("the policy lock is invalid")]
    Invalid,
    /// Signed by another key than the accepted one.
    #[error("the policy lock is signed by a different key")]
    OtherKey,
    /// Different from the accepted one, and not newer.
    #[error("the policy lock is not newer than the accepted version")]
    NotNewer,
    /// There is none, although one was accepted.
    #[error("the policy lock is missing")]
    Missing,
}

impl Lock {
    /// Signs it.
    pub fn sign(&self, key: &SigningKey) -> Result<SignedLock, LockFault> {
        let text = serde_json::to_string(self).ok().filter(|text| text.len() <= LOCK_BYTES_MAX);
        let text = text.ok_or(LockFault::Invalid)?;
        let signature = key.sign(&[LABEL, text.as_bytes()].concat()).map_err(|_| LockFault::Invalid)?;
        Ok(SignedLock { text, key: hex::encode(key.verifying_key().as_bytes()), signature: hex::encode(signature) })
    }
}

impl SignedLock {
    fn verifying_key(&self) -> Option<VerifyingKey> {
        VerifyingKey::read(&hex::decode(&self.key).ok()?).ok()
    }

    /// The id of its key.
    pub fn key_id(&self) -> Option<KeyId> {
        self.verifying_key().map(|key| key.id())
    }

    /// Its contents, for a lock that was verified before it was stored.
    pub fn contents(&self) -> Result<Lock, LockFault> {
        serde_json::from_str(&self.text).map_err(|_| LockFault::Invalid)
    }

    /// Its contents, if its own key signed them for this source.
    pub fn verify(&self, source: SourceId) -> Result<Lock, LockFault> {
        let signed = self.verifying_key().zip(hex::decode(&self.signature).ok());
        let is_signed = self.text.len() <= LOCK_BYTES_MAX
            && signed.is_some_and(|(key, signature)| key.verifies(&[LABEL, self.text.as_bytes()].concat(), &signature));
        is_signed.then(|| self.contents().ok()).flatten().filter(|lock| lock.source == source).ok_or(LockFault::Invalid)
    }

    /// Its contents, if it may replace the accepted lock: the key is the same, and the version is newer.
    pub fn verify_after(&self, source: SourceId, accepted: Option<&Self>) -> Result<Lock, LockFault> {
        let lock = self.verify(source)?;
        match accepted {
            Some(accepted) if accepted.key != self.key => Err(LockFault::OtherKey),
            Some(accepted) if accepted.contents()?.version >= lock.version => Err(LockFault::NotNewer),
            _ => Ok(lock),
        }
    }
}
