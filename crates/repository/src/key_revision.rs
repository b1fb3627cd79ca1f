//! A new revision of a key domain's keyring.

use std::collections::BTreeMap;

use strongroom_core::id::SourceId;
use strongroom_core::seal::{Endorsement, Keyring};

/// A revision of a key domain, with the endorsements of some of its sources.
pub struct KeyRevision {
    /// The signed keyring, without sources.
    pub keyring: Keyring,
    /// The sources.
    pub sources: BTreeMap<SourceId, Vec<Endorsement>>,
}

impl KeyRevision {
    /// A stored keyring under this revision; `None` if it has a later one, or another authority.
    pub fn applied_to(&self, stored: &Keyring) -> Option<Keyring> {
        let mut next = stored.with_keys_of(&self.keyring)?;
        for (source, endorsements) in stored.sources().filter_map(|source| Some((source, self.sources.get(&source)?))) {
            next.add_endorsements(source, endorsements);
        }
        Some(next)
    }
}
