//! The metrics of restores and drills. They run in other processes, so their results are read from the coordinator.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_host::health::Page;
use strongroom_model::failure::Failure;
use strongroom_model::restores::{RESTORE_ACTION, ReportRestore, RestoreKind};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, history};
use strongroom_operations::protect::status::drills;

/// Well below the timeout of a scrape, so that the roles' metrics arrive without a quorum too.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most audit events that one scrape reads.
const EVENTS_MAX: u64 = 4_096;

pub(super) struct RecoveryMetrics {
    client: Client,
    started: WallTime,
    restores: Mutex<Restores>,
}

#[derive(Default)]
struct Restores {
    next_event: Option<u64>,
    /// By kind and result.
    counts: BTreeMap<(&'static str, &'static str), u64>,
}

impl RecoveryMetrics {
    pub(super) fn new(client: &Client, endpoint: String, identity: PathBuf) -> Self {
        let mut client = client.with_timeout(TIMEOUT);
        (client.location.endpoints, client.location.identity) = (vec![endpoint], Some(identity));
        Self { started: client.clock.wall(), client, restores: Mutex::default() }
    }

    /// The metrics; none while the coordinator can't be read. This blocks.
    pub(super) fn page(&self) -> Page {
        let read = self.read().inspect_err(|failure| {
            tracing::warn!(error = failure.chain().join(": "), "failed to read the metrics of restores and drills");
        });
        read.unwrap_or_default()
    }

    fn read(&self) -> Result<Page, Failure> {
        let (mut coordinator, mut page) = (Coordinator::look(&self.client)?, Page::default());
        for row in coordinator.sources()?.into_values() {
            for drill in drills::results(&row) {
                let labels = [("source", row.source.as_str()), ("drill", drill.drill.as_str())];
                page.put_of(
                    "strongroom_drill_passed",
                    "Whether the newest run of a drill passed.",
                    &labels,
                    drill.passed.into(),
                );
                let time = u64::try_from(drill.time.0 / 1_000_000).unwrap_or_default();
                page.put_of("strongroom_drill_timestamp_seconds", "When that run ended.", &labels, time);
                if let Some(ms) = drill.rto_ms {
                    page.put_of(
                        "strongroom_drill_recovery_seconds",
                        "Its recovery time, rounded up.",
                        &labels,
                        ms.div_ceil(1_000),
                    );
                }
            }
        }
        self.add_restores(&mut coordinator, &mut page).map(|()| page)
    }

    fn add_restores(&self, coordinator: &mut Coordinator, page: &mut Page) -> Result<(), Failure> {
        let mut restores = self.restores.lock().unwrap_or_else(PoisonError::into_inner);
        let size = history::size(coordinator)?;
        let from = restores.next_event.unwrap_or(size.saturating_sub(EVENTS_MAX));
        history::read(coordinator, from..size.min(from + EVENTS_MAX), |event| {
            restores.next_event = Some(event.number + 1);
            if event.action == RESTORE_ACTION
                && event.refusal.is_none()
                && event.time >= self.started
                && let Some(restore) = ReportRestore::from_object(&event.object)
            {
                let result = if restore.failed == 0 { "succeeded" } else { "failed" };
                *restores.counts.entry((restore.kind.word(), result)).or_default() += 1;
            }
        })?;
        for kind in [RestoreKind::Full, RestoreKind::Partial, RestoreKind::Undo].map(RestoreKind::word) {
            for result in ["succeeded", "failed"] {
                let count = restores.counts.get(&(kind, result)).copied().unwrap_or_default();
                page.put_of(
                    "strongroom_restores_total",
                    "Restores in the cluster.",
                    &[("kind", kind), ("result", result)],
                    count,
                );
            }
        }
        Ok(())
    }
}
