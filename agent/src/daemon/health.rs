//! What an agent says of its health.
//!
//! Owns when it is ready: while a leader lets it in. It goes on without one, by what it was told last, and brings everything
//! once there is one again.

mod metrics;
mod problems;

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_host::Transport;
use strongroom_host::health::{Health, Page, certificate_left, put_certificate, put_clock};
use tokio::sync::watch;

use super::site::Site;
use metrics::{Facts, Uploading};
pub(super) use problems::AgentProblems;

/// What the pages are made of.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) site: Arc<Site>,
    pub(super) transport: Arc<Transport>,
    /// Whether a leader lets it in.
    pub(super) is_let_in: watch::Receiver<bool>,
}

impl Pages {
    fn facts(&self) -> Facts {
        let (site, settings) = (&self.site, self.site.settings());
        let now = site.machine().clock.wall();
        let mut held_up: BTreeMap<_, u64> = BTreeMap::new();
        let mut uploads = BTreeMap::new();
        for (source, standing) in site.standings() {
            if let Some((code, _)) = standing.trouble {
                *held_up.entry(code).or_default() += 1;
            }
            if let Some(takes) = standing.takes {
                let window_s = site.promises().window_s(source, now, jiff::tz::db());
                uploads.insert(source, Uploading { takes, window_s });
            }
        }
        Facts {
            waiting: site.spool().waiting(),
            spool_bytes_max: settings.spool_bytes_max,
            free_bytes: site.folder().disk().free_space().ok(),
            free_bytes_min: settings.spool_free_bytes_min,
            bytes_sent: site.spool().bytes_sent(),
            held_up,
            uploads,
            backups: site.tally().read(),
            is_let_in: *self.is_let_in.borrow(),
            now,
        }
    }
}

impl Health for Pages {
    async fn alive(&self) -> Result<(), &'static str> {
        Ok(())
    }

    async fn ready(&self) -> Result<(), &'static str> {
        if certificate_left(&self.transport, self.site.machine().clock.as_ref()).is_zero() {
            return Err("its certificate has expired, so its connections are rejected");
        }
        let is_let_in = *self.is_let_in.borrow();
        if is_let_in { Ok(()) } else { Err("not connected to a coordinator leader, so no runs are scheduled") }
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let mut page = self.facts().to_page();
        if let Some(clock) = self.site.context().corrected.as_ref() {
            put_clock(&mut page, clock);
        }
        put_certificate(&mut page, &self.transport, self.site.machine().clock.as_ref());
        Ok(page)
    }
}
