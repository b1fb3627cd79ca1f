//! Key providers outside the host: HashiCorp Vault, AWS KMS, Azure Key Vault and PKCS#11 tokens.
//!
//! Each is a [`strongroom_core::seal::KeyService`] that is chosen by a URL. Nothing is contacted before the first wrap or
//! unwrap. Credentials come from files or from the provider's usual variables, never from the URL itself.
//!
//! `urls` selects the provider, and `vault`, `aws`, `azure` and `pkcs11` implement one each.

mod aws;
pub mod aws_settings;
mod azure;
mod http;
mod pkcs11;
mod provider;
mod vault;
mod urls;

pub use urls::{is_provider_url, open, with_absolute_paths};
pub use vault::{is_vault_url, password, read_secret};
