//! An agent's private record of a source: its address, credentials and keys.
//!
//! The document holds the URL, password, id key, signing seed, profile and name. It is encrypted under the host key and
//! bound to the source's id; the caller decides where to store it. Only backups need it: the depot's keyring has the id
//! key for restores.

use serde::{Deserialize, Serialize};
use strongroom_core::digest::{CipherSuite, IdKey};
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, HostGroup, SourceId};
use strongroom_core::seal::{HostKey, Keyring, SealError, SigningKey};
use strongroom_core::time::WallTime;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The associated data of the encryption, together with the source's id.
const CONTEXT: &[u8] = b"strongroom v2 source of an agent";

/// A source's document can't be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum RegisteredError {
    /// The host key does not decrypt it, or its keys are invalid.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The plaintext is malformed.
    #[error("failed to read the source's local state")]
    Json(#[source] serde_json::Error),
    /// The random number generator failed.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
}

impl RegisteredError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Seal(error) => error.code(),
            Self::Json(_) => Code::Damaged,
            Self::Entropy(_) => Code::Internal,
        }
    }
}

/// The source's non-secret metadata.
#[derive(Clone, Debug)]
pub struct SourceFacts {
    /// Its id.
    pub id: SourceId,
    /// Its URL without secrets.
    pub url: String,
    /// The profile, as it was chosen.
    pub profile: String,
    /// When it was registered.
    pub added: WallTime,
    /// The host group that it was registered in; `None` if it has a host to itself.
    pub host_group: Option<HostGroup>,
    /// The file that its password was read from, or the URL in Vault from which it is read at each run.
    pub password_file: Option<String>,
}

/// The source's credentials and keys.
pub struct SourceSecrets {
    /// Its URL.
    pub url: Zeroizing<String>,
    /// Its password, unless that is in the URL.
    pub password: Option<Zeroizing<String>>,
    id_key: Zeroizing<[u8; 32]>,
    signing_seed: Zeroizing<[u8; 32]>,
}

/// A source as its agent knows it.
pub struct RegisteredSource {
    /// Its name.
    pub name: String,
    /// The source's non-secret metadata.
    pub facts: SourceFacts,
    /// The source's credentials and keys.
    pub secrets: SourceSecrets,
}

/// The plaintext of the stored document.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
struct Document {
    name: String,
    shown: String,
    profile: String,
    added: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host_group: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_file: Option<String>,
    url: String,
    password: Option<String>,
    id_key: String,
    signing_seed: String,
}

impl SourceSecrets {
    /// New keys for a source.
    pub fn generate(
        url: &str,
        password: Option<Zeroizing<String>>,
        entropy: &dyn Entropy,
    ) -> Result<Self, EntropyError> {
        let draw = || random_array(entropy).map(Zeroizing::new);
        Ok(Self { url: Zeroizing::new(url.to_owned()), password, id_key: draw()?, signing_seed: draw()? })
    }

    /// The same with another id key: that of a source which this host takes over.
    #[must_use]
    pub fn with_id_key(self, id_key: &IdKey) -> Self {
        Self { id_key: Zeroizing::new(*id_key.expose()), ..self }
    }

    /// Parses stored secrets, whose keys are hexadecimal.
    pub fn from_parts(url: &str, password: Option<&str>, id_key: &str, signing_seed: &str) -> Result<Self, SealError> {
        Ok(Self {
            url: Zeroizing::new(url.to_owned()),
            password: password.map(|text| Zeroizing::new(text.to_owned())),
            id_key: key(id_key)?,
            signing_seed: key(signing_seed)?,
        })
    }

    /// The key of its ids.
    pub fn id_key(&self) -> IdKey {
        IdKey::from_bytes(*self.id_key)
    }

    /// The key that signs its heads.
    pub fn signer(&self, profile: CipherSuite) -> Result<SigningKey, SealError> {
        SigningKey::from_seed(profile, &self.signing_seed)
    }
}

fn key(digits: &str) -> Result<Zeroizing<[u8; 32]>, SealError> {
    let mut bytes = Zeroizing::new([0; 32]);
    let decoded = hex::decode_to_slice(digits, &mut *bytes);
    decoded.map_err(|_| SealError::BadKey { what: "a source's secret" })?;
    Ok(bytes)
}

/// What the coordinator needs to register a source. It holds no connection details.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourceDescription {
    /// The source's id.
    pub id: SourceId,
    /// The connector's name for its engine.
    pub engine: String,
    /// The key domain of its keyring.
    pub domain: DomainId,
    /// Its host group.
    pub host_group: HostGroup,
    /// The public key that verifies its manifests.
    pub signer: Vec<u8>,
}

impl RegisteredSource {
    /// Its description, given its engine and its keyring.
    pub fn describe(&self, engine: &str, keyring: &Keyring) -> Result<SourceDescription, SealError> {
        let id = self.facts.id;
        Ok(SourceDescription {
            id,
            engine: engine.to_owned(),
            domain: keyring.domain(),
            host_group: self.facts.host_group.unwrap_or(HostGroup(id.0)),
            signer: self.secrets.signer(keyring.profile())?.verifying_key().as_bytes().to_vec(),
        })
    }

    /// Encodes and encrypts the source's document.
    pub fn seal(&self, host: &HostKey, entropy: &dyn Entropy) -> Result<Vec<u8>, RegisteredError> {
        let secrets = &self.secrets;
        let document = Document {
            name: self.name.clone(),
            shown: self.facts.url.clone(),
            profile: self.facts.profile.clone(),
            added: self.facts.added.0,
            host_group: self.facts.host_group.as_ref().map(ToString::to_string),
            password_file: self.facts.password_file.clone(),
            url: secrets.url.to_string(),
            password: secrets.password.as_ref().map(|password| password.to_string()),
            id_key: hex::encode(*secrets.id_key),
            signing_seed: hex::encode(*secrets.signing_seed),
        };
        let json = Zeroizing::new(serde_json::to_vec(&document).map_err(RegisteredError::Json)?);
        Ok(host.wrap(&context(self.facts.id), &json, entropy)?)
    }

    /// Decrypts and decodes a source's document.
    pub fn open(id: SourceId, sealed: &[u8], host: &HostKey) -> Result<Self, RegisteredError> {
        let json = host.unwrap(&context(id), sealed)?;
        let document: Document = serde_json::from_slice(&json).map_err(RegisteredError::Json)?;
        let password = document.password.as_deref();
        let secrets = SourceSecrets::from_parts(&document.url, password, &document.id_key, &document.signing_seed)?;
        let (url, profile) = (document.shown.clone(), document.profile.clone());
        let host_group = document.host_group.as_deref().map(str::parse).transpose();
        let host_group = host_group.map_err(|_| SealError::BadKey { what: "the id of a host group" })?;
        let facts = SourceFacts {
            id,
            url,
            profile,
            added: WallTime(document.added),
            host_group,
            password_file: document.password_file.clone(),
        };
        Ok(Self { name: document.name.clone(), facts, secrets })
    }
}

fn context(source: SourceId) -> Vec<u8> {
    [CONTEXT, source.as_bytes()].concat()
}
