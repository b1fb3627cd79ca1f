//! The web console: server-rendered pages on the client library, without scripts or external files.
//!
//! ```text
//!   server (TLS, headers) ─► router (session, CSRF) ─┬─► login: one-time link, LDAP or OpenID Connect, then TOTP
//!                                                    └─► pages ─► client, as the person who is logged in
//! ```
//!
//! The console decides nothing about access to the cluster: each person has an identity, and the coordinator and depots
//! apply its roles. Pages are blocking code, like the client, and run on a pool of threads.

mod attempts;
mod http;
mod jobs;
mod login;
mod pages;
mod router;
mod server;
mod sessions;
mod settings;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use server::{Options, run};
use strongroom_client::Client;
use strongroom_client::failure::{Attempt as _, Failure};

/// What all requests share.
struct Console {
    /// The identity that the console was started with.
    client: Client,
    settings: settings::Settings,
    /// The address under which browsers reach it, without a path.
    origin: String,
    /// Whether it can decrypt records.
    has_key: bool,
    sessions: sessions::Sessions,
    logins: login::Logins,
    jobs: jobs::Jobs,
}

/// A random text that can't be guessed.
fn new_secret(client: &Client) -> Result<String, Failure> {
    let bytes = strongroom_core::entropy::random_array::<32>(client.entropy.as_ref());
    bytes.map(hex::encode).attempt(|| "can't generate a random token")
}

/// Compares secrets in constant time.
fn is_same_secret(given: &str, expected: &str) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(given.as_bytes(), expected.as_bytes()).is_ok()
}

/// A panic in one request does not end the others.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
