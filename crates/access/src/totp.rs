//! Time-based one-time passwords (RFC 6238) with the parameters that all authenticator apps support: HMAC-SHA-1, six
//! digits and 30 seconds.

use aws_lc_rs::hmac;
use data_encoding::BASE32_NOPAD;
use strongroom_core::time::WallTime;

/// A shared secret.
pub type Secret = [u8; 20];

/// How long an operator stays verified after presenting a code.
pub const VERIFIED_MS: u64 = 15 * 60_000;

const STEP_US: i64 = 30_000_000;

/// The time step that contains a time.
pub fn step_at(time: WallTime) -> u64 {
    u64::try_from(time.0 / STEP_US).unwrap_or_default()
}

/// The code of a time step.
pub fn code(secret: &Secret, step: u64) -> u32 {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret), &step.to_be_bytes());
    let tag = tag.as_ref();
    let offset = tag.last().map_or(0, |byte| usize::from(byte & 0x0f));
    let word = tag.get(offset..).and_then(<[u8]>::first_chunk).copied().map_or(0, u32::from_be_bytes);
    (word & 0x7fff_ffff) % 1_000_000
}

/// The step to which a code belongs, among the current one and its two neighbours.
pub fn step_of(secret: &Secret, presented: u32, now: WallTime) -> Option<u64> {
    let current = step_at(now);
    (current.saturating_sub(1)..=current + 1).rev().find(|step| code(secret, *step) == presented)
}

/// The secret as authenticator apps take it.
pub fn encode(secret: &Secret) -> String {
    BASE32_NOPAD.encode(secret)
}

/// Reads a secret in that form.
pub fn decode(text: &str) -> Option<Secret> {
    BASE32_NOPAD.decode(text.trim().as_bytes()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &Secret = b"12345678901234567890";

    /// The last six digits of the SHA-1 vectors in appendix B of RFC 6238.
    #[test]
    fn codes_match_the_rfc() {
        for (seconds, expected) in [(59, 287_082), (1_111_111_109, 81_804), (20_000_000_000, 353_130)] {
            assert_eq!(code(SECRET, step_at(WallTime(seconds * 1_000_000))), expected);
        }
    }

    #[test]
    fn a_code_is_accepted_one_step_early_or_late() {
        let found = |step: i64| step_of(SECRET, code(SECRET, 1_000), WallTime(step * STEP_US));
        assert_eq!([998, 999, 1_000, 1_001, 1_002].map(found), [None, Some(1_000), Some(1_000), Some(1_000), None]);
    }
}
