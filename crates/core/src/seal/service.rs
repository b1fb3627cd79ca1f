//! Key services. Each holds a recovery key, and uses it to wrap the epochs' private keys.
//!
//! A key file, a PKCS#11 token, Vault transit, AWS KMS and Azure Key Vault can all wrap a short secret bound to a
//! context, and unwrap it. Only these two operations are required, so the key itself never has to leave a token.

use std::error::Error;
use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::Code;

/// The kind of service that holds a key. Keyrings store this text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceKind(pub String);

impl ServiceKind {
    /// The kind for a recovery key that is stored in a local key file.
    pub fn key_file() -> Self {
        Self("key-file".into())
    }
}

impl fmt::Display for ServiceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A local or remote key that can wrap and unwrap secrets.
pub trait KeyService: Send + Sync {
    /// The kind of service.
    fn kind(&self) -> ServiceKind;

    /// The name that identifies this key among the keys of the same kind of service. Each wrap records the name of the
    /// wrapping key.
    fn id(&self) -> String;

    /// Wraps a secret; only the same context unwraps it.
    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, KeyServiceError>;

    /// Unwraps a secret that this key wrapped.
    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyServiceError>;

    /// Unwraps a secret that, according to a keyring, was wrapped by a key with this key's name. If the name is an
    /// alias, it may have been pointed to another key since the secret was wrapped.
    fn unwrap_named(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyServiceError> {
        self.unwrap(context, wrapped)
    }
}

/// A request to a key service failed.
#[derive(Debug, thiserror::Error)]
pub enum KeyServiceError {
    /// The wrap does not decrypt under this key and context.
    #[error("the {kind} key {id} can't decrypt this wrapped key: it was modified, or created for another purpose")]
    Damaged {
        /// The kind of service.
        kind: ServiceKind,
        /// The name of the key.
        id: String,
    },
    /// The service rejected the request.
    #[error("the {kind} key {id} rejected the request")]
    Refused {
        /// The kind of service.
        kind: ServiceKind,
        /// The name of the key.
        id: String,
        /// The service's error.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
    /// The service is unreachable; a retry may succeed.
    #[error("the {kind} key {id} can't be reached")]
    Unavailable {
        /// The kind of service.
        kind: ServiceKind,
        /// The name of the key.
        id: String,
        /// The underlying error.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
}

impl KeyServiceError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::Damaged { .. } => Code::WrongKey,
            Self::Refused { .. } => Code::KeyProviderDenied,
            Self::Unavailable { .. } => Code::KeyProviderUnavailable,
        }
    }

    /// Whether the same call may succeed later.
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::Unavailable { .. })
    }
}
