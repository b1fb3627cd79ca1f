//! The connector for a subtree of an LDAP directory. Its entries are the records of one class, keyed by `entryUUID`.

mod connector;
mod directory;
mod endpoint;
mod entries;
mod source;
mod store;

pub use connector::LdapConnector;

/// The engine name in snapshots.
const ENGINE: &str = "ldap";
