//! Turns successive statuses into events: one when a problem appears, one each day, and one when it is over. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_host::problems::Kind;
use strongroom_host::system;
use strongroom_model::restores::{ReportRestore, RestoreKind};
use strongroom_model::text;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::status::damage::NEWEST_DAMAGED;
use strongroom_operations::protect::status::drills::DRILL_FAILED;
use strongroom_operations::protect::status::findings::{CHANGES_MISSED, LOGIN_EXPIRING, RPO_BREACHED, RUN_FAILED};
use strongroom_operations::protect::status::journal::{JOURNAL_INTERRUPTED, JOURNAL_MISMATCH, JournalState};
use strongroom_operations::protect::status::model::{Overview, SourceSeen};
use strongroom_operations::protect::status::quorum::CLUSTER_STALLED;
use strongroom_operations::protect::status::retention::{DELETION_PAUSED, is_paused_by_suspect};
use strongroom_operations::read::suspect::{REFERENCES_BROKEN, SUSPECT_SNAPSHOT};

/// The kinds of finding that are reported at once.
const IMMEDIATE: [&str; 10] = [
    RUN_FAILED,
    DRILL_FAILED,
    Kind::DELETION_PENDING.name,
    Kind::VOLUME_FULL.name,
    SUSPECT_SNAPSHOT,
    REFERENCES_BROKEN,
    LOGIN_EXPIRING,
    CHANGES_MISSED,
    JOURNAL_MISMATCH,
    Kind::COMMITS_LOST.name,
];
/// How long any other problem must last to be reported. Restarts and elections take less.
const GRACE_US: i64 = 30_000_000;
/// The interval between reminders of an open problem.
const REMINDER_US: i64 = 86_400_000_000;
/// The kind of finding for a cluster whose status this host can't read.
pub(super) const NO_STATUS: &str = "no_status";
/// The kinds of alert that a host raises by itself while it can't read the status.
pub(super) const HOST_KINDS: [&str; 2] = [NO_STATUS, Kind::VOLUME_FULL.name];
/// The kinds of finding for hosts that are down, the most general first.
pub(super) const OUTAGES: [&str; 4] = ["region_down", "member_down", "depot_down", "agent_down"];
/// The kinds of finding that follow from an outage.
const OUTAGE_EFFECTS: [&str; 5] =
    ["not_scheduled", "no_compliant_depot", "unprotected", "standby_unavailable", CLUSTER_STALLED];
/// The events for a new request for approval, and for the decision on it.
pub(super) const REQUESTED: &str = "approval_requested";
pub(super) const GRANTED: &str = "approval_granted";
pub(super) const REJECTED: &str = "approval_rejected";
/// The event for a problem that is over.
pub(super) const RECOVERED: &str = "recovered";
/// The event for a problem other than a failed run, a breached RPO or a failed drill.
pub(super) const WARNING: &str = "warning";
/// The kind of warning for newly found damage. It is no finding, so no recovery follows it.
const DAMAGE_FOUND: &str = "damage_found";
/// The same for a gap that is longer than the RPO. A snapshot may have closed it before any finding was due.
const JOURNAL_GAP: &str = "journal_gap";
/// How long a journal must have had no gap before its interruption is over. A recurring cause opens one each minute.
const GAP_SETTLED_US: i64 = 120_000_000;

/// The kinds of finding with which a source gets no restorable backups. They stop the heartbeat.
const STOP_HEARTBEAT: [&str; 9] = [
    RUN_FAILED,
    RPO_BREACHED,
    CLUSTER_STALLED,
    NEWEST_DAMAGED,
    Kind::VOLUME_FULL.name,
    "agent_down",
    "not_scheduled",
    "no_compliant_depot",
    "move_unfinished",
];

