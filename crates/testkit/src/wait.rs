//! Polls a condition until it holds or a timeout expires. Every test that waits for another process or thread uses this.
//!
//! The pause between two attempts is a multiple of the time that the last one took. A look at a file is therefore repeated
//! within milliseconds, while a condition that starts a program leaves the processor to the work that it waits for.
#![expect(clippy::disallowed_methods, reason = "tests wait in real time, and only here")]

use std::time::{Duration, Instant};

/// The timeout for any condition, on a machine that is busy with other tests.
pub const TIMEOUT: Duration = Duration::from_mins(2);

const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// Waits until a condition holds. Fails the test after [`TIMEOUT`].
#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(holds_within(TIMEOUT, holds), "timed out waiting for {what}");
}

/// Whether a condition holds before the timeout expires.
#[must_use]
pub fn holds_within(timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
    poll(timeout, || holds().then_some(())).is_some()
}

/// The first result of an attempt; `None` if the timeout expires.
#[must_use]
pub fn poll<T>(timeout: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let started = Instant::now();
        match attempt() {
            Some(result) => return Some(result),
            None => std::thread::sleep(next_pause(started, deadline)?),
        }
    }
}

/// Like [`until`], for asynchronous tests.
pub async fn until_async(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let result = poll_async(TIMEOUT, async || holds().await.then_some(())).await;
    assert!(result.is_some(), "timed out waiting for {what}");
}

/// Like [`poll`], for asynchronous tests.
#[must_use]
pub async fn poll_async<T>(timeout: Duration, mut attempt: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let started = Instant::now();
        if let Some(result) = attempt().await {
            return Some(result);
        }
        tokio::time::sleep(next_pause(started, deadline)?).await;
    }
}

/// The pause after an attempt that has just failed; `None` once the deadline has passed.
fn next_pause(started: Instant, deadline: Instant) -> Option<Duration> {
    (Instant::now() < deadline).then(|| (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX))
}
