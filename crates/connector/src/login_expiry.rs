//! The expiry of a source's login, such as a token that only a person can renew. A backup records it, and `status`
//! warns ahead of it.

use strongroom_core::time::WallTime;

/// The entry of [`crate::source::SourceMetadata::position`] that holds the time, in RFC 3339.
pub const POSITION_KEY: &str = "login_expires";

const WARNING_MICROS: i64 = 21 * 86_400 * 1_000_000;

/// From three weeks before the expiry, a phrase such as `expires on 2027-01-14`.
pub fn warning(expiry: WallTime, now: WallTime) -> Option<String> {
    let (time, verb) = (expiry.to_rfc3339(), if expiry > now { "expires" } else { "expired" });
    let (date, _) = time.split_once('T')?;
    (expiry.0.saturating_sub(now.0) <= WARNING_MICROS).then(|| format!("{verb} on {date}"))
}
