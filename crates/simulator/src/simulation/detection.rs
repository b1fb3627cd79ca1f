//! Feeds the leader's failure detector, and reads it.
//!
//! Heartbeats are not events. The detector assumes that connected hosts have been running, and is read only while its
//! opinion of some host can still change.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_failover::detector::{Assessment, HEARTBEAT_INTERVAL, Liveness, Signal};

use super::{Event, Simulation, millis};
use crate::document::Role;
use crate::report::EntryKind;
use crate::table::HostKey;
use crate::text::listed;

/// The interval between readings while a stopped host is not yet down, and while a host is flapping.
const SILENT_POLL_MS: u64 = 1_000;
const FLAPPING_POLL_MS: u64 = 60_000;
/// The mean time in which a depot that returns checks its data.
const VERIFICATION_MS: u64 = 5_000;

impl Simulation<'_> {
    fn term_time(&self) -> Duration {
        Duration::from_millis(self.now - self.term_start_ms)
    }

    pub(super) fn connect(&mut self, host: HostKey) {
        let signal = match self.scenario.topology.hosts[host].role {
            Role::Coordinator => return,
            Role::Agent => Signal::Keepalive,
            Role::Depot => Signal::Heartbeat,
        };
        self.hosts[host].is_connected = true;
        self.detector.record(host, signal, self.term_time());
        if self.detector.assess(host, self.term_time()).is_unverified {
            let wait_ms = self.draw_around(VERIFICATION_MS);
            self.agenda.add(self.now + wait_ms, Event::Verified { depot: host, session: self.hosts[host].session });
        }
        self.schedule_assessment(self.now);
    }

    /// Ends a host's signals. The last one was sent at some point of the past heartbeat interval.
    pub(super) fn disconnect(&mut self, host: HostKey) {
        self.hosts[host].session += 1;
        if std::mem::take(&mut self.hosts[host].is_connected) {
            let ago = Duration::from_millis(self.draw(0, millis(HEARTBEAT_INTERVAL)));
            self.detector.record_running(host, self.term_time().saturating_sub(ago));
            self.schedule_assessment(self.now);
        }
    }

    pub(super) fn set_verified(&mut self, depot: HostKey) {
        self.detector.set_verified(depot, true);
        self.schedule_assessment(self.now);
    }

    /// Readings fall on whole seconds, so that hosts which change together cause one review.
    pub(super) fn schedule_assessment(&mut self, at_ms: u64) {
        let at_ms = at_ms.next_multiple_of(1_000);
        if self.assessment_at_ms.is_none_or(|scheduled| at_ms < scheduled) {
            self.assessment_at_ms = Some(at_ms);
            self.agenda.add(at_ms, Event::Assessment);
        }
    }

    pub(super) fn assess(&mut self) {
        self.assessment_at_ms = None;
        if self.leader.is_none() {
            return;
        }
        let (now, delay) = (self.term_time(), self.scenario.settings.repair_delay());
        let is_overdue = |it: Assessment| it.liveness == Liveness::Down && it.silence >= delay;
        let decisive =
            |it: Assessment| [it.is_reachable(), it.liveness == Liveness::Down, it.is_flapping, is_overdue(it)];
        let mut news: BTreeMap<(Role, &str), Vec<&str>> = BTreeMap::new();
        for (key, host) in self.scenario.topology.hosts.entries().filter(|(_, it)| it.role != Role::Coordinator) {
            if self.hosts[key].is_connected {
                self.detector.record_running(key, now);
            }
            let health = self.detector.assess(key, now);
            let before = std::mem::replace(&mut self.hosts[key].health, health);
            if decisive(before) != decisive(health) {
                self.request_review();
            }
            if let Some(change) = describe_change(before, health) {
                news.entry((host.role, change)).or_default().push(&host.name);
            }
            let wait_ms = match health.liveness {
                Liveness::Down if !is_overdue(health) => millis(delay.saturating_sub(health.silence)),
                Liveness::Up | Liveness::Unknown | Liveness::Suspect if !self.hosts[key].is_connected => SILENT_POLL_MS,
                _ if health.is_flapping => FLAPPING_POLL_MS,
                _ => continue,
            };
            self.schedule_assessment(self.now + wait_ms.max(1));
        }
        for ((role, change), names) in news {
            let (plural, verb) = if names.len() == 1 { ("", "is") } else { ("s", "are") };
            let text = format!("The {}{plural} {} {verb} {change}.", role.word(), listed(names));
            self.journal.note(self.now, EntryKind::Detection, text);
        }
        self.assess_regions();
    }

    fn assess_regions(&mut self) {
        let topology = &self.scenario.topology;
        let mut states = topology.regions.map(|_| Vec::new());
        for (key, host) in topology.hosts.entries().filter(|(_, it)| it.role != Role::Coordinator) {
            states[host.region].push(self.hosts[key].health.liveness);
        }
        for (key, region) in topology.regions.entries() {
            let liveness = Liveness::of_region(states[key].iter().copied());
            self.regions[key].liveness = liveness;
            match (liveness, self.regions[key].operator_at_ms) {
                (Some(Liveness::Down), None) => {
                    let operator_at_ms = self.now + self.draw_around(self.scenario.reaction_ms);
                    self.regions[key].operator_at_ms = Some(operator_at_ms);
                    self.agenda.add(operator_at_ms, Event::Review);
                    self.journal.note(
                        self.now,
                        EntryKind::Detection,
                        format!("The region {} is reported down.", region.name),
                    );
                }
                (Some(Liveness::Up), Some(_)) => {
                    (self.regions[key].operator_at_ms, self.regions[key].run_at_ms) = (None, None);
                    self.journal.note(
                        self.now,
                        EntryKind::Detection,
                        format!("The region {} is up again.", region.name),
                    );
                }
                _ => {}
            }
        }
    }
}

fn describe_change(before: Assessment, after: Assessment) -> Option<&'static str> {
    match (before.liveness == Liveness::Down, after.liveness == Liveness::Down) {
        (false, true) => Some("reported down"),
        (true, false) if after.is_flapping => Some("up again, and flapping"),
        (true, false) => Some("up again"),
        _ if before.is_unverified && after.is_reachable() => Some("verified, and counted again"),
        _ => None,
    }
}
