//! Join tokens: single-use credentials with which a host requests its first certificate.
//!
//! A token is text that an operator copies to a host. It has the form `srjoin1.<id><secret><root hash>.<checksum>`,
//! with these fields in hexadecimal:
//!
//! ```text
//!   field       bytes   meaning
//!   id              8   identifies the token
//!   secret         32   proves that the host was given the token
//!   root hash      32   SHA-256 of the root certificate (in DER) that the host is to trust
//!   checksum        4   start of the SHA-256 of the 72 bytes above; only detects typing errors
//! ```
//!
//! The coordinator stores only a [`TokenRecord`]: the restrictions on the token's use, and a hash of the secret. The
//! token can't be reconstructed from that record. The coordinator enforces single use through an entry in its Raft log.
//! This module makes all other checks. Secrets are compared in constant time, never printed by `Debug`, and zeroed on
//! drop.

mod record;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::time::WallTime;
use thiserror::Error;
use zeroize::Zeroizing;

pub use record::{HOST_NAME_BYTES_MAX, HostName, JoinClaim, JoinRefused, NotAHostName, TokenBinding, TokenRecord};

use super::spiffe::Role;

/// The maximum lifetime of a token. It is short because a token is created only when its host is ready.
pub const JOIN_TOKEN_TTL_MAX: Duration = Duration::from_hours(1);

const PREFIX: &str = "srjoin1.";
const ANY_VERSION: &str = "srjoin";
const BODY_LEN: usize = 8 + 32 + 32;
const CHECKSUM_LEN: usize = 4;

/// Why a join token can't be parsed or created.
#[derive(Debug, Error)]
pub enum TokenError {
    /// The text does not start like a join token.
    #[error("not a join token")]
    NotAToken,
    /// A token of a later version.
    #[error("a join token of an unknown version")]
    UnknownVersion,
    /// A character is missing, or wrong.
    #[error("the join token is mistyped or truncated")]
    Mistyped,
    /// A token was requested for the issuer role. An issuer can't join with a token, because only the root authority
    /// signs issuer certificates.
    #[error("an issuer can't join with a token")]
    ForIssuer,
    /// The requested lifetime is too short or too long.
    #[error("a join token's lifetime must be 1 s to {} s", JOIN_TOKEN_TTL_MAX.as_secs())]
    TtlOutOfRange,
    /// Random bytes could not be generated.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
}

/// A token's public id, used in listings and in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(pub [u8; 8]);

impl fmt::Display for TokenId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TokenId({self})")
    }
}

/// The SHA-256 of a root certificate in DER, by which a host recognises a root that it has never seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RootPin(pub [u8; 32]);

impl RootPin {
    /// Computes the pin (SHA-256) of a root certificate in DER.
    pub fn of(root_der: &[u8]) -> Self {
        Self(sha256(root_der))
    }

    /// Whether this is the pinned root.
    pub fn matches(&self, root_der: &[u8]) -> bool {
        *self == Self::of(root_der)
    }
}

/// A join token, including its secret.
pub struct JoinToken {
    id: TokenId,
    secret: Zeroizing<[u8; 32]>,
    pin: RootPin,
}

impl JoinToken {
    /// Creates a token and the record that the coordinator stores for it.
    pub fn mint(
        binding: TokenBinding,
        root_der: &[u8],
        now: WallTime,
        entropy: &dyn Entropy,
    ) -> Result<(Self, TokenRecord), TokenError> {
        if binding.role == Role::Issuer {
            return Err(TokenError::ForIssuer);
        }
        let ttl_us = binding.expires.0.saturating_sub(now.0);
        if ttl_us < 1_000_000 || u128::from(ttl_us.unsigned_abs()) > JOIN_TOKEN_TTL_MAX.as_micros() {
            return Err(TokenError::TtlOutOfRange);
        }
        let token = Self::draw(root_der, entropy)?;
        let record = TokenRecord { id: token.id, secret_hash: sha256(&*token.secret), binding };
        Ok((token, record))
    }

    /// Generates a random token that pins the root certificate `root_der`. Unlike `mint`, it creates no `TokenRecord`.
    pub fn draw(root_der: &[u8], entropy: &dyn Entropy) -> Result<Self, EntropyError> {
        let secret = Zeroizing::new(random_array(entropy)?);
        Ok(Self { id: TokenId(random_array(entropy)?), secret, pin: RootPin::of(root_der) })
    }

    /// Parses a token, ignoring surrounding whitespace.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let Some(rest) = text.strip_prefix(PREFIX) else {
            let is_token = text.starts_with(ANY_VERSION);
            return Err(if is_token { TokenError::UnknownVersion } else { TokenError::NotAToken });
        };
        let (body_hex, checksum_hex) = rest.split_once('.').ok_or(TokenError::Mistyped)?;
        let mut body = Zeroizing::new([0; BODY_LEN]);
        let mut checksum = [0; CHECKSUM_LEN];
        hex::decode_to_slice(body_hex, body.as_mut_slice()).map_err(|_| TokenError::Mistyped)?;
        hex::decode_to_slice(checksum_hex, &mut checksum).map_err(|_| TokenError::Mistyped)?;
        if checksum != checksum_of(&body) {
            return Err(TokenError::Mistyped);
        }
        Self::from_body(&body).ok_or(TokenError::Mistyped)
    }

    fn from_body(body: &[u8; BODY_LEN]) -> Option<Self> {
        let (id, rest) = body.split_first_chunk::<8>()?;
        let (secret, rest) = rest.split_first_chunk::<32>()?;
        let pin = rest.first_chunk::<32>()?;
        Some(Self { id: TokenId(*id), secret: Zeroizing::new(*secret), pin: RootPin(*pin) })
    }

    /// The text to copy to the host. Anyone who has it can join.
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut body = Zeroizing::new([0; BODY_LEN]);
        let bytes = self.id.0.iter().chain(self.secret.iter()).chain(&self.pin.0);
        body.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        let digits = Zeroizing::new(hex::encode(body.as_slice()));
        let mut text = Zeroizing::new(String::with_capacity(PREFIX.len() + 2 * (BODY_LEN + CHECKSUM_LEN) + 1));
        text.push_str(PREFIX);
        text.push_str(&digits);
        text.push('.');
        text.push_str(&hex::encode(checksum_of(&body)));
        text
    }

    /// The token's id.
    pub const fn id(&self) -> TokenId {
        self.id
    }

    /// The token's secret. Send it only after verifying the coordinator against the root certificate that the token
    /// pins.
    pub fn secret(&self) -> &[u8; 32] {
        &self.secret
    }

    /// The hash of the secret, which the coordinator stores.
    pub fn secret_hash(&self) -> [u8; 32] {
        secret_hash(&self.secret)
    }

    /// The hash of the root certificate that the joining host must trust.
    pub const fn pin(&self) -> RootPin {
        self.pin
    }

    /// Whether `root_der` is the root certificate that this token pins.
    pub fn pin_matches(&self, root_der: &[u8]) -> bool {
        self.pin.matches(root_der)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "JoinToken({}, secret not shown)", self.id)
    }
}

/// The SHA-256 of a secret. The coordinator stores it, and checks a presented secret against it.
pub fn secret_hash(secret: &[u8; 32]) -> [u8; 32] {
    sha256(secret)
}

fn checksum_of(body: &[u8; BODY_LEN]) -> [u8; CHECKSUM_LEN] {
    sha256(body).first_chunk().copied().unwrap_or_default()
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest(&SHA256, bytes).as_ref());
    out
}
