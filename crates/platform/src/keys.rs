//! Key services. A key service holds a recovery key, and uses it to wrap (encrypt) a home domain's private keys.
//!
//! Every key service implements the core crate's [`KeyService`] trait, which wraps and unwraps a short secret. This
//! module provides the implementation that keeps the recovery key in a file. A hardware token or a cloud KMS has the
//! same interface, and differs only in where the key is stored and how the service can fail.

mod file;

pub use file::{KeyFile, OpenKeyFileError};
pub use strongroom_core::seal::{KeyFileError, KeyService, KeyServiceError, PassphraseCost, ServiceKind};
