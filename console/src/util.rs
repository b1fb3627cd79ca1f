//! Random tokens, and locks that survive a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;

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
