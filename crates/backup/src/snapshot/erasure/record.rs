//! The content of an erasure, and its encryption.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::profile::Profile;
use strongroom_core::record::ClassSchema;
use strongroom_core::seal::{EpochNumber, EpochPublicKey, HostKey, Keyring, OpensDataKeys, encrypt_message};
use strongroom_masking::Masker;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::erasures::{ErasureEntry, ErasureList};

/// Starts an entry that is also encrypted to an epoch, because a revoked key knows the source's id key.
const EPOCH_PREFIX: &str = "epoch:";
const EPOCH_CONTEXT: &[u8] = b"strongroom v1 erasure";

/// The erasure of one person.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Erasure {
    /// Why it was added.
    pub reason: String,
    /// The name of the source's profile, for data that has none.
    pub profile: String,
    /// The record, or all records of an entity.
    pub records: Vec<ErasedRecord>,
}

/// One erased record. Apart from its key, it holds no value of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ErasedRecord {
    /// Its class.
    pub class: String,
    /// Its key, as in `CLASS:KEY`.
    pub key: String,
    /// The values of its key, as a change log has them.
    pub(super) key_values: Vec<String>,
    /// The columns that are masked, as they were named in its last snapshot.
    #[serde(default)]
    pub columns: Vec<String>,
    /// The class's other columns in that snapshot.
    #[serde(default)]
    pub(super) other_columns: Vec<String>,
    pub(super) personal: BTreeSet<String>,
    pub(super) secret: BTreeSet<String>,
    /// The first snapshot in which the key is known to be this person's.
    pub(super) first: u64,
    /// The last one.
    pub last: u64,
    /// Recognises the person elsewhere, because a source may reuse a key.
    #[serde(flatten)]
    pub(super) known: Fingerprint,
}

/// Keyed digests of personal values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    /// Those that identify a person: names, natural keys and e-mail addresses.
    pub(super) names: BTreeSet<u64>,
    /// All of them.
    pub(super) values: BTreeSet<u64>,
}

impl Fingerprint {
    /// Whether two records share a name, or half of their values.
    pub(super) fn is_same_person(&self, other: &Self) -> bool {
        let shared = self.values.intersection(&other.values).count();
        !self.names.is_disjoint(&other.values)
            || (shared > 0 && 2 * shared >= self.values.len().min(other.values.len()))
    }
}

/// A keyed digest of 48 bits.
pub(super) fn digest(ids: &IdFunctions, text: &str) -> u64 {
    let bytes = ids.blob(&[b"strongroom v1 erased value", text.as_bytes()].concat()).0;
    u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default()) >> 16
}

/// The key of the list. An agent can derive it too, and so applies erasures to its cache.
fn list_key(ids: &IdFunctions) -> HostKey {
    HostKey::new(ids.profile(), ids.blob(b"strongroom v1 erasures").0)
}

fn epoch_layer(entry: &ErasureEntry) -> Option<&str> {
    entry.encrypted.as_deref()?.strip_prefix(EPOCH_PREFIX)
}

/// Whether a list has entries that the id key alone does not decrypt.
pub fn needs_epoch_key(list: &ErasureList) -> bool {
    list.entries.iter().any(|entry| epoch_layer(entry).is_some())
}

/// Removes the encryption to an epoch wherever these keys can. The result must not be stored.
pub fn decrypt_epoch_layer(list: &mut ErasureList, keyring: &Keyring, keys: &dyn OpensDataKeys) {
    for entry in &mut list.entries {
        let outer = epoch_layer(entry).and_then(|digits| hex::decode(digits).ok());
        if let Some(inner) = outer.and_then(|it| keyring.decrypt_message(keys, EPOCH_CONTEXT, &it).ok()) {
            entry.encrypted = Some(hex::encode(inner));
        }
    }
}

impl ErasedRecord {
    /// `CLASS:KEY`.
    pub fn selector(&self) -> String {
        format!("{}:{}", self.class, self.key)
    }