/// The body of a webhook request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Event {
    /// What happened.
    #[schemars(extend("enum" = ["run_failed", "rpo_breached", "drill_failed", "warning", "recovered", "restore", "test", "approval_requested", "approval_granted", "approval_rejected"]))]
    pub event: String,
    /// The kind of finding that appeared or is over, as `status` names it. With `about`, it identifies an alert.
    pub kind: Option<String>,
    /// What it is about, such as `source cmdb`.
    pub about: String,
    /// What is wrong, or what was done.
    pub message: String,
    /// What to do.
    pub next: Option<String>,
    /// The contact in the source's policy.
    pub owner: Option<String>,
    /// The cluster's id; null if it is not known yet.
    pub cluster: Option<String>,
    /// When it was noticed.
    #[schemars(extend("format" = "date-time"))]
    pub time: String,
}

/// The numbers of records that a restore wrote and left alone.
#[derive(Clone, Copy)]
pub(super) struct RecordCounts {
    pub(super) written: u64,
    pub(super) left: u64,
}

impl RecordCounts {
    /// Omits a count of zero, which can also mean that no backup has seen the later changes.
    fn describe(self) -> String {
        let written = text::plural(self.written, "record written", "records written");
        if self.left == 0 { written } else { format!("{written}, {} left alone", text::count(self.left)) }
    }
}

impl Event {
    pub(super) fn new(event: &str, about: String, message: String, time: WallTime) -> Self {
        let (event, time) = (event.to_owned(), time.to_rfc3339());
        Self { event, kind: None, about, message, next: None, owner: None, cluster: None, time }
    }

    pub(super) fn test(now: WallTime) -> Self {
        Self::new("test", format!("host {}", system::host_name()), "notifications will arrive here".to_owned(), now)
    }

    /// The event for a restore in the audit log.
    pub(super) fn restore(
        report: &ReportRestore,
        counts: Option<RecordCounts>,
        operator: &str,
        time: WallTime,
        sources: &[SourceSeen],
    ) -> Self {
        let outcome = match (report.failed, counts) {
            (0, None) => "succeeded".to_owned(),
            (0, Some(counts)) => format!("succeeded: {}", counts.describe()),
            (code, _) => format!("failed (SR{code:04})"),
        };
        let message = format!("{} by operator {operator} {outcome}", describe_restore(report.kind, report.snapshot));
        let about = format!("source {}", report.source);
        Self {
            owner: source_of(&about, sources).and_then(|it| it.owner.clone()),
            ..Self::new("restore", about, message, time)
        }
    }

    /// The event for newly found damage in the audit log, whose object is `SOURCE at DEPOT`.
    pub(super) fn damage(object: &str, time: WallTime, overview: &Overview) -> Option<Self> {
        let (source, depot) = object.split_once(" at ")?;
        let source = overview.sources.iter().find(|it| it.source == source)?;
        let depot = overview.depots.iter().find(|it| it.depot == depot).map_or(depot, |it| &it.name);
        let message = format!("its copy in depot {depot} was found damaged, with corrupt or missing files");
        Some(Self {
            kind: Some(DAMAGE_FOUND.to_owned()),
            next: Some("Check that depot's disk. `strongroom status` shows what could not be repaired.".to_owned()),
            owner: source.owner.clone(),
            ..Self::new(WARNING, format!("source {}", source.name), message, time)
        })
    }

    /// The event for a gap in the audit log, whose object is `SOURCE FROM UNTIL`.
    pub(super) fn gap(object: &str, time: WallTime, sources: &[SourceSeen]) -> Option<Self> {
        let (source, period) = object.split_once(' ')?;
        let SourceSeen { name, owner, .. } = sources.iter().find(|it| it.source == source)?;
        let (from, until) = period.split_once(' ')?;
        let [from, until] = [WallTime::parse(from)?, WallTime::parse(until)?].map(text::time);
        let message = format!("its journal has a gap between {from} and {until}, a period longer than its RPO");
        Some(Self {
            kind: Some(JOURNAL_GAP.to_owned()),
            next: Some(format!("The snapshots are not affected. See what can be recovered: strongroom log {name}")),
            owner: owner.clone(),
            ..Self::new(WARNING, format!("source {name}"), message, time)
        })
    }

