//! Chooses a provider by URL, and gives all of them the same errors.

use std::path::Path;

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::seal::{KeyService, KeyServiceError, ServiceKind};
use strongroom_platform::text_file;
use zeroize::Zeroizing;

/// Why a provider did not wrap or unwrap.
pub(crate) enum Fault {
    /// The wrap belongs to another key or context.
    Mismatch,
    /// Anything else; the code tells a denial from an outage.
    Failed(SourceError),
}

impl From<SourceError> for Fault {
    fn from(error: SourceError) -> Self {
        Self::Failed(error)
    }
}

/// The two operations of one key.
pub(crate) trait Provider: Send + Sync {
    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, Fault>;

    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault>;

    /// See [`KeyService::unwrap_named`].
    fn unwrap_named(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        self.unwrap(context, wrapped)
    }
}

/// A provider's key, with the names under which keyrings list it.
pub(crate) struct Key {
    pub(crate) kind: &'static str,
    /// Its URL without credentials and options.
    pub(crate) id: String,
    pub(crate) provider: Box<dyn Provider>,
}

impl Key {
    fn error(&self, fault: Fault) -> KeyServiceError {
        let (kind, id) = (self.kind(), self.id());
        match fault {
            Fault::Mismatch => KeyServiceError::Damaged { kind, id },
            Fault::Failed(error) if error.code() == Code::KeyProviderUnavailable => {
                KeyServiceError::Unavailable { kind, id, source: error.into() }
            }
            Fault::Failed(error) => KeyServiceError::Refused { kind, id, source: error.into() },
        }
    }
}

impl KeyService for Key {
    fn kind(&self) -> ServiceKind {
        ServiceKind(self.kind.to_owned())
    }

    fn id(&self) -> String {
        self.id.clone()
    }

    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, KeyServiceError> {
        self.provider.wrap(context, secret).map_err(|fault| self.error(fault))
    }

    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyServiceError> {
        self.provider.unwrap(context, wrapped).map_err(|fault| self.error(fault))
    }

    fn unwrap_named(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyServiceError> {
        self.provider.unwrap_named(context, wrapped).map_err(|fault| self.error(fault))
    }
}

/// A variable of the environment, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The content of a file with a credential, without surrounding white space.
pub(crate) fn credential(path: &Path) -> Result<Zeroizing<String>, SourceError> {
    let text = text_file::read(path, text_file::SETTINGS_BYTES_MAX).map(Zeroizing::new).map_err(|error| {
        SourceError::engine(
            Code::KeyProviderDenied,
            path.display().to_string(),
            format!("can't read the credential: {error}"),
        )
        .advise(text_file::advice(
            &error,
            "Check the path in the provider's URL, and that this user may read the file.",
        ))
    })?;
    Ok(text.trim().to_owned().into())
}
