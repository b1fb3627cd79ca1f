//! A member's metrics.
//!
//! Dashboards depend on the metric names, so names may be added but never change meaning. The values come from a single
//! inspection of the member, so they are consistent with each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strongroom_host::health::Page;
use strongroom_retention::journal::JournalState;

use super::sources::SourceMetrics;
use crate::id::MemberId;
use crate::member::Member;
use crate::raft::{Progress, Role};
use crate::scheduler::Outlook;
use crate::server::engine::Histogram;
use crate::state::base::counters::Counter;
use crate::state::query;

/// A member's metrics at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Metrics(Page);

/// Metric inputs that are collected outside the member's thread.
#[derive(Clone, Debug, Default)]
pub(super) struct MetricInputs {
    /// Number of requests queued for the member's thread.
    pub(super) queued: usize,
    /// Number of open connections.
    pub(super) connections: usize,
    /// The number of Raft proposals, by family of commands and by result.
    pub(super) proposals: BTreeMap<(&'static str, &'static str), u64>,
    /// Latency of proposals that were committed and applied.
    pub(super) commits: Histogram,
    /// The latency of Raft log fsyncs.
    pub(super) syncs: Histogram,
    /// Number of leader changes.
    pub(super) leader_changes: u64,
    /// The number of Raft snapshots sent, by recipient and result.
    pub(super) snapshots: BTreeMap<(MemberId, &'static str), u64>,
    /// Whether the deny-list is unavailable, so that all connections are rejected.
    pub(super) is_closed: bool,
    /// Whether this member has lost contact with the leader, and therefore accepts connections only from other members.
    pub(super) is_cut_off: bool,
    /// Per-source metrics.
    pub(super) sources: Vec<SourceMetrics>,
    /// Seconds since the applied state was last flushed to the state store.
    pub(super) flush_age_s: u64,
    /// The scheduler's current plan, while this member is the leader.
    pub(super) outlook: Arc<Outlook>,
}

impl Metrics {
    /// Builds the metrics from the member's own state and from `inputs`, which were collected outside the member's
    /// thread.
    pub(super) fn of(member: &Member, inputs: &MetricInputs) -> Self {
        let mut reading = Self::default();
        reading.put_member(member);
        reading.put_inputs(inputs);
        reading
    }

    fn put_member(&mut self, member: &Member) {
        let (standing, machine, group) = (member.standing(), member.machine(), member.group());
        let configuration = machine.configuration();
        let mut gauge = |name, help, value| self.put(name, help, value);
        gauge("strongroom_raft_term", "The latest Raft term that the member knows.", standing.term.0);
        let leads = u64::from(standing.role == Role::Leader);
        gauge("strongroom_raft_is_leader", "Whether the member is the leader.", leads);
        let has_leader = u64::from(standing.leader.is_some());
        gauge("strongroom_raft_has_leader", "Whether the member knows a leader.", has_leader);
        let (committed, applied) = (standing.committed.0, machine.position().index.0);
        gauge("strongroom_raft_committed_index", "Committed log entries.", committed);
        gauge("strongroom_raft_applied_index", "Entries that are applied.", applied);
        let lag = committed.saturating_sub(applied);
        gauge("strongroom_raft_apply_lag_entries", "Log entries that are committed but not yet applied.", lag);
        gauge("strongroom_raft_last_index", "The last entry in the log.", standing.last.0);
        let floor = group.log().floor().position.index.0;
        gauge("strongroom_raft_floor_index", "Log entries removed by compaction.", floor);
        gauge("strongroom_raft_log_bytes", "Bytes of entries in memory.", group.entry_bytes() as u64);
        gauge("strongroom_raft_rows_unflushed", "Rows not yet flushed to the database.", machine.changed_rows() as u64);
        gauge("strongroom_raft_boots", "How often the member was started.", member.identity().boot);
        gauge(
            "strongroom_raft_is_joint",
            "Whether a membership change is in progress.",
            u64::from(configuration.is_joint()),
        );
        if standing.role == Role::Leader {
            self.put_peers(member);
        }
        for (part, number) in [("voter", configuration.voters.len()), ("learner", configuration.learners.len())] {
            self.put_of("strongroom_raft_members", "Members of the cluster.", &[("state", part)], number as u64);
        }
        for (counter, value) in query::counts(machine.rows()).unwrap_or_default() {
            if let Some((name, help, label)) = counter_metric(counter) {
                let labels = [("state", label)];
                self.put_of(name, help, if label.is_empty() { &[] } else { &labels }, value);
            }
        }
    }

