//! What a depot says of its health.
//!
//! Owns the count of what lies in its folder, which is made anew every few minutes: nothing else knows of all files there.

mod holdings;
mod metrics;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use holdings::{Holdings, count};
use metrics::{Facts, put_scrub};
use strongroom_host::health::{Health, HealthSlot, Page, certificate_left, put_certificate, put_clock};
use strongroom_host::{CorrectedClock, Machine, Transport, chain_of};
use strongroom_platform::clock::pause;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::scrubbing::Progress;
use crate::server::{Capacity, Server};
use crate::storage::Storage;

/// How often the files are counted for metrics, and how often for the capacity alone.
const COUNT_EVERY: Duration = Duration::from_mins(5);
const COUNT_WITHOUT_METRICS_EVERY: Duration = Duration::from_hours(6);

/// What the pages are made of.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) server: Arc<Server>,
    pub(super) transport: Arc<Transport>,
    pub(super) machine: Machine,
    pub(super) corrected: CorrectedClock,
    pub(super) scrub: watch::Receiver<Progress>,
    /// Where the repositories are stored.
    pub(super) storage: Storage,
    pub(super) capacity_bytes: u64,
    pub(super) capacity: Arc<Capacity>,
    /// What was counted last.
    pub(super) held: Arc<Mutex<Option<Holdings>>>,
}

impl Pages {
    /// Counts the files periodically, and serves the depot's health.
    pub(super) async fn keep(self, slot: HealthSlot, listener: Option<TcpListener>) {
        let interval = if listener.is_some() || slot.is_served() { COUNT_EVERY } else { COUNT_WITHOUT_METRICS_EVERY };
        tokio::select! {
            () = slot.serve(self.clone(), listener) => {}
            () = self.keep_counting(interval) => {}
        }
    }

    async fn keep_counting(&self, interval: Duration) {
        loop {
            let storage = self.storage.clone();
            match tokio::task::spawn_blocking(move || count(&storage)).await {
                Ok(Ok(held)) => {
                    self.capacity.set_used(held.bytes);
                    *self.held.lock().unwrap_or_else(PoisonError::into_inner) = Some(held);
                }
                Ok(Err(error)) => tracing::warn!(error = chain_of(&error), "failed to count the depot's contents"),
                Err(error) => tracing::error!(%error, "internal error: the depot's contents were not counted"),
            }
            pause(interval).await;
        }
    }
}

impl Health for Pages {
    async fn alive(&self) -> Result<(), &'static str> {
        Ok(())
    }

    async fn ready(&self) -> Result<(), &'static str> {
        let left = certificate_left(&self.transport, self.machine.clock.as_ref());
        if left.is_zero() { Err("its certificate has expired, so agents can't connect") } else { Ok(()) }
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let facts = Facts {
            held: *self.held.lock().unwrap_or_else(PoisonError::into_inner),
            capacity_bytes: self.capacity_bytes,
            free_bytes: self.storage.free_bytes(),
            done: self.server.done(),
        };
        let mut page = facts.to_page();
        put_scrub(&mut page, &self.scrub.borrow(), self.machine.clock.wall());
        put_clock(&mut page, &self.corrected);
        put_certificate(&mut page, &self.transport, self.machine.clock.as_ref());
        Ok(page)
    }
}