    /// The event for a source whose retention was shortened.
    pub(super) fn shortened(SourceSeen { name, owner, .. }: &SourceSeen, dropped: u64, time: WallTime) -> Self {
        let message =
            format!("its retention was shortened, which drops {}", text::plural(dropped, "snapshot", "snapshots"));
        let next = format!(
            "If this was not intended, set the former retention again, then run: strongroom forget {name} --undo"
        );
        Self {
            kind: Some("retention_shortened".to_owned()),
            next: Some(next),
            owner: owner.clone(),
            ..Self::new(WARNING, format!("source {name}"), message, time)
        }
    }

    /// Whether it announces a failed run, a breached RPO or a failed drill.
    pub(super) fn is_failure(&self) -> bool {
        [RUN_FAILED, RPO_BREACHED, DRILL_FAILED].contains(&self.event.as_str())
    }

    /// What happened, and to what.
    pub(super) fn title(&self) -> String {
        let label = match self.event.as_str() {
            RUN_FAILED => "backup failed",
            RPO_BREACHED => "RPO breached",
            DRILL_FAILED => "drill failed",
            REQUESTED => "approval needed",
            GRANTED => "request approved",
            REJECTED => "request rejected",
            other => other,
        };
        format!("Strongroom, {label}: {}", self.about)
    }

    /// The event as text for a person.
    pub(super) fn text(&self) -> String {
        let next = self.next.iter().map(|next| format!("\nNext: {next}"));
        let details: String = next.chain(self.owner.iter().map(|owner| format!("\nOwner: {owner}"))).collect();
        format!("{}: {}{details}", self.title(), self.message)
    }
}

/// A restore, as the subject of a sentence.
pub(super) fn describe_restore(kind: RestoreKind, snapshot: SnapshotId) -> String {
    let what = match kind {
        RestoreKind::Full => "a full restore",
        RestoreKind::Partial => "a restore of records",
        RestoreKind::Undo => "the undo of a restore",
    };
    format!("{what} from snapshot {}", text::short(snapshot))
}

fn source_of<'a>(about: &str, sources: &'a [SourceSeen]) -> Option<&'a SourceSeen> {
    sources.iter().find(|source| about.strip_prefix("source ") == Some(&source.name))
}

/// A problem that has been seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Alert {
    since: WallTime,
    /// The event that announced it.
    announced: Option<Event>,
    /// When it was last repeated.
    reminded: Option<WallTime>,
    /// The sequence number of the newest suspect snapshot that it has announced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    suspect: Option<u64>,
}

impl Alert {
    const fn new(since: WallTime) -> Self {
        Self { since, announced: None, reminded: None, suspect: None }
    }
}

/// The current problems, by kind and subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Alerts(BTreeMap<String, Alert>);

/// Whether a kind of finding is an outage or one of its effects.
pub(super) fn is_part_of_outage(kind: &str) -> bool {
    OUTAGES.contains(&kind) || OUTAGE_EFFECTS.contains(&kind)
}

fn key(finding: &Finding) -> String {
    format!("{} {}", finding.kind, finding.about)
}

/// Whether an alert about a journal stays open without its finding: a new leader does not know of a breach yet, and an
/// interruption that became a breach or may recur at once is not over.
fn is_journal_in_doubt(key: &str, alert: &Alert, sources: &[SourceSeen], now: WallTime) -> bool {
    let Some((kind, about)) = key.split_once(' ') else { return false };
    let journal = source_of(about, sources).filter(|it| !it.disabled).and_then(|it| it.journal.as_ref());
    journal.is_some_and(|it| match kind {
        RPO_BREACHED => it.state == JournalState::Unknown,
        JOURNAL_INTERRUPTED => {
            let closed = it.gaps.last().and_then(|gap| gap.until).filter(|_| alert.announced.is_some());
            it.state != JournalState::Following || closed.is_some_and(|at| now.0.saturating_sub(at.0) < GAP_SETTLED_US)
        }
        _ => false,
    })
}

