//! The coordinator's record of a join token, against which it checks a host's attempt to join.
//!
//! The check is a pure function of the record, the time, and what the host presents: the token's secret, and the host's
//! role, region and name. It does not detect a second use of the token; the code that stores the records does that.
//! The token can't be reconstructed from its record.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use strongroom_core::time::WallTime;
use thiserror::Error;

use super::{TokenId, sha256};
use crate::tls::spiffe::{Region, Role};

/// The maximum length of a host name (RFC 1035, section 2.3.4, minus the overhead of the wire encoding).
pub const HOST_NAME_BYTES_MAX: usize = 253;

/// Why a join attempt is rejected. The reason is not disclosed to an unauthenticated peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum JoinRefused {
    /// The secret does not match the token.
    #[error("the secret does not match the token")]
    WrongSecret,
    /// The token has expired.
    #[error("the token expired at {expires}")]
    Expired {
        /// The token's expiry.
        expires: WallTime,
    },
    /// The token is for another role.
    #[error("the token is for the role {expected}")]
    OtherRole {
        /// The token's role.
        expected: Role,
    },
    /// The token is for another region.
    #[error("the token is for another region")]
    OtherRegion,
    /// The token is for another host.
    #[error("the token is for another host")]
    OtherHost,
}

/// The name that a host reports for itself. It is not verified, so it prevents mistakes but not attacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName(String);

/// The text is not a valid host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a host's name: 1 to {HOST_NAME_BYTES_MAX} letters, digits, dots and hyphens are expected")]
pub struct NotAHostName;

impl FromStr for HostName {
    type Err = NotAHostName;

    fn from_str(text: &str) -> Result<Self, NotAHostName> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'-';
        let is_name = (1..=HOST_NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
        if is_name { Ok(Self(text.to_ascii_lowercase())) } else { Err(NotAHostName) }
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

/// The restrictions on a token's use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenBinding {
    /// The role that the joining host gets.
    pub role: Role,
    /// The region of the joining host.
    pub region: Region,
    /// The only host that may use the token, if it is restricted to one.
    pub host: Option<HostName>,
    /// The token's expiry.
    pub expires: WallTime,
}

/// The details that a joining host reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinClaim {
    /// The requested role.
    pub role: Role,
    /// The host's region.
    pub region: Region,
    /// The host's name.
    pub host: HostName,
}

/// The coordinator's record of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRecord {
    /// The token's id.
    pub id: TokenId,
    /// The SHA-256 of the token's secret.
    pub secret_hash: [u8; 32],
    /// The restrictions on the token's use.
    pub binding: TokenBinding,
}

impl TokenRecord {
    /// Checks a join attempt with this secret and claim at `now`. It does not check whether the token has already been
    /// used.
    pub fn check(&self, secret: &[u8; 32], claim: &JoinClaim, now: WallTime) -> Result<(), JoinRefused> {
        // Check the secret first, so that only its holder learns the token's restrictions.
        verify_slices_are_equal(&sha256(secret), &self.secret_hash).map_err(|_| JoinRefused::WrongSecret)?;
        let binding = &self.binding;
        if now > binding.expires {
            return Err(JoinRefused::Expired { expires: binding.expires });
        }
        if claim.role != binding.role {
            return Err(JoinRefused::OtherRole { expected: binding.role });
        }
        if claim.region != binding.region {
            return Err(JoinRefused::OtherRegion);
        }
        if binding.host.as_ref().is_some_and(|host| *host != claim.host) {
            return Err(JoinRefused::OtherHost);
        }
        Ok(())
    }
}
