//! How hosts and operators join: tokens, and the issuing of certificates.

pub mod tokens;
pub mod issuance;
