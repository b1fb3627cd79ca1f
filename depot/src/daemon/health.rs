//! The depot's health checks and metrics.
//!
//! This module also counts the stored files periodically, because no other component knows of all of them.

mod holdings;
mod metrics;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use holdings::{Holdings, count};
use metrics::{DepotMetrics, put_scrub};
use strongroom_host::health::{Health, HealthSlot, Page, certificate_left, put_certificate, put_clock};
use strongroom_host::{CorrectedClock, Machine, Transport, chain_of};
use strongroom_platform::clock::pause;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::scrubbing::Progress;
use crate::server::{Capacity, Server};
use crate::storage::Storage;

/// The intervals between counts of the stored files. The first applies if metrics are served, and the second if only
/// the capacity check needs the count.
const COUNT_INTERVAL: Duration = Duration::from_mins(5);
const COUNT_INTERVAL_WITHOUT_METRICS: Duration = Duration::from_hours(6);
/// A large depot is counted less often, so that counting takes at most this share of the time, but at least hourly.
const COUNT_TIME_SHARE: u32 = 2_000;

/// The inputs of the health and metrics pages.
#[derive(Clone)]
pub(super) struct HealthPages {
    pub(super) server: Arc<Server>,
    pub(super) transport: Arc<Transport>,
    pub(super) machine: Machine,
    pub(super) corrected: CorrectedClock,
    pub(super) scrub: watch::Receiver<Progress>,
    /// Where the repositories are stored.
    pub(super) storage: Storage,
    pub(super) capacity_bytes: u64,
    pub(super) capacity: Arc<Capacity>,
    /// The latest count of the stored bytes and packs.
    pub(super) held: Arc<Mutex<Option<Holdings>>>,
}

impl HealthPages {
    /// Counts the stored files periodically, and serves the depot's health and metrics pages.
    pub(super) async fn keep(self, slot: HealthSlot, listener: Option<TcpListener>) {
        let interval =
            if listener.is_some() || slot.is_served() { COUNT_INTERVAL } else { COUNT_INTERVAL_WITHOUT_METRICS };
        tokio::select! {
            () = slot.serve(self.clone(), listener) => {}
            () = self.keep_counting(interval) => {}
        }
    }

    async fn keep_counting(&self, interval: Duration) {
        loop {
            let (storage, begun) = (self.storage.clone(), self.machine.clock.monotonic());
            match tokio::task::spawn_blocking(move || count(&storage)).await {
                Ok(Ok(held)) => {
                    self.capacity.set_used(held.bytes);
                    *self.held.lock().unwrap_or_else(PoisonError::into_inner) = Some(held);
                }
                Ok(Err(error)) => tracing::warn!(error = chain_of(&error), "failed to count the depot's contents"),
                Err(error) => tracing::error!(%error, "internal error: the depot's contents were not counted"),
            }
            let took = self.machine.clock.monotonic().since(begun);
            pause(took.saturating_mul(COUNT_TIME_SHARE).min(Duration::from_hours(1)).max(interval)).await;
        }
    }
}

impl Health for HealthPages {
    async fn alive(&self) -> Result<(), &'static str> {
        Ok(())
    }

    async fn ready(&self) -> Result<(), &'static str> {
        let left = certificate_left(&self.transport, self.machine.clock.as_ref());
        if left.is_zero() { Err("its certificate has expired, so agents can't connect") } else { Ok(()) }
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let facts = DepotMetrics {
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
