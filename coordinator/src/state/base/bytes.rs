//! Length-checked byte strings that the state may hold.
//!
//! A value of the wrong length can't be decoded, so the whole command that contains it is rejected.

use serde::{Deserialize, Serialize};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::InvalidLength as BytesOutOfForm;

/// Error for a byte string of the wrong length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} can't be {bytes} bytes long")]
pub struct InvalidLength {
    what: &'static str,
    bytes: usize,
}

macro_rules! bytes {
    ($(#[$doc:meta])* $name:ident, $what:literal, $len:pat) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(try_from = "Vec<u8>", into = "Vec<u8>")]
        pub struct $name(Box<[u8]>);

        impl $name {
            /// Wraps the bytes, if their length is valid.
            pub fn new(bytes: &[u8]) -> Result<Self, InvalidLength> {
                match bytes.len() {
                    $len => Ok(Self(bytes.into())),
                    bytes => Err(InvalidLength { what: $what, bytes }),
                }
            }

            /// The bytes.
            pub const fn as_bytes(&self) -> &[u8] {
                &self.0
            }
        }

        impl TryFrom<Vec<u8>> for $name {
            type Error = InvalidLength;

            fn try_from(bytes: Vec<u8>) -> Result<Self, InvalidLength> {
                Self::new(&bytes)
            }
        }

        impl From<$name> for Vec<u8> {
            fn from(bytes: $name) -> Self {
                bytes.0.into()
            }
        }
    };
}

bytes!(
    /// A verification key: 32 bytes for Ed25519, or an uncompressed P-256 point.
    PublicKey,
    "a public key",
    32 | 65
);
bytes!(
    /// A signature in either cipher suite. The proposer of the command has verified it.
    Signature,
    "a signature",
    64
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_the_wrong_length_are_not_decoded() {
        for (len, fits) in [(31, false), (32, true), (64, false), (65, true)] {
            let bytes = postcard::to_vec(&vec![7_u8; len]).unwrap();
            assert_eq!(postcard::from_bytes::<PublicKey>(&bytes).is_ok(), fits, "{len} bytes");
        }
    }
}