impl Alerts {
    /// The events that follow from a complete status.
    pub(super) fn observe(&mut self, findings: &[Finding], sources: &[SourceSeen], now: WallTime) -> Vec<Event> {
        let over = self.0.extract_if(.., |known, alert| {
            findings.iter().all(|finding| key(finding) != *known) && !is_journal_in_doubt(known, alert, sources, now)
        });
        let recovered = |event: Event| {
            let message = match event.event.as_str() {
                RUN_FAILED => "its last run no longer counts as failed".to_owned(),
                RPO_BREACHED => "it no longer exceeds its RPO".to_owned(),
                DRILL_FAILED => "the drill has passed".to_owned(),
                _ if event.kind.as_deref() == Some(SUSPECT_SNAPSHOT) => {
                    "its suspect changes were repaired or accepted".to_owned()
                }
                _ if event.kind.as_deref() == Some(REFERENCES_BROKEN) => {
                    "its references were repaired, or the week of checks after the restore is over".to_owned()
                }
                _ if event.kind.as_deref() == Some(JOURNAL_MISMATCH) => {
                    "its journal has no new mismatch; the gap remains".to_owned()
                }
                _ if event.kind.as_deref() == Some(Kind::COMMITS_LOST.name) => {
                    "no further commits were lost; `strongroom log` has the command for the earlier ones".to_owned()
                }
                _ if event.kind.as_deref() == Some(Kind::DELETION_PENDING.name) => {
                    "it reports no new deletion; `strongroom depot deletions DIR` on its host lists those that still wait".to_owned()
                }
                _ if event.kind.as_deref() == Some(JOURNAL_INTERRUPTED) => {
                    "its journal is no longer interrupted; any gap remains".to_owned()
                }
                _ => format!("no longer true: {}", event.message),
            };
            let is_success =
                event.event == RUN_FAILED && source_of(&event.about, sources).is_some_and(|it| it.failures == 0);
            let is_removed = event.about.starts_with("source ") && source_of(&event.about, sources).is_none();
            let message = match (is_success, is_removed) {
                (true, _) => "a run has succeeded".to_owned(),
                (_, true) => "the source was removed".to_owned(),
                _ => message,
            };
            Event { kind: event.kind, owner: event.owner, ..Event::new(RECOVERED, event.about, message, now) }
        };
        let mut events: Vec<Event> = over.filter_map(|(_, alert)| alert.announced).map(recovered).collect();
        self.align_outage(findings, now);
        events
            .extend(findings.iter().filter_map(|finding| self.raise(finding, source_of(&finding.about, sources), now)));
        events
    }

    /// Makes the parts of a new outage due together with the first, although they are detected at different times.
    fn align_outage(&mut self, findings: &[Finding], now: WallTime) {
        let outages = findings.iter().filter(|it| OUTAGES.contains(&it.kind)).filter_map(|it| self.0.get(&key(it)));
        let began = outages.filter(|it| it.announced.is_none()).map(|it| it.since).min();
        let Some(since) = began.filter(|since| now.0.saturating_sub(since.0) >= GRACE_US) else { return };
        for finding in findings.iter().filter(|it| is_part_of_outage(it.kind)) {
            self.0.entry(key(finding)).or_insert(Alert::new(since)).since = since;
        }
    }

    /// Repeats the events of the findings that were last sent a day ago, with their current text.
    pub(super) fn reminders(&mut self, findings: &[Finding], now: WallTime) -> Vec<Event> {
        let remind = |finding: &Finding| {
            let alert = self.0.get_mut(&key(finding))?;
            let event = alert.announced.as_ref()?;
            let sent = alert.reminded.or_else(|| WallTime::parse(&event.time)).unwrap_or(alert.since);
            if now.0.saturating_sub(sent.0) < REMINDER_US {
                return None;
            }
            alert.reminded = Some(now);
            let (message, next) = (finding.message.clone(), Some(finding.next.clone()));
            Some(Event { message, next, time: now.to_rfc3339(), ..event.clone() })
        };
        findings.iter().filter_map(remind).collect()
    }

