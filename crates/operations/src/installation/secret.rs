//! Passwords and passphrases. They are wiped from memory when dropped.

use std::path::Path;

pub use strongroom_keys::aws_settings::aws_profile_warning;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::text_file;
use zeroize::Zeroizing;

/// Supplies the passphrase of key files.
pub trait Passphrase: Send + Sync {
    /// The passphrase, if it is available without asking a person.
    fn given(&self) -> Result<Option<Secret>, Failure>;

    /// The passphrase of an existing key file that has one.
    fn required(&self) -> Result<Secret, Failure>;

    /// The passphrase for a new key file, or `None` to leave it unprotected.
    fn chosen(&self) -> Result<Option<Secret>, Failure>;
}

/// A secret's text.
pub type Secret = Zeroizing<String>;

/// The URL in Vault that is given in place of a file with a secret.
pub fn vault_url(file: &Path) -> Option<&str> {
    file.to_str().filter(|text| strongroom_keys::is_vault_url(text))
}

/// The first line of a file that holds a secret, or the secret at a URL in Vault.
pub fn first_line_of_file(file: &Path) -> Result<Secret, Failure> {
    read_secret(file, || text_file::read(file, text_file::SETTINGS_BYTES_MAX))
}

/// The same for a key file's passphrase. A UTF-8 byte order mark is part of it, because existing keys were encrypted so.
pub fn passphrase_in_file(file: &Path) -> Result<Secret, Failure> {
    read_secret(file, || text_file::read_verbatim(file, text_file::SETTINGS_BYTES_MAX))
}

fn read_secret(file: &Path, read: impl FnOnce() -> std::io::Result<String>) -> Result<Secret, Failure> {
    if let Some(url) = vault_url(file) {
        return strongroom_keys::read_secret(url).attempt(|| "can't read the secret in Vault");
    }
    let text = read()
        .map(Zeroizing::new)
        .attempt(|| format!("can't read the secret in {}", file.display()))
        .map_err(|failure| failure.advise("Check the path, and that this user may read the file."))?;
    Ok(first_line(&text))
}

/// The text up to the first line break.
pub fn first_line(text: &str) -> Secret {
    Zeroizing::new(text.lines().next().unwrap_or_default().to_owned())
}

/// The URL, if a key is a provider's and not a file.
pub fn provider_url(key: &Path) -> Option<&str> {
    key.to_str().filter(|text| strongroom_keys::is_provider_url(text))
}
