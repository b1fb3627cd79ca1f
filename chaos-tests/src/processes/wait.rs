//! Waiting for a condition, with a deadline.

use std::time::Duration;

use strongroom_testkit::wait;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::WaitTimeout as TooLate;

/// A condition was not met before the timeout.
#[derive(Debug, thiserror::Error)]
#[error("after {} s: {what}", limit.as_secs())]
pub struct WaitTimeout {
    /// The last description of the unmet condition.
    pub what: String,
    /// The timeout.
    pub limit: Duration,
}

/// Polls `look` until it succeeds or `limit` expires. An error from `look` describes what is still missing.
pub async fn until<T>(limit: Duration, mut look: impl AsyncFnMut() -> Result<T, String>) -> Result<T, WaitTimeout> {
    let mut what = String::new();
    let found = wait::poll_async(limit, async || look().await.map_err(|missing| what = missing).ok()).await;
    found.ok_or(WaitTimeout { what, limit })
}

/// Sleeps for the duration of a fault. No assertion may depend on the actual length of the sleep.
pub async fn pass(length: Duration) {
    drop(tokio::time::timeout(length, std::future::pending::<()>()).await);
}
