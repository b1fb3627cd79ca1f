//! The text of a host's token: `srhost1.<JSON in base64url>.<checksum>`. The checksum only detects typing errors.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use zeroize::Zeroizing;

/// The start of every such token.
pub const PREFIX: &str = "srhost1.";
/// More than the size of a token with an issuer and the largest keyring.
pub const BYTES_MAX: u64 = 1024 * 1024;

fn checksum(body: &str) -> String {
    let [a, b, c, d, ..] = labelled_hash(CipherSuite::Fips, "host token", body.as_bytes());
    hex::encode([a, b, c, d])
}

/// The token with this content.
pub fn encode(json: &[u8]) -> String {
    let body = Zeroizing::new(URL_SAFE_NO_PAD.encode(json));
    format!("{PREFIX}{}.{}", body.as_str(), checksum(&body))
}

/// The content of a token; `None` if it is mistyped or truncated.
pub fn decode<T: DeserializeOwned>(token: &str) -> Option<T> {
    let (body, _) = token.strip_prefix(PREFIX)?.split_once('.').filter(|(body, sum)| checksum(body) == *sum)?;
    serde_json::from_slice(&Zeroizing::new(URL_SAFE_NO_PAD.decode(body).ok()?)).ok()
}
