//! Renders the agent's current status as metrics.
//!
//! Dashboards rely on the metric names: names may be added, but never change their meaning. `docs/reference/metrics.md`
//! lists them all. Sources are labelled by id.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_host::health::Page;

use crate::daemon::backup_counters::SourceCounters;
use crate::spool::Waiting;

/// The status of an agent at one moment.
#[derive(Clone, Debug)]
pub(super) struct AgentStatus {
    /// The contents of the spool.
    pub(super) waiting: Waiting,
    /// Bytes that the spool may hold.
    pub(super) spool_bytes_max: u64,
    /// Free bytes on the spool's volume, if known.
    pub(super) free_bytes: Option<u64>,
    /// Bytes of the volume that the spool leaves free.
    pub(super) free_bytes_min: u64,
    /// Bytes of packs that were read for upload.
    pub(super) bytes_sent: u64,
    /// The number of sources whose uploads are blocked, by error code.
    pub(super) blocked_sources: BTreeMap<Code, u64>,
    /// Sources with an upload in progress.
    pub(super) uploads: BTreeMap<SourceId, Uploading>,
    /// The backup counters of each source.
    pub(super) backups: BTreeMap<SourceId, SourceCounters>,
    /// Whether the agent is connected to a leader.
    pub(super) is_connected: bool,
    /// The current time.
    pub(super) now: WallTime,
}

/// The status of one source's upload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uploading {
    /// Estimated time until all depots have the snapshots.
    pub(super) takes: Duration,
    /// Seconds until the source's backup window closes; `None` if it never closes.
    pub(super) window_s: Option<u64>,
}

impl AgentStatus {
    pub(super) fn to_page(&self) -> Page {
        let mut page = Page::default();
        let connected = "Whether this agent is connected to the coordinator leader.";
        page.put("strongroom_agent_is_connected", connected, u64::from(self.is_connected));
        self.put_spool(&mut page);
        let sent = "Bytes of packs sent to depots, including retransmissions.";
        page.put("strongroom_agent_bytes_sent_total", sent, self.bytes_sent);
        for (code, number) in &self.blocked_sources {
            let help = "Sources whose snapshots can't be uploaded, by error code.";
            page.put_of("strongroom_agent_sources_held_up", help, &[("code", &code.to_string())], *number);
        }
        for (source, it) in &self.uploads {
            let (source, help) = (source.to_string(), "Estimated time until all pending uploads finish.");
            page.put_of("strongroom_agent_upload_left_seconds", help, &[("source", &source)], it.takes.as_secs());
        }
        for (source, window_s) in self.uploads.iter().filter_map(|(source, it)| Some((source, it.window_s?))) {
            let help = "Time left in the backup window of a source with pending uploads; 0 if the window is closed.";
            page.put_of("strongroom_agent_window_left_seconds", help, &[("source", &source.to_string())], window_s);
        }
        self.put_backups(&mut page);
        page
    }

    fn put_spool(&self, page: &mut Page) {
        let Waiting { bytes, packs, snapshots, oldest } = self.waiting;
        page.put("strongroom_spool_bytes", "Bytes that the spool holds.", bytes);
        page.put("strongroom_spool_bytes_max", "Bytes that the spool may hold.", self.spool_bytes_max);
        if let Some(free) = self.free_bytes {
            let usable = free.saturating_sub(self.free_bytes_min);
            page.put("strongroom_spool_free_bytes", "Bytes of its volume that the spool may still take.", usable);
        }
        page.put("strongroom_spool_packs", "Packs in the spool.", packs);
        let waiting = "Snapshots not yet uploaded to all their depots.";
        page.put("strongroom_spool_snapshots", waiting, snapshots);
        let age_s = oldest.map_or(0, |oldest| self.now.0.saturating_sub(oldest.0) / 1_000_000);
        let oldest = "Age of the oldest snapshot not yet uploaded; 0 if there is none.";
        page.put("strongroom_spool_oldest_age_seconds", oldest, u64::try_from(age_s).unwrap_or_default());
    }

