//! The state that all requests share, and the helpers for its secrets and locks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;

use crate::{jobs, login, sessions, settings, ticks};

/// What all requests share.
pub(crate) struct Console {
    /// The identity that the console was started with.
    pub(crate) client: Client,
    pub(crate) settings: settings::Settings,
    /// The address under which browsers reach it, without a path.
    pub(crate) origin: String,
    /// Whether it opened the key at its start. Otherwise each session opens it for itself.
    pub(crate) has_key: bool,
    /// Whether the overview last saw one host without approvals, which needs no pages about clusters.
    pub(crate) is_single_host: std::sync::atomic::AtomicBool,
    pub(crate) sessions: sessions::Sessions,
    pub(crate) logins: login::Logins,
    pub(crate) ticks: ticks::Ticks,
    pub(crate) jobs: Arc<jobs::Jobs>,
}

/// A random text that can't be guessed.
pub(crate) fn new_secret(client: &Client) -> Result<String, Failure> {
    let bytes = strongroom_core::entropy::random_array::<32>(client.entropy.as_ref());
    bytes.map(hex::encode).attempt(|| "can't generate a random token")
}

/// Compares secrets in constant time.
pub(crate) fn is_same_secret(given: &str, expected: &str) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(given.as_bytes(), expected.as_bytes()).is_ok()
}

/// A panic in one request does not end the others.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
