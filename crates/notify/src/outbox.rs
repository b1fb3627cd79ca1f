//! Decides which destination gets which message, and keeps a queue for each. Pure.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;
use strongroom_model::runs::RunOutcome;
use strongroom_operations::protect::status::model::Overview;

use crate::activity::{Operation, explained};
use crate::alerts::{Alerts, Event, RECOVERED};
use crate::email::QueuedMail;
use crate::grouping::{Notification, group};
use crate::openlineage::RunEvent;
use crate::queue::Queue;
use crate::servicenow::Change;
use crate::settings::Targets;
use crate::syslog::Cursor;
use crate::{Destination, webhook};

/// What has not been delivered yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outbox {
    #[serde(alias = "outbox")]
    pub(super) webhook: Queue<Notification>,
    pub(super) servicenow: Queue<Change>,
    pub(super) datadog: Queue<Event>,
    pub(super) email: Queue<QueuedMail>,
    pub(super) syslog: Cursor,
    pub(super) openlineage: Queue<RunEvent>,
}

/// The cluster's id at this check and at the previous one. It is unknown until the status has been read once.
#[derive(Clone, Copy)]
pub(super) struct ClusterIds<'a> {
    pub(super) current: Option<&'a str>,
    pub(super) previous: Option<&'a str>,
}

impl Outbox {
    /// Queues events for the destinations that get all of them.
    pub(super) fn announce(&mut self, events: Vec<Event>, is_reminder: bool, targets: &Targets, now: WallTime) {
        let takes_groups = targets.get(Destination::Webhook).is_some_and(webhook::takes_groups);
        for notification in group(events, is_reminder) {
            for single in notification.split() {
                self.datadog.push(now, single.event.clone());
                if !takes_groups {
                    self.webhook.push(now, single);
                }
            }
            if takes_groups {
                self.webhook.push(now, notification.clone());
            }
            self.email.push(now, notification.into());
        }
    }

    /// Queues the lineage and the incident note of an operation. `alerts` are those that were open when it ended.
    pub(super) fn add_operation(&mut self, operation: &Operation, overview: &Overview, alerts: &Alerts) {
        let (cluster, now) = (Some(overview.cluster.as_str()), overview.now);
        let about = format!("source {}", operation.source());
        for event in RunEvent::of(operation) {
            self.openlineage.push(now, event);
        }
        let note = match operation {
            Operation::Restore(restore) => {
                Event::restore(&restore.report, restore.counts, &restore.operator, restore.ended, &overview.sources)
                    .text()
            }
            Operation::Backup(backup) => {
                let RunOutcome::Failed { code } = backup.outcome else { return };
                format!("Strongroom, backup failed: {about}: a further run failed ({})", explained(code))
            }
        };
        if alerts.is_open(&about) {
            self.servicenow.push(now, Change::note(cluster, &about, &note));
        }
    }

    /// Queues the incidents of problems that have appeared or are over. `alerts` are those that remain.
    pub(super) fn add_alerts(&mut self, mut events: &[Event], alerts: &Alerts, cluster: ClusterIds<'_>, now: WallTime) {
        while let Some((event, later)) = events.split_first() {
            let is_last = !alerts.is_open(&event.about) && later.iter().all(|it| it.about != event.about);
            let opened_in = if event.event == RECOVERED { cluster.previous } else { cluster.current };
            self.servicenow.push(now, Change::of_alert(opened_in, event, is_last));
            events = later;
        }
    }

    /// Drops the messages that have waited for `life_us`, and those for destinations that are not set.
    pub(super) fn expire(&mut self, targets: &Targets, now: WallTime, life_us: i64) {
        let life = |destination| if targets.get(destination).is_some() { life_us } else { i64::MIN };
        self.webhook.expire(now, life(Destination::Webhook));
        self.servicenow.expire(now, life(Destination::ServiceNow));
        self.datadog.expire(now, life(Destination::Datadog));
        self.email.expire(now, life(Destination::Email));
        self.openlineage.expire(now, life(Destination::OpenLineage));
        if targets.get(Destination::Syslog).is_none() {
            self.syslog = Cursor::default();
        }
    }

    /// Limits the length of each queue.
    pub(super) fn truncate(&mut self) {
        self.webhook.truncate();
        self.datadog.truncate();
        self.email.truncate();
        self.servicenow.truncate();
        self.openlineage.truncate();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use strongroom_operations::installation::finding::Finding;
    use strongroom_operations::protect::status::findings::RUN_FAILED;

    /// The actions on incidents that follow from a series of statuses, one minute apart.
    fn actions(statuses: &[&[&'static str]]) -> Vec<String> {
        let (mut alerts, mut outbox) = (Alerts::default(), Outbox::default());
        for (minute, kinds) in (0..).zip(statuses) {
            let findings: Vec<Finding> =
                kinds.iter().map(|kind| Finding::attention(kind, "source cmdb".into(), "…", "…")).collect();
            let (now, cluster) = (WallTime(minute * 60_000_000), ClusterIds { current: None, previous: None });
            outbox.add_alerts(&alerts.observe(&findings, &[], now), &alerts, cluster, now);
        }
        let queued = serde_json::to_value(&outbox.servicenow).unwrap();
        queued.as_array().unwrap().iter().map(|it| it[1]["action"].as_str().unwrap_or("Open").to_owned()).collect()
    }

    #[test]
    fn an_incident_is_resolved_with_the_last_problem_of_its_subject() {
        let both: &[&str] = &[RUN_FAILED, "unprotected"];
        assert_eq!(actions(&[both, both, &["unprotected"]]), ["Open", "Open", "Note"]);
        assert_eq!(actions(&[both, both, &["unprotected"], &[]]), ["Open", "Open", "Note", "Resolve"]);
        assert_eq!(actions(&[both, both, &[]]), ["Open", "Open", "Note", "Resolve"]);
    }
}