    /// Adds the alerts that a host has announced by itself.
    pub(super) fn keep_host_alerts(&mut self, own: Self) {
        let is_own = |event: &Event| event.kind.as_deref().is_some_and(|kind| HOST_KINDS.contains(&kind));
        self.0.extend(own.0.into_iter().filter(|(_, alert)| alert.announced.as_ref().is_some_and(is_own)));
    }

    /// Notes one problem, and returns its event when that is due. Others stay as they are.
    pub(super) fn raise(&mut self, finding: &Finding, source: Option<&SourceSeen>, now: WallTime) -> Option<Event> {
        if finding.kind == DELETION_PAUSED && source.is_some_and(is_paused_by_suspect) {
            return None;
        }
        let alert = self.0.entry(key(finding)).or_insert(Alert::new(now));
        // Another accident is news, even while an earlier one is open.
        let suspect = source.and_then(|it| it.suspects.listed.first()).map(|it| it.sequence);
        if finding.kind == SUSPECT_SNAPSHOT && suspect > alert.suspect {
            *alert = Alert { suspect, ..Alert::new(now) };
        }
        // If the interval equals the RPO, every run ends after it. A run does not repair a journal that has stalled.
        let is_catching_up = finding.kind == RPO_BREACHED
            && source.and_then(|it| it.journal.as_ref()).is_none_or(|it| it.state == JournalState::Starting)
            && source.is_some_and(|it| it.running.is_some() && it.over_ms == 0 && it.failures == 0);
        let is_due =
            IMMEDIATE.contains(&finding.kind) || (now.0.saturating_sub(alert.since.0) >= GRACE_US && !is_catching_up);
        if alert.announced.is_some() || !is_due {
            return None;
        }
        let name =
            if [RUN_FAILED, RPO_BREACHED, DRILL_FAILED].contains(&finding.kind) { finding.kind } else { WARNING };
        alert.announced = Some(Event {
            kind: Some(finding.kind.to_owned()),
            next: Some(finding.next.clone()),
            owner: source.and_then(|it| it.owner.clone()),
            ..Event::new(name, finding.about.clone(), finding.message.clone(), now)
        });
        alert.announced.clone()
    }

    /// Whether a problem of a subject has been announced and is not over.
    pub(super) fn is_open(&self, about: &str) -> bool {
        self.0.values().filter_map(|alert| alert.announced.as_ref()).any(|it| it.about == about)
    }