    /// Marks its columns in a profile, which may be older than the erasure.
    pub(super) fn extend(&self, profile: &mut Profile) {
        let facts = profile.facts(&self.class);
        let rule = profile.classes.entry(self.class.clone()).or_default();
        rule.personal.get_or_insert_default().extend(self.personal.difference(&facts.personal).cloned());
        rule.secret.get_or_insert_default().extend(self.secret.difference(&facts.secret).cloned());
    }

    /// If a schema lacks a masked column, marks every unknown one, because the data may have moved there.
    pub(super) fn mark_renamed(&self, profile: &mut Profile, schema: &ClassSchema) {
        if self.columns.iter().all(|name| schema.column_ignoring_case(name).is_some()) {
            return;
        }
        let facts = profile.facts(&self.class);
        for name in schema.columns.iter().map(|it| &it.name) {
            let mut known = self.columns.iter().chain(&self.other_columns).chain(&facts.personal).chain(&facts.secret);
            if known.any(|it| it.eq_ignore_ascii_case(name)) {
                continue;
            }
            let marked = |is_secret: bool| {
                let mut marked = profile.clone();
                let rule = marked.classes.entry(self.class.clone()).or_default();
                let names = if is_secret { &mut rule.secret } else { &mut rule.personal };
                names.get_or_insert_default().push(name.clone());
                Masker::only_marked(&marked, &[schema]).is_ok().then_some(marked)
            };
            // A column whose type allows neither mark was not a masked one.
            if let Some(extended) = marked(false).or_else(|| marked(true)) {
                *profile = extended;
            }
        }
    }
}

impl Erasure {
    /// Whether both name the same record in some snapshot.
    pub fn is_of_same_person(&self, other: &Self) -> bool {
        let pair = self.records.first().zip(other.records.first());
        pair.is_some_and(|(a, b)| a.selector() == b.selector() && a.first.max(b.first) <= a.last.min(b.last))
    }

    /// The content of the entry with this id. `epoch` is the newest one of the source's key domain.
    pub fn encrypt(
        &self,
        id: u64,
        ids: &IdFunctions,
        epoch: &EpochPublicKey,
        entropy: &dyn Entropy,
    ) -> Result<String, Failure> {
        let what = || "can't encrypt the erasure";
        let json = serde_json::to_vec(self).attempt(what)?;
        let inner = list_key(ids).wrap(&id.to_be_bytes(), &json, entropy).attempt(what)?;
        if epoch.epoch() == EpochNumber(1) {
            return Ok(hex::encode(inner));
        }
        let outer = encrypt_message(epoch, EPOCH_CONTEXT, &inner, entropy).attempt(what)?;
        Ok(format!("{EPOCH_PREFIX}{}", hex::encode(outer)))
    }

    /// Decrypts an entry that is not withdrawn, after [`decrypt_epoch_layer`].
    pub fn decrypt(ids: &IdFunctions, entry: &ErasureEntry) -> Result<Self, Failure> {
        if epoch_layer(entry).is_some() {
            let what = format!("can't decrypt the erasure {:016x}, which was added after a revocation", entry.id);
            return Err(Failure::new(Code::WrongKey, what).advise(
                "Give --key with a key that was not revoked. For a rescue, use current copies of the depot's `keys` and \
                 `tombstones` directories.",
            ));
        }
        let bytes = entry.encrypted.as_ref().and_then(|digits| hex::decode(digits).ok());
        let json = bytes.and_then(|bytes| list_key(ids).unwrap(&entry.id.to_be_bytes(), &bytes).ok());
        json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| {
            Failure::new(Code::Damaged, format!("the erasure {:016x} is corrupt", entry.id)).advise(
                "Withdraw it with `strongroom erasure rm`, and add it again. For a rescue, copy \
                 tombstones/*.erasures.json from another depot, or move it away.",
            )
        })
    }
}
