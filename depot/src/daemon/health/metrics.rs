//! Converts the depot's current state into named metrics.
//!
//! Dashboards rely on these names: new ones may be added, but a name never changes its meaning.
//! `docs/reference/metrics.md` lists them all.

use strongroom_core::time::WallTime;
use strongroom_host::health::Page;

use super::holdings::Holdings;
use crate::daemon::scrubbing::Progress;
use crate::server::ServerCounters;

/// The depot's state at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct DepotMetrics {
    /// The number of stored bytes and packs; `None` until the files have been counted for the first time.
    pub(super) held: Option<Holdings>,
    /// The configured capacity in bytes.
    pub(super) capacity_bytes: u64,
    /// Free bytes on the volume, if known.
    pub(super) free_bytes: Option<u64>,
    /// The server's counters.
    pub(super) done: ServerCounters,
}

impl DepotMetrics {
    pub(super) fn to_page(&self) -> Page {
        let mut page = Page::default();
        let ServerCounters { connections, uploads, bytes, packs, receipts, refusals, challenges } = &self.done;
        if let Some(held) = self.held {
            page.put("strongroom_depot_bytes", "Total size of all files at the last count.", held.bytes);
            page.put("strongroom_depot_packs", "Packs at the last count.", held.packs);
        }
        page.put("strongroom_depot_capacity_bytes", "Bytes that the depot may hold.", self.capacity_bytes);
        if let Some(free) = self.free_bytes {
            page.put("strongroom_depot_free_bytes", "Bytes that the depot's volume has left.", free);
        }
        page.put("strongroom_depot_connections", "Connections of agents that are open.", *connections);
        page.put(
            "strongroom_depot_uploads",
            "Uploads that are open; one without a connection stays so for some seconds.",
            *uploads,
        );
        page.put("strongroom_depot_bytes_received_total", "Bytes received from agents.", *bytes);
        page.put("strongroom_depot_packs_received_total", "Packs that were made durable.", *packs);
        page.put("strongroom_depot_receipts_total", "Receipts accepted by the cluster.", *receipts);
        for (code, number) in refusals {
            let help = "Rejected agent requests, by error code.";
            page.put_of("strongroom_depot_refusals_total", help, &[("code", &format!("SR{code:04}"))], *number);
        }
        for ((depot, possession), number) in challenges {
            let help = "Storage challenges sent to other depots, by result.";
            let labels = [("depot", depot.to_string()), ("result", possession.word().to_owned())];
            let labels = labels.each_ref().map(|(name, value)| (*name, value.as_str()));
            page.put_of("strongroom_depot_challenges_total", help, &labels, *number);
        }
        page
    }
}

/// Adds the scrub's metrics to the page.
pub(super) fn put_scrub(page: &mut Page, Progress { round, bytes, .. }: &Progress, now: WallTime) {
    page.put("strongroom_scrub_bytes_total", "Bytes of packs that the scrub read and found intact.", *bytes);
    page.put("strongroom_scrub_damaged_files", "Files that are damaged and not replaced yet.", round.damaged);
    page.put("strongroom_scrub_mended_files_total", "Damaged files that were replaced.", round.mended);
    page.put(
        "strongroom_scrub_late_seconds",
        "How far the scrub is behind its 30-day schedule.",
        round.late(now).as_secs(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_values_are_omitted() {
        let text = DepotMetrics::default().to_page().to_text();
        assert!(!text.contains("strongroom_depot_bytes ") && !text.contains("strongroom_depot_free_bytes"), "{text}");
        let held = Some(Holdings { bytes: 30, packs: 2 });
        let done = ServerCounters { refusals: [(6, 3)].into(), ..ServerCounters::default() };
        let text = DepotMetrics { held, done, free_bytes: Some(0), ..DepotMetrics::default() }.to_page().to_text();
        for line in ["depot_bytes 30", "depot_packs 2", "depot_free_bytes 0", "depot_refusals_total{code=\"SR0006\"} 3"]
        {
            assert!(text.contains(&format!("\nstrongroom_{line}\n")), "{line} is not in:\n{text}");
        }
    }
}
