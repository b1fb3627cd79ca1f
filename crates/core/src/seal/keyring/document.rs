//! The keyring's file format: JSON with bytes in hexadecimal. Version 1 is unsigned, 2 is signed, and 3 also has
//! certificates for the signing authority. In version 4, a root key has signed the first certificate.
//!
//! An unknown version and a corrupt document give different errors. Unknown fields are rejected: a keyring is rewritten
//! as a whole, so any field that a reader skipped would be lost.

use serde::{Deserialize, Serialize};

use super::{Endorsement, Epoch, Keyring, KeyringError, Signature, Source, Succession, Wrap};
use crate::codec::Hex;
use crate::digest::CipherSuite;
use crate::id::{DomainId, SourceId};
use crate::seal::{EpochNumber, EpochPublicKey, ServiceKind, VerifyingKey, hpke};

const FORMAT: &str = "strongroom keyring";
const UNSIGNED: u64 = 1;
const SIGNED: u64 = 2;
const CERTIFIED: u64 = 3;
const ROOTED: u64 = 4;

#[derive(Deserialize)]
struct Envelope {
    format: String,
    version: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    format: String,
    version: u64,
    profile: CipherSuite,
    domain: DomainId,
    epochs: Vec<EpochDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    succession: Option<Box<Succession>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    signed: Option<SignatureDocument>,
    sources: Vec<SourceDocument>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignatureDocument {
    revision: u64,
    authority: Hex,
    signature: Hex,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EpochDocument {
    epoch: EpochNumber,
    public_key: Hex,
    private_key: Vec<WrapDocument>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrapDocument {
    service: ServiceKind,
    service_id: String,
    jurisdiction: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    region: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    superseded: bool,
    ciphertext: Hex,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SourceDocument {
    source: SourceId,
    epoch: EpochNumber,
    id_key: SealedDocument,
    signing_keys: Vec<Hex>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    endorsements: Vec<Endorsement>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SealedDocument {
    enc: Hex,
    ciphertext: Hex,
}

impl Keyring {
    /// Serialises the keyring.
    pub fn to_json(&self) -> Result<Vec<u8>, KeyringError> {
        let document = Document {
            format: FORMAT.into(),
            version: match (&self.succession, &self.signature) {
                (Some(_), _) if self.has_root_key() => ROOTED,
                (Some(_), _) => CERTIFIED,
                (None, Some(_)) => SIGNED,
                (None, None) => UNSIGNED,
            },
            succession: self.succession.clone(),
            signed: self.signature.as_ref().map(|it| SignatureDocument {
                revision: it.revision,
                authority: Hex(it.authority.as_bytes().to_vec()),
                signature: Hex(it.bytes.clone()),
            }),
            profile: self.profile,
            domain: self.domain,
            epochs: self.epochs.iter().map(EpochDocument::from).collect(),
            sources: self.sources.iter().map(SourceDocument::from).collect(),
        };
        let mut json =
            serde_json::to_vec_pretty(&document).map_err(|_| KeyringError::Damaged { what: "it can't be written" })?;
        json.push(b'\n');
        Ok(json)
    }

    /// Parses a stored keyring.
    pub fn from_json(json: &[u8]) -> Result<Self, KeyringError> {
        let envelope: Envelope = serde_json::from_slice(json).map_err(|_| KeyringError::NotAKeyring)?;
        if envelope.format != FORMAT {
            return Err(KeyringError::NotAKeyring);
        }
        if ![UNSIGNED, SIGNED, CERTIFIED, ROOTED].contains(&envelope.version) {
            return Err(KeyringError::UnknownVersion { found: envelope.version });
        }
        let damaged = |what| KeyringError::Damaged { what };
        let document: Document = serde_json::from_slice(json).map_err(|_| damaged("a field is missing or wrong"))?;
        let profile = document.profile;
        let epochs: Vec<Epoch> =
            document.epochs.into_iter().map(|epoch| epoch.read(profile)).collect::<Result<_, _>>()?;
        if epochs.is_empty() || !epochs.is_sorted_by(|a, b| a.public.epoch() < b.public.epoch()) {
            return Err(damaged("its epochs are out of order"));
        }
        let sources: Vec<Source> =
            document.sources.into_iter().map(|source| source.read(profile)).collect::<Result<_, _>>()?;
        if !sources.is_sorted_by(|a, b| a.id < b.id) {
            return Err(damaged("its sources are out of order"));
        }
        let signature = match (document.signed, document.version) {
            (None, UNSIGNED) => None,
            (
                Some(SignatureDocument { revision: revision @ 1.., authority, signature }),
                SIGNED | CERTIFIED | ROOTED,
            ) => Some(Signature { revision, authority: VerifyingKey::new(profile, authority.0)?, bytes: signature.0 }),
            _ => return Err(damaged("its signature does not match its version")),
        };
        let succession = document.succession;
        if succession.as_ref().map(|it| it.links.len()) != (document.version >= CERTIFIED).then_some(epochs.len()) {
            return Err(damaged("its certificates do not match its version and epochs"));
        }
        Ok(Self { profile, domain: document.domain, epochs, sources, signature, succession })
    }
}

impl From<&Epoch> for EpochDocument {
    fn from(epoch: &Epoch) -> Self {
        let private_key = epoch.wraps.iter().cloned().map(|wrap| WrapDocument {
            service: wrap.service,
            service_id: wrap.service_id,
            jurisdiction: wrap.jurisdiction,
            ciphertext: Hex(wrap.ciphertext),
            region: wrap.region,
            superseded: wrap.is_superseded,
        });
        Self {
            epoch: epoch.public.epoch(),
            public_key: Hex(epoch.public.as_bytes().to_vec()),
            private_key: private_key.collect(),
        }
    }
}

impl EpochDocument {
    fn read(self, profile: CipherSuite) -> Result<Epoch, KeyringError> {
        let wraps = self.private_key.into_iter().map(|wrap| Wrap {
            service: wrap.service,
            service_id: wrap.service_id,
            jurisdiction: wrap.jurisdiction,
            ciphertext: wrap.ciphertext.0,
            region: wrap.region,
            is_superseded: wrap.superseded,
        });
        Ok(Epoch { public: EpochPublicKey::new(profile, self.epoch, self.public_key.0)?, wraps: wraps.collect() })
    }
}

impl From<&Source> for SourceDocument {
    fn from(source: &Source) -> Self {
        Self {
            source: source.id,
            epoch: source.epoch,
            id_key: SealedDocument {
                enc: Hex(source.id_key.enc.clone()),
                ciphertext: Hex(source.id_key.ciphertext.clone()),
            },
            signing_keys: source.signers.iter().map(|key| Hex(key.as_bytes().to_vec())).collect(),
            endorsements: source.listed_endorsements(),
        }
    }
}

impl SourceDocument {
    fn read(self, profile: CipherSuite) -> Result<Source, KeyringError> {
        let signers = self.signing_keys.into_iter().map(|key| VerifyingKey::new(profile, key.0));
        Ok(Source {
            id: self.source,
            epoch: self.epoch,
            id_key: hpke::Sealed { enc: self.id_key.enc.0, ciphertext: self.id_key.ciphertext.0 },
            signers: signers.collect::<Result<_, _>>()?,
            endorsements: self.endorsements.into_iter().map(|it| (it.signing_key.0, it.signature.0)).collect(),
        })
    }
}
