//! What reading a repository needs from its caller.

use std::any::Any;
use std::path::Path;
use std::sync::Arc;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::seal::{Keyring, OpenKeyring};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;

/// Supplies keys and the time, and receives warnings and progress.
pub trait ReaderContext {
    /// The wall clock.
    fn now(&self) -> WallTime;

    /// Reports a problem that does not stop the reader.
    fn warn(&self, message: String);

    /// Decrypts a keyring with a key file, or with the key at a provider's URL.
    fn open_keyring(&self, key: &Path, keyring: &Keyring) -> Result<OpenKeyring, Failure>;

    /// The fingerprint of the authority under which keyrings must be signed, if the reader knows one.
    fn pinned_authority(&self) -> Option<&str> {
        None
    }

    /// Shows the progress of a step until the result is dropped.
    fn show_progress(&self, description: &str, progress: &Arc<Progress>) -> Box<dyn Any>;
}
