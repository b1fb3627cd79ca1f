//! Key services. Each holds a recovery key, which wraps a home domain's private keys.
//!
//! Each implements the core's [`KeyService`], which wraps and unwraps a short secret. This module provides the key
//! file. A hardware token or a cloud KMS has the same interface, and differs only in where the key is stored and how it
//! can fail.

mod file;

pub use file::{KeyFile, OpenKeyFileError};
pub use strongroom_core::seal::{KeyFileError, KeyService, KeyServiceError, PassphraseCost, ServiceKind};
