//! The connector for a subtree of an LDAP directory. Its entries are the records of one class, keyed by `entryUUID` or,
//! in Active Directory, by `objectGUID`.
//!
//! ```text
//!   directory (connection) ─► subtree ─► entries (records) ─┬─► source ◄─ coverage: what the login can't see
//!                                                           └─► store ─┬─► review ◄─ access: what a write reopens
//!                                                                      └─► openldap, active_directory: the writes
//! ```

mod access;
mod active_directory;
mod bind;
mod checks;
mod connector;
mod coverage;
mod directory;
mod dn;
mod endpoint;
mod entries;
mod notes;
mod openldap;
mod review;
mod source;
mod store;
mod subtree;
mod wire;

pub use bind::BindTarget;
pub use connector::LdapConnector;

/// The engine name in snapshots.
const ENGINE: &str = "ldap";