    /// Adds the peers' replication progress, as the leader sees it.
    fn put_peers(&mut self, member: &Member) {
        let (me, last) = (member.identity().member, member.standing().last.0);
        let peers: Vec<_> = member.group().progress().into_iter().filter(|peer| peer.member != me).collect();
        let mut of = |name, help, value: fn(&Progress, u64) -> u64| {
            for peer in &peers {
                self.put_of(name, help, &[("member", &peer.member.to_string())], value(peer, last));
            }
        };
        let lag = "Entries that a member is not known to have on its disk.";
        of("strongroom_raft_peer_lag_entries", lag, |peer, last| last.saturating_sub(peer.matched.0));
        let active = "Whether a member responded recently.";
        of("strongroom_raft_peer_is_active", active, |peer, _| u64::from(peer.is_active));
        let snapshot = "Whether a member waits for a snapshot of the state.";
        of("strongroom_raft_peer_needs_snapshot", snapshot, |peer, _| u64::from(peer.needs_snapshot));
    }

    /// Adds the metric for the remaining lifetime of this member's issuer certificate. The metric is 0 if the issuer
    /// has expired, and is omitted only if the member has no issuer.
    pub(super) fn put_issuer(&mut self, left: Option<Duration>) {
        let name = "strongroom_coordinator_issuer_expires_seconds";
        if let Some(left) = left {
            self.put(name, "Time until this member's issuer certificate expires; 0 once it has.", left.as_secs());
        }
    }

    /// Adds the metric for how far this machine's clock is from the majority's time. `error` is `None` if the clock is
    /// not monitored.
    pub(super) fn put_clock_error(&mut self, error: Option<Duration>) {
        if let Some(error) = error {
            let help = "Offset of this machine's clock from the majority of members.";
            self.put("strongroom_coordinator_clock_error_seconds", help, error.as_secs());
        }
    }

    fn put_inputs(&mut self, inputs: &MetricInputs) {
        self.put("strongroom_raft_queue", "Requests queued for the member's thread.", inputs.queued as u64);
        let flushed = "Seconds since the state was flushed, or since the member was opened.";
        self.put("strongroom_raft_flush_age_seconds", flushed, inputs.flush_age_s);
        self.put("strongroom_connections", "Connections that are open.", inputs.connections as u64);
        let closed = "Whether all connections are rejected because the deny-list is unavailable.";
        self.put("strongroom_denials_closed", closed, u64::from(inputs.is_closed));
        let cut_off = "Whether only members may connect because there was no recent contact with a leader.";
        self.put("strongroom_raft_is_cut_off", cut_off, u64::from(inputs.is_cut_off));
        let changes = "Leader changes seen by this member.";
        self.put("strongroom_raft_leader_changes_total", changes, inputs.leader_changes);
        let commits = "Time taken to commit and apply proposals.";
        self.put_histogram("strongroom_raft_commit_seconds", commits, &inputs.commits);
        self.put_histogram("strongroom_raft_sync_seconds", "How long syncs of the log took.", &inputs.syncs);
        for ((member, result), value) in &inputs.snapshots {
            let labels = [("member", member.to_string()), ("result", (*result).to_owned())];
            let labels = labels.each_ref().map(|(label, of)| (*label, of.as_str()));
            let help = "Snapshots of the state that were sent to a member.";
            self.put_of("strongroom_raft_snapshots_sent_total", help, &labels, *value);
        }
        for ((family, result), value) in &inputs.proposals {
            let labels = [("class", *family), ("result", *result)];
            let help = "Proposals that were answered since the member was opened.";
            self.put_of("strongroom_raft_proposals_total", help, &labels, *value);
        }
        self.put_backups(&inputs.sources);
        self.put_plan(inputs);
    }

