//! The context that ciphertext is bound to.

use crate::digest::CipherSuite;
use crate::id::{DomainId, EnvironmentHash, PlacesHash};
use crate::merkle::labelled_hash;

/// The context of a ciphertext. It is part of the associated data of packs and manifests, and is stored in plaintext in
/// their headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The cipher suite.
    pub profile: CipherSuite,
    /// The domain whose keys encrypt the data.
    pub domain: DomainId,
    /// The hash of the source's environment name, such as production or test.
    pub environment: EnvironmentHash,
    /// The hash of the text that names the locations in which the data may be stored.
    pub places: PlacesHash,
}

impl Scope {
    /// Builds a source's scope from the names that policies use.
    pub fn new(profile: CipherSuite, domain: DomainId, environment: &str, places: &str) -> Self {
        Self {
            profile,
            domain,
            environment: EnvironmentHash(labelled_hash(profile, "environment", environment.as_bytes())),
            places: PlacesHash(labelled_hash(profile, "places", places.as_bytes())),
        }
    }

    /// Length of [`Self::encode`].
    pub(crate) const LEN: usize = 1 + DomainId::LEN + EnvironmentHash::LEN + PlacesHash::LEN;

    /// Appends the scope's fixed-length encoding, which forms the start of a ciphertext's associated data.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(profile_byte(self.profile));
        out.extend_from_slice(&self.domain.0);
        out.extend_from_slice(&self.environment.0);
        out.extend_from_slice(&self.places.0);
    }
}

/// The byte that identifies a cipher suite in the storage formats.
pub(crate) const fn profile_byte(profile: CipherSuite) -> u8 {
    match profile {
        CipherSuite::Blake3 => 1,
        CipherSuite::Fips => 2,
    }
}