    fn put_backups(&self, page: &mut Page) {
        for (source, it) in &self.backups {
            let source = source.to_string();
            for (result, number) in [("complete", it.complete), ("incomplete", it.incomplete), ("failed", it.failed)] {
                let labels = [("source", source.as_str()), ("result", result)];
                page.put_of("strongroom_agent_backups_total", "Backups that ended.", &labels, number);
            }
        }
        let mut of = |name, help, value: fn(&SourceCounters) -> Option<u64>| {
            for (source, it) in &self.backups {
                if let Some(value) = value(it) {
                    page.put_of(name, help, &[("source", &source.to_string())], value);
                }
            }
        };
        let read = "Bytes that backups read from their source.";
        of("strongroom_backup_bytes_read_total", read, |it| Some(it.bytes_read));
        let stored = "Bytes that backups put into the spool.";
        of("strongroom_backup_bytes_stored_total", stored, |it| Some(it.bytes_stored));
        let took = "How long the newest backup took until its snapshot was in the spool, or it failed.";
        of("strongroom_backup_duration_seconds", took, |it| Some(it.took.as_secs()));
        let last = "When the newest complete snapshot was taken, by this host's clock.";
        let seconds = |it: &SourceCounters| u64::try_from(it.last_success?.0 / 1_000_000).ok();
        of("strongroom_agent_last_snapshot_timestamp_seconds", last, seconds);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_label_sources_by_id_and_report_the_spool_age() {
        let backups = SourceCounters {
            complete: 2,
            failed: 1,
            bytes_read: 10,
            took: Duration::from_secs(90),
            last_success: Some(WallTime(1_700_000_000_900_000)),
            ..SourceCounters::default()
        };
        let status = AgentStatus {
            waiting: Waiting { bytes: 7, packs: 3, snapshots: 2, oldest: Some(WallTime(1_700_000_000_000_000)) },
            now: WallTime(1_700_000_060_000_000),
            free_bytes: Some(5),
            free_bytes_min: 10,
            blocked_sources: [(Code::DepotUnreachable, 1)].into(),
            uploads: [
                (SourceId([1; 16]), Uploading { takes: Duration::from_mins(2), window_s: Some(60) }),
                (SourceId([2; 16]), Uploading { takes: Duration::ZERO, window_s: None }),
            ]
            .into(),
            backups: [(SourceId([1; 16]), backups), (SourceId([2; 16]), SourceCounters::default())].into(),
            spool_bytes_max: 100,
            bytes_sent: 0,
            is_connected: false,
        };
        let text = status.to_page().to_text();
        let source = format!("source=\"{}\"", "01".repeat(16));
        for line in [
            "strongroom_agent_is_connected 0".to_owned(),
            "strongroom_spool_bytes 7".to_owned(),
            "strongroom_spool_free_bytes 0".to_owned(),
            "strongroom_spool_oldest_age_seconds 60".to_owned(),
            format!("strongroom_agent_sources_held_up{{code=\"{}\"}} 1", Code::DepotUnreachable),
            format!("strongroom_agent_backups_total{{{source},result=\"complete\"}} 2"),
            format!("strongroom_agent_upload_left_seconds{{{source}}} 120"),
            format!("strongroom_agent_window_left_seconds{{{source}}} 60"),
            format!("strongroom_backup_duration_seconds{{{source}}} 90"),
            format!("strongroom_agent_last_snapshot_timestamp_seconds{{{source}}} 1700000000"),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
        // Samples of one metric are grouped, and a source that never succeeded has no last-snapshot timestamp.
        assert_eq!(text.matches("# TYPE strongroom_backup_bytes_read_total counter").count(), 1);
        assert_eq!(text.matches("\nstrongroom_agent_last_snapshot_timestamp_seconds{").count(), 1);
    }
}
