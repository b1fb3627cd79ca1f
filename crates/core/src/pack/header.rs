//! The plaintext header of a pack, which identifies the pack and carries the key to its contents.
//!
//! A pack is encrypted under its own *data key*. The header stores that key *wrapped*: encrypted under an epoch's key
//! or the host key. These are the header's fields, with big-endian numbers:
//!
//! ```text
//!   field      bytes   content
//!   magic          8   53 52 50 41 43 4b 0d 0a  "SRPACK\r\n"
//!   version        2   1
//!   compatible     4   flags that any reader may ignore; none yet
//!   read-only      4   flags that a reader may ignore, but a writer must not; none yet
//!   incompatible   4   flags that every reader must understand; bit 0: FIPS cipher suite
//!   pack id       16
//!   source id     16
//!   home domain   16
//!   environment   32   hash of the environment's name
//!   places        32   hash of the text that names the allowed storage locations
//!   wrap kind      1   1 = wrapped with HPKE to an epoch's public key, 2 = wrapped under the host key
//!   epoch          4   the number of that epoch; 0 for the host key
//!   key id         8   id of the wrapping key
//!   wrapped key   80   the wrapped data key; 80 bytes in the BLAKE3 suite, 113 in the FIPS suite
//! ```
//!
//! Wrapping the data key authenticates all preceding fields as associated data. If any of them is changed, the key
//! can't be unwrapped. Every encrypted part of the pack also has the pack id, cipher suite, home domain, environment
//! and allowed locations in its associated data.

use crate::codec::Reader;
use crate::digest::CipherSuite;
use crate::id::{DomainId, EnvironmentHash, KeyId, PackId, PlacesHash, SourceId};
use crate::seal::{EpochNumber, Scope, WrapKind, WrappedKey, wrapped_len};

use super::{PackError, Part};

const MAGIC: &[u8; 8] = b"SRPACK\r\n";
const VERSION: u16 = 1;
const INCOMPATIBLE_FIPS: u32 = 1;
const CLEAR_LEN: usize = 8 + 2 + 3 * 4 + 3 * 16 + 2 * 32 + 1 + 4 + KeyId::LEN;

/// The identity of a pack, which is independent of its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackIdentity {
    /// The pack's random id, and the name of its file.
    pub pack: PackId,
    /// The source whose records the pack holds.
    pub source: SourceId,
    /// The cipher suite, home domain, environment and allowed locations to which the pack's ciphertext is bound.
    pub scope: Scope,
}

impl PackIdentity {
    /// The associated data for encrypting a frame, footer, padding or trailer. It consists of a fixed label, the part's
    /// kind, the `Scope`, the pack id and the part's number.
    pub(super) fn aad(&self, part: Part) -> Vec<u8> {
        let mut aad = Vec::with_capacity(18 + 1 + Scope::LEN + PackId::LEN + 8);
        aad.extend_from_slice(b"strongroom pack v1");
        aad.push(part.kind());
        self.scope.encode(&mut aad);
        aad.extend_from_slice(&self.pack.0);
        aad.extend_from_slice(&part.number().to_be_bytes());
        aad
    }
}

/// The header as it is stored. It is plaintext, and is authenticated only once the data key is unwrapped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackHeader {
    /// The pack's identity.
    pub identity: PackIdentity,
    /// The wrapped data key, and the id of the key that unwraps it.
    pub key: WrappedKey,
    /// The header's feature flags that readers may ignore. They are kept as stored, because unwrapping the data key
    /// needs them as associated data.
    ignored_flags: [u32; 2],
}

impl PackHeader {
    /// The length of the longest pack header of any cipher suite. A reader fetches this many bytes first, since it does
    /// not know the suite yet.
    pub const LEN_MAX: usize = Self::len(CipherSuite::Fips);

    /// The length of the header in a cipher suite.
    pub const fn len(profile: CipherSuite) -> usize {
        CLEAR_LEN + wrapped_len(profile)
    }

    /// A header without flags.
    pub(super) const fn new(identity: PackIdentity, key: WrappedKey) -> Self {
        Self { identity, key, ignored_flags: [0; 2] }
    }

    /// The header bytes that precede the wrapped data key. They are the associated data for wrapping that key.
    pub(super) fn clear_bytes(&self) -> Vec<u8> {
        let PackIdentity { pack, source, scope } = self.identity;
        let incompatible = match scope.profile {
            CipherSuite::Blake3 => 0,
            CipherSuite::Fips => INCOMPATIBLE_FIPS,
        };
        let mut out = Vec::with_capacity(Self::LEN_MAX);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_be_bytes());
        for flags in [self.ignored_flags[0], self.ignored_flags[1], incompatible] {
            out.extend_from_slice(&flags.to_be_bytes());
        }
        out.extend_from_slice(&pack.0);
        out.extend_from_slice(&source.0);
        out.extend_from_slice(&scope.domain.0);
        out.extend_from_slice(&scope.environment.0);
        out.extend_from_slice(&scope.places.0);
        out.push(self.key.kind as u8);
        out.extend_from_slice(&self.key.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.key.key_id.0);
        out
    }

    /// The whole header.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = self.clear_bytes();
        out.extend_from_slice(&self.key.bytes);
        out
    }

    /// Parses a header from the start of a file. Trailing bytes are ignored.
    pub fn parse(bytes: &[u8]) -> Result<Self, PackError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(PackError::NotAPack)?;
        let mut reader = Reader::new(rest, "header");
        let version = reader.u16()?;
        if version != VERSION {
            return Err(PackError::UnknownVersion { found: version });
        }
        let ignored_flags = [reader.u32()?, reader.u32()?];
        let incompatible = reader.u32()?;
        let unknown = incompatible & !INCOMPATIBLE_FIPS;
        if unknown != 0 {
            return Err(PackError::UnknownFeature { flags: unknown });
        }
        let profile = if incompatible == INCOMPATIBLE_FIPS { CipherSuite::Fips } else { CipherSuite::Blake3 };
        let pack = PackId(reader.array()?);
        let source = SourceId(reader.array()?);
        let scope = Scope {
            profile,
            domain: DomainId(reader.array()?),
            environment: EnvironmentHash(reader.array()?),
            places: PlacesHash(reader.array()?),
        };
        let kind = WrapKind::from_byte(reader.u8()?)?;
        let epoch = EpochNumber(reader.u32()?);
        let key_id = KeyId(reader.array()?);
        let wrapped = reader.take(wrapped_len(profile))?.to_vec();
        Ok(Self {
            identity: PackIdentity { pack, source, scope },
            key: WrappedKey { kind, epoch, key_id, bytes: wrapped },
            ignored_flags,
        })
    }
}