    /// Adds the metrics of the scheduler's plan.
    fn put_plan(&mut self, inputs: &MetricInputs) {
        let (plan, outlook) = (&inputs.outlook.plan, &inputs.outlook);
        if outlook.as_of.0 == 0 {
            // The member is not the leader, or has no plan yet. Omit the metrics rather than report wrong values.
            return;
        }
        self.put("strongroom_runs_waiting", "Sources that wait for other runs.", plan.queue.len() as u64);
        let overdue = "Runs that take longer than their backup policy allows.";
        self.put("strongroom_runs_overdue", overdue, plan.overruns.len() as u64);
        let unattended = "Sources whose agent is not connected.";
        self.put("strongroom_sources_unattended", unattended, outlook.unattended.len() as u64);
        let unplannable = "Sources whose backup policy can't be scheduled with this host's time zone data.";
        self.put("strongroom_sources_unplannable", unplannable, outlook.unplannable.len() as u64);
        let stalled =
            inputs.sources.iter().filter(|it| it.journal.is_some() && it.debt_s.is_some()).map(|it| it.source);
        let overdue: BTreeSet<_> = plan.debts.iter().map(|it| it.source).chain(stalled).collect();
        self.put("strongroom_sources_in_debt", "Sources with an overdue snapshot or journal.", overdue.len() as u64);
        let help = "Seconds by which the newest recovery point exceeds the RPO, for the most overdue sources.";
        self.put_of_sources("strongroom_rpo_debt_seconds", help, &inputs.sources, |it| it.debt_s);
    }

    /// Adds the backup metrics of each source.
    fn put_backups(&mut self, sources: &[SourceMetrics]) {
        let mut of =
            |name, help, value: fn(&SourceMetrics) -> Option<u64>| self.put_of_sources(name, help, sources, value);
        let attempts = "Runs started by this member.";
        of("strongroom_backup_attempts_total", attempts, |it| Some(it.counts?.attempts));
        let successes = "Runs that ended with a complete snapshot, as recorded by this member.";
        of("strongroom_backup_successes_total", successes, |it| Some(it.counts?.successes));
        let failures = "Runs that ended without a complete snapshot, as recorded by this member.";
        of("strongroom_backup_failures_total", failures, |it| Some(it.counts?.failures));
        let last = "Snapshot time of the newest protected snapshot, by the wall clock.";
        let seconds = |it: &SourceMetrics| u64::try_from(it.last_success?.0 / 1_000_000).ok();
        of("strongroom_backup_last_success_timestamp_seconds", last, seconds);
        let reachable = "Reachable depots that hold the newest snapshot.";
        of("strongroom_copies_reachable", reachable, |it| Some(it.copies?.0));
        of("strongroom_copies_required", "Copies that the backup policy requires.", |it| Some(it.copies?.1));
        let suspect = "Suspect snapshots that are neither accepted nor repaired.";
        of("strongroom_suspect_snapshots", suspect, |it| it.suspect_snapshots);
        let lag = "Age of a continuous source's newest confirmed recovery point.";
        of("strongroom_journal_lag_seconds", lag, |it| Some(it.journal.as_ref()?.lag_ms? / 1_000));
        let following = "1 if the journal has no open gap and meets the RPO.";
        of("strongroom_journal_following", following, |it| {
            Some((it.journal.as_ref()?.state == JournalState::Following).into())
        });
    }

