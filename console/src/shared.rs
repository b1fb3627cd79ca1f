//! The state that all requests share.

use std::sync::Arc;

use strongroom_operations::Client;

use crate::{jobs, sessions, settings, ticks};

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
    pub(crate) logins: crate::login_state::Logins,
    pub(crate) ticks: ticks::Ticks,
    pub(crate) jobs: Arc<jobs::Jobs>,
}
