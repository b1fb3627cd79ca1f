//! The text format of a host token, which bundles the join tokens of a host's roles:
//! `srhost1.<JSON in base64url>.<checksum>`. The checksum only detects typing errors.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use zeroize::Zeroizing;

/// The prefix of every host token.
pub const PREFIX: &str = "srhost1.";
/// The size limit of a host token. It leaves room for an issuer and the largest possible keyring.
pub const BYTES_MAX: u64 = 1024 * 1024;

fn checksum(body: &str) -> String {
    let [a, b, c, d, ..] = labelled_hash(CipherSuite::Fips, "host token", body.as_bytes());
    hex::encode([a, b, c, d])
}

/// Encodes JSON content as the text of a host token.
pub fn encode(json: &[u8]) -> String {
    let body = Zeroizing::new(URL_SAFE_NO_PAD.encode(json));
    format!("{PREFIX}{}.{}", body.as_str(), checksum(&body))
}

/// Decodes the JSON content of a host token. Returns `None` if the token is mistyped or truncated.
pub fn decode<T: DeserializeOwned>(token: &str) -> Option<T> {
    let (body, _) = token.strip_prefix(PREFIX)?.split_once('.').filter(|(body, sum)| checksum(body) == *sum)?;
    serde_json::from_slice(&Zeroizing::new(URL_SAFE_NO_PAD.decode(body).ok()?)).ok()
}
