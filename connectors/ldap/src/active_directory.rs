//! What is specific to Active Directory: binary ids, ranged attributes, tombstones and memberships.

pub(crate) mod ids;
pub(crate) mod read;
pub(crate) mod write;
