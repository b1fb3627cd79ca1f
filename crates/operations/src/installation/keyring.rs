//! Opens a keyring with a key file or a key provider.

use std::any::Any;
use std::path::Path;
use std::sync::Arc;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::seal::{Keyring, OpenKeyring};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::context::ReaderContext;

use crate::Client;
use crate::installation::observer::Operation;
use crate::installation::secret::provider_url;

/// Opens a keyring with a key file or a provider's key.
pub fn open_keyring(client: &Client, key: &Path, keyring: &Keyring) -> Result<OpenKeyring, Failure> {
    let service = client.open_key(key, &format!("can't open the key file {}", key.display()))?;
    let opened = keyring.open(service.as_ref()).attempt(|| match provider_url(key) {
        Some(_) => "the key provider did not decrypt the keyring".to_owned(),
        None => format!("the key file {} does not decrypt the depot's keyring", key.display()),
    });
    opened.map_err(|failure| {
        // A key that is not listed is tried on the wraps of other keys, which a provider may answer with a denial.
        let is_listed = keyring.keys().iter().any(|key| key.id == service.id());
        let is_wrong = failure.code() == Code::WrongKey || (failure.code() == Code::KeyProviderDenied && !is_listed);
        if !is_wrong || (keyring.revision() == 0 && provider_url(key).is_none()) {
            return failure;
        }
        let keys: Vec<String> = keyring.keys().iter().map(|key| text::shown(&key.id)).collect();
        failure.advise(format!("It may have been revoked. The keyring has these keys: {}.", keys.join(", ")))
    })
}

impl ReaderContext for Client {
    fn now(&self) -> WallTime {
        self.clock.wall()
    }

    fn warn(&self, message: String) {
        self.observer.warning(&message);
    }

    fn open_keyring(&self, key: &Path, keyring: &Keyring) -> Result<OpenKeyring, Failure> {
        open_keyring(self, key, keyring)
    }

    fn pinned_authority(&self) -> Option<&str> {
        self.authority.as_deref()
    }

    fn show_progress(&self, description: &str, progress: &Arc<Progress>) -> Box<dyn Any> {
        Box::new(self.track(Operation::Query, description.to_owned(), progress))
    }
}
