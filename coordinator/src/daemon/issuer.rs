//! Renews the members' issuer certificates and the root certificate before they expire.
//!
//! A renewal needs the root CA's key. If a member holds that key, its periodic `keeper` task renews the issuers.
//! Otherwise an operator runs `coordinator issuer renew`. Both fetch each member's issuer with a `GetIssuer` request,
//! sign it again, and send it back with `InstallIssuer`:
//!
//! ```text
//!   root key on a member ──► keeper ──┐
//!                                     ├─► GetIssuer ─► sign the same name and key again ─► InstallIssuer
//!   root key offline ──► issuer renew ┘
//! ```
//!
//! A renewal keeps the issuer's key, so only public certificates cross the network. A renewal needs neither a quorum
//! nor a restart.

mod command;
pub(super) mod keeper;
mod renewer;
pub(super) mod service;
pub(super) mod store;

pub use command::renew;