    /// Whether a problem that stops backups has been announced and is not over.
    pub(super) fn has_failure(&self) -> bool {
        self.0
            .values()
            .filter_map(|alert| alert.announced.as_ref()?.kind.as_deref())
            .any(|kind| STOP_HEARTBEAT.contains(&kind))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_operations::protect::status::model::{GapSeen, JournalSeen};

    use super::*;

    fn observe(alerts: &mut Alerts, kinds: &[&'static str], source: &SourceSeen, seconds: i64) -> Vec<String> {
        let findings: Vec<Finding> =
            kinds.iter().map(|kind| Finding::attention(kind, "source cmdb".into(), "…", "…")).collect();
        let events = alerts.observe(&findings, std::slice::from_ref(source), WallTime(seconds * 1_000_000));
        events.into_iter().map(|event| event.event).collect()
    }

    fn idle() -> SourceSeen {
        SourceSeen { name: "cmdb".into(), ..SourceSeen::default() }
    }

    #[test]
    fn a_failed_run_is_announced_at_once_and_once_and_so_is_its_end() {
        let mut alerts = Alerts::default();
        assert_eq!(observe(&mut alerts, &[RUN_FAILED], &idle(), 0), ["run_failed"]);
        assert!(observe(&mut alerts, &[RUN_FAILED], &idle(), 600).is_empty() && alerts.has_failure());
        assert_eq!(observe(&mut alerts, &[], &idle(), 610), ["recovered"]);
        assert_eq!(alerts, Alerts::default());
    }

    #[test]
    fn other_findings_must_last() {
        let mut alerts = Alerts::default();
        assert!(observe(&mut alerts, &["member_down", "unprotected"], &idle(), 0).is_empty());
        assert_eq!(observe(&mut alerts, &["member_down"], &idle(), 30), ["warning"]);
        assert!(!alerts.has_failure());
    }

    #[test]
    fn a_stalled_cluster_stops_the_heartbeat_before_any_rpo_is_exceeded() {
        let mut alerts = Alerts::default();
        observe(&mut alerts, &[CLUSTER_STALLED], &idle(), 0);
        assert_eq!(observe(&mut alerts, &[CLUSTER_STALLED], &idle(), 30), ["warning"]);
        assert!(alerts.has_failure());
        assert_eq!(observe(&mut alerts, &[], &idle(), 40), ["recovered"]);
        assert!(!alerts.has_failure());
    }

    #[test]
    fn a_breach_waits_for_a_run_that_is_about_to_end_it() {
        let (mut alerts, running) = (Alerts::default(), SourceSeen { running: Some("1".into()), ..idle() });
        assert!(observe(&mut alerts, &[RPO_BREACHED], &running, 0).is_empty());
        assert!(observe(&mut alerts, &[RPO_BREACHED], &running, 100).is_empty());
        assert_eq!(observe(&mut alerts, &[RPO_BREACHED], &SourceSeen { over_ms: 1, ..running }, 110), ["rpo_breached"]);
    }

    fn continuous(state: JournalState, gap_closed_s: i64) -> SourceSeen {
        let gaps = vec![GapSeen { from: WallTime(0), until: Some(WallTime(gap_closed_s * 1_000_000)) }];
        SourceSeen { journal: Some(JournalSeen { state, gaps, ..JournalSeen::default() }), ..idle() }
    }

    #[test]
    fn a_running_snapshot_does_not_hide_a_stalled_journal() {
        let mut alerts = Alerts::default();
        let source = SourceSeen { running: Some("1".into()), ..continuous(JournalState::Stalled, 0) };
        observe(&mut alerts, &[RPO_BREACHED], &source, 0);
        assert_eq!(observe(&mut alerts, &[RPO_BREACHED], &source, 30), ["rpo_breached"]);
    }

    #[test]
    fn a_gap_in_every_minute_is_one_alert() {
        let (mut alerts, mut events) = (Alerts::default(), Vec::new());
        for start in [0, 60, 120] {
            for seconds in [start + 10, start + 50] {
                events.extend(observe(
                    &mut alerts,
                    &[JOURNAL_INTERRUPTED],
                    &continuous(JournalState::Gap, start),
                    seconds,
                ));
            }
            events.extend(observe(&mut alerts, &[], &continuous(JournalState::Following, start + 60), start + 62));
        }
        assert_eq!(events, ["warning"]);
        assert_eq!(observe(&mut alerts, &[], &continuous(JournalState::Following, 180), 300), ["recovered"]);
    }

    #[test]
    fn the_parts_of_an_outage_are_announced_together() {
        let mut alerts = Alerts::default();
        observe(&mut alerts, &["member_down"], &idle(), 0);
        assert_eq!(
            observe(&mut alerts, &["member_down", "region_down", "not_scheduled", "depot_full"], &idle(), 30).len(),
            3
        );
    }

    #[test]
    fn an_open_problem_is_repeated_daily() {
        let mut alerts = Alerts::default();
        observe(&mut alerts, &[RUN_FAILED], &idle(), 0);
        let findings = [Finding::attention(RUN_FAILED, "source cmdb".into(), "…", "…")];
        let counts = [23, 24, 25, 47, 48].map(|hour| alerts.reminders(&findings, WallTime(hour * 3_600_000_000)).len());
        assert_eq!(counts, [0, 1, 0, 0, 1]);
    }
}
