//! A member's health and metrics endpoints.
//!
//! A member is alive while its thread responds. A member is ready while it accepts clients and its cluster has a
//! leader.

mod liveness;
mod metrics;
mod sources;
pub mod syncs;

use std::sync::Arc;
use std::time::Duration;

use strongroom_host::Transport;
use strongroom_host::health::{Health, Page, put_certificate};
use strongroom_platform::clock::Clock;
use tokio::sync::{Semaphore, watch};

use super::clock::MemberClock;
use crate::member::Member;
use crate::scheduler::{Forecast, Outlook};
use crate::server::certifier::Certifier;
use crate::server::journals::Observation;
use crate::server::liveness::HostLiveness;
use crate::server::open::OpenConnections;
use crate::server::{Engine, Running};
use metrics::{MetricInputs, Metrics};
use sources::{LOOKUP_BATCH, SOURCES_MAX, add_details, select_sources};
use syncs::Syncs;

/// How long a health or metrics request waits for the member's thread to respond.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The response text when the member's thread does not respond within `INSPECT_TIMEOUT`.
const STUCK: &str = "the member does not answer";
/// The maximum number of health and metrics requests that may query the member's thread at once. Further requests fail
/// and must be retried.
const READERS_MAX: usize = 4;

/// The data sources of the health and metrics pages.
#[derive(Clone)]
pub struct Pages {
    engine: Engine,
    outlook: watch::Receiver<Arc<Outlook>>,
    forecast: watch::Receiver<Arc<Forecast>>,
    open: Arc<OpenConnections>,
    liveness: Arc<HostLiveness>,
    clock: Arc<dyn Clock>,
    issuer: Option<Arc<Certifier>>,
    member_clock: Option<Arc<MemberClock>>,
    transport: Option<Arc<Transport>>,
    syncs: Syncs,
    readers: Arc<Semaphore>,
}

impl Pages {
    /// Creates the health and metrics pages of a running member.
    pub fn of(running: &Running, clock: Arc<dyn Clock>) -> Self {
        Self {
            engine: running.engine().clone(),
            outlook: running.outlook().clone(),
            forecast: running.forecast().clone(),
            open: Arc::clone(running.open()),
            liveness: Arc::clone(running.liveness()),
            clock,
            issuer: None,
            member_clock: None,
            transport: None,
            syncs: Syncs::default(),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }

    /// Sets the issuer certificate whose remaining lifetime the metrics report. `None` if the member has no issuer.
    pub(super) fn with_issuer(self, issuer: Option<Arc<Certifier>>) -> Self {
        Self { issuer, ..self }
    }

    /// Sets the member's corrected clock, so that the metrics can report how far off the machine's clock is.
    pub(super) fn with_member_clock(self, clock: Arc<MemberClock>) -> Self {
        Self { member_clock: Some(clock), ..self }
    }

    /// Sets the TLS transport, so that the metrics can report on the member's own certificate.
    pub(super) fn with_certificate(self, transport: Arc<Transport>) -> Self {
        Self { transport: Some(transport), ..self }
    }

    /// Sets the histogram of Raft log fsync latencies that the metrics report.
    pub(super) fn with_syncs(self, syncs: Syncs) -> Self {
        Self { syncs, ..self }
    }

    /// Runs `look` on the member's thread. Returns `None` on a timeout or if there are too many concurrent readers.
    async fn look<T: Send + 'static>(&self, look: impl FnOnce(&Member) -> T + Send + 'static) -> Option<T> {
        let _reader = self.readers.try_acquire().ok()?;
        tokio::time::timeout(INSPECT_TIMEOUT, self.engine.inspect(look)).await.ok()?.ok()
    }
}

impl Health for Pages {
    async fn alive(&self) -> Result<(), &'static str> {
        self.look(|_| ()).await.ok_or(STUCK)
    }

    async fn ready(&self) -> Result<(), &'static str> {
        let looked = self.look(|member| {
            let is_member = member.machine().configuration().has(member.identity().member);
            (is_member, member.standing().leader.is_some())
        });
        let looked = looked.await;
        if self.open.denied().current().is_closed() {
            return Err("the deny-list is unavailable, so all connections are rejected");
        }
        match looked {
            Some((true, true)) if self.open.is_cut_off() => {
                Err("no recent contact with the cluster, so only members may connect")
            }
            Some((true, true)) => Ok(()),
            Some((false, _)) => Err("the member is not part of the cluster yet"),
            Some((true, false)) => Err("no leader is known"),
            None => Err(STUCK),
        }
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let counters = self.engine.tally();
        let selected =
            select_sources(&counters.backups(), &self.outlook.borrow(), &self.forecast.borrow(), self.clock.wall());
        let mut sources = Vec::new();
        for some in selected.chunks(LOOKUP_BATCH).map(<[_]>::to_vec) {
            let (depots, journals, wall) = (self.liveness.depots(), self.liveness.journals(), self.clock.wall());
            let read = move |member: &Member| {
                let (rows, cluster_ms) = (member.machine().rows(), member.machine().stamp().accrued_ms);
                add_details(rows, some, Observation { cluster_ms, wall, depots: &depots, view: Some(&journals) })
            };
            sources.extend(self.look(read).await.ok_or(STUCK)?);
            if sources.len() >= SOURCES_MAX {
                break;
            }
        }
        sources.truncate(SOURCES_MAX);
        let inputs = MetricInputs {
            queued: self.engine.queued(),
            connections: self.open.count(),
            proposals: counters.proposals(),
            commits: counters.commits(),
            syncs: self.syncs.histogram(),
            leader_changes: counters.leader_changes(),
            snapshots: counters.snapshots(),
            flush_age_s: counters.flush_age_s(self.clock.monotonic()),
            is_closed: self.open.denied().current().is_closed(),
            is_cut_off: self.open.is_cut_off(),
            outlook: Arc::clone(&self.outlook.borrow()),
            sources,
        };
        let mut reading = self.look(move |member| Metrics::of(member, &inputs)).await.ok_or(STUCK)?;
        reading.put_issuer(self.issuer.as_ref().map(|issuer| issuer.validity().left(self.clock.wall())));
        reading.put_clock_error(self.member_clock.as_ref().map(|clock| clock.error()));
        let (mut page, detectors) = (reading.into_page(), Arc::clone(&self.liveness));
        liveness::put(&mut page, &self.look(move |member| liveness::hosts(member, &detectors)).await.ok_or(STUCK)?);
        if let Some(transport) = &self.transport {
            put_certificate(&mut page, transport, self.clock.as_ref());
        }
        Ok(page)
    }
}