    fn put_of_sources(
        &mut self,
        name: &'static str,
        help: &'static str,
        sources: &[SourceMetrics],
        value: impl Fn(&SourceMetrics) -> Option<u64>,
    ) {
        for it in sources {
            if let Some(value) = value(it) {
                let source = it.source.to_string();
                let labels: [(&'static str, &str); 3] =
                    [("source", &source), ("site", &it.site), ("region", &it.region)];
                self.put_of(name, help, &labels, value);
            }
        }
    }

    fn put_histogram(&mut self, name: &'static str, help: &'static str, histogram: &Histogram) {
        self.0.put_histogram(name, help, histogram.classes(), (histogram.number(), histogram.sum()));
    }

    fn put(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.0.put(name, help, value);
    }

    fn put_of(&mut self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: u64) {
        self.0.put_of(name, help, labels, value);
    }

    /// Returns the rendered metrics page.
    pub(super) fn into_page(self) -> Page {
        self.0
    }
}

/// Returns the metric name, help text and label for one of the state machine's counters, or `None` if the counter is
/// not exported.
const fn counter_metric(counter: Counter) -> Option<(&'static str, &'static str, &'static str)> {
    let agents = "Agents that are not retired.";
    let depots = "Depots.";
    Some(match counter {
        Counter::ClientSessions => ("strongroom_client_sessions", "Client sessions that are open.", ""),
        Counter::AuditEvents => ("strongroom_audit_events_total", "Events in the audit log.", ""),
        Counter::TokensOpen => ("strongroom_tokens_open", "Join tokens that can still be used.", ""),
        Counter::Certificates => ("strongroom_certificates_issued_total", "Certificates issued.", ""),
        Counter::DenyVersion => ("strongroom_denials_total", "Denials that were ever made.", ""),
        Counter::Denials => ("strongroom_denials", "Entries of the deny-list.", ""),
        Counter::DepotsActive => ("strongroom_depots", depots, "active"),
        Counter::DepotsDraining => ("strongroom_depots", depots, "draining"),
        Counter::DepotsLost => ("strongroom_depots", depots, "lost"),
        Counter::Agents => ("strongroom_agents", agents, ""),
        Counter::Sources => ("strongroom_sources", "Sources.", ""),
        Counter::SourcesPaused => ("strongroom_sources_paused", "Sources that are paused.", ""),
        Counter::RunsQueued => ("strongroom_runs", "Runs in progress.", "queued"),
        Counter::RunsRunning => ("strongroom_runs", "Runs in progress.", "running"),
        Counter::RunsSucceeded => ("strongroom_runs_succeeded_total", "Runs that succeeded.", ""),
        Counter::RunsFailed => ("strongroom_runs_failed_total", "Runs that failed.", ""),
        Counter::UploadsLive => ("strongroom_uploads", "Uploads under way.", ""),
        Counter::Snapshots => ("strongroom_snapshots_total", "Snapshots committed.", ""),
        Counter::SnapshotsProtected => ("strongroom_snapshots_protected", "Snapshots that are protected.", ""),
        Counter::Operators => ("strongroom_operators", "Operators, auditors included.", ""),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SourceId;
    use strongroom_core::schedule::{OverdueTime, Plan};
    use strongroom_core::time::{ClusterTimeMs, WallTime};

    use super::*;
    use crate::server::engine::BackupCounts;

    #[test]
    fn no_two_counters_share_a_name_and_a_label() {
        let named: Vec<_> = Counter::ALL.iter().filter_map(|counter| counter_metric(*counter)).collect();
        let distinct: BTreeSet<_> = named.iter().map(|(name, _, label)| (name, label)).collect();
        assert_eq!(distinct.len(), named.len());
    }

    fn with_overdue_sources(sources: u8) -> MetricInputs {
        let debt = |source| OverdueTime {
            source: SourceId([source; 16]),
            rpo_debt_s: 60,
            rpo_s: 3_600,
            failures: 0,
            is_unprotected: false,
        };
        let plan = Plan { debts: (0..sources).map(debt).collect(), ..Plan::default() };
        let outlook = Arc::new(Outlook { as_of: ClusterTimeMs(1), plan, ..Outlook::default() });
        let of = |number| SourceMetrics {
            source: SourceId([number; 16]),
            site: "rack-1".to_owned(),
            region: "berlin".to_owned(),
            counts: Some(BackupCounts { attempts: 3, successes: 2, failures: 1 }),
            last_success: Some(WallTime(1_700_000_000_900_000)),
            debt_s: Some(60),
            journal: None,
            copies: Some((1, 2)),
            suspect_snapshots: Some(2),
        };
        let sources = (0..sources).map(of).collect();
        MetricInputs { outlook, sources, proposals: [(("run", "done"), 3)].into(), ..MetricInputs::default() }
    }

    #[test]
    fn source_metrics_are_labelled_by_id_site_and_region() {
        let mut reading = Metrics::default();
        reading.put_inputs(&with_overdue_sources(2));
        let text = reading.into_page().to_text();
        let labels = format!("{{source=\"{}\",site=\"rack-1\",region=\"berlin\"}}", "00".repeat(16));
        for line in [
            format!("strongroom_rpo_debt_seconds{labels} 60"),
            format!("strongroom_backup_attempts_total{labels} 3"),
            format!("strongroom_backup_successes_total{labels} 2"),
            format!("strongroom_backup_failures_total{labels} 1"),
            format!("strongroom_backup_last_success_timestamp_seconds{labels} 1700000000"),
            format!("strongroom_suspect_snapshots{labels} 2"),
            format!("strongroom_copies_reachable{labels} 1"),
            "# TYPE strongroom_backup_attempts_total counter".to_owned(),
            "# TYPE strongroom_backup_last_success_timestamp_seconds gauge".to_owned(),
            "strongroom_sources_in_debt 2".to_owned(),
            "strongroom_raft_proposals_total{class=\"run\",result=\"done\"} 3".to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
    }

    #[test]
    fn member_without_a_plan_omits_scheduler_metrics() {
        let mut reading = Metrics::default();
        reading.put_inputs(&MetricInputs::default());
        assert!(!reading.into_page().to_text().contains("debt"));
    }
}
