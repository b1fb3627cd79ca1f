//! The state of logins that are in progress.

use std::collections::VecDeque;
use std::sync::Mutex;
use strongroom_platform::clock::MonotonicTime;

use crate::attempts::Attempts;

/// The logins that are at the provider, the oldest first.
#[derive(Default)]
pub(crate) struct Pending(pub(crate) Mutex<VecDeque<Started>>);

/// A login that is at the provider.
pub(crate) struct Started {
    pub(crate) state: String,
    pub(crate) nonce: String,
    pub(crate) verifier: String,
    pub(crate) time: MonotonicTime,
}

/// The state of logins that are in progress.
pub(crate) struct Logins {
    pub(crate) announce: Box<dyn Fn(&str) + Send + Sync>,
    /// The secret of the one-time link that has not been used yet.
    pub(crate) link: Mutex<Option<String>>,
    pub(crate) attempts: Mutex<Attempts>,
    pub(crate) began: MonotonicTime,
    pub(crate) pending: Pending,
    /// Two logins of one person must not enrol at once.
    pub(crate) admission: Mutex<()>,
}

impl Logins {
    pub(crate) fn new(announce: Box<dyn Fn(&str) + Send + Sync>, began: MonotonicTime) -> Self {
        let (link, attempts, admission) = Default::default();
        Self { announce, link, attempts, began, pending: Pending::default(), admission }
    }
}
