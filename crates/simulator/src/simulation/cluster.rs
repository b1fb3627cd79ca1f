//! Applies faults, and keeps track of the quorum and the leader.

use strongroom_core::clock::Skew;
use strongroom_failover::detector::{Assessment, Detector, HEARTBEAT_INTERVAL};

use super::backup::ALONE_AFTER_MS;
use super::journal::Runbook;
use super::{Event, Simulation, millis};
use crate::document::Role;
use crate::report::{Condition, EntryKind};
use crate::scenario::Effect;
use crate::table::{FaultKey, HostKey, SiteKey};
use crate::text::duration_text;

/// The election timeouts of members that are in different regions.
const ELECTION_MS_MIN: u64 = 2_000;
const ELECTION_MS_MAX: u64 = 4_000;

impl Simulation<'_> {
    pub(super) fn start_cluster(&mut self) {
        self.leader = self.draw_leader();
        for host in self.hosts.keys() {
            self.connect(host);
        }
        for (key, fault) in self.scenario.faults.entries() {
            self.agenda.add(fault.at_ms, Event::FaultStarts(key));
            if let Some(until_ms) = fault.until_ms {
                self.agenda.add(until_ms, Event::FaultEnds(key));
            }
        }
    }

    fn active_effects(&self) -> impl Iterator<Item = &Effect> {
        self.active_faults.iter().map(|key| &self.scenario.faults[*key].effect)
    }

    pub(super) fn set_fault(&mut self, key: FaultKey, is_active: bool) {
        let fault = &self.scenario.faults[key];
        self.active_faults.retain(|it| *it != key);
        if is_active {
            self.active_faults.push(key);
            let length = fault.until_ms.map(|until| format!(" for {}", duration_text(until - fault.at_ms)));
            self.journal.note(self.now, EntryKind::Fault, format!("{}{}.", fault.text, length.unwrap_or_default()));
        } else {
            self.journal.note(self.now, EntryKind::Fault, format!("End of the fault \"{}\".", fault.text));
        }
        match &fault.effect {
            Effect::Gone { hosts, sites } => self.set_gone(hosts, sites, is_active),
            Effect::Full(depot) => {
                count_fault(&mut self.hosts[*depot].fillings, is_active);
                self.journal.runbooks.insert(Runbook::DepotFull);
                self.request_review();
            }
            Effect::Clock { hosts, ahead_s } if is_active => self.note_clock_error(hosts, *ahead_s),
            Effect::Loss { links, .. } => {
                let loss = |effect: &Effect| match effect {
                    Effect::Loss { links: other, ppm } if links.iter().any(|it| other.contains(it)) => *ppm,
                    _ => 0,
                };
                let ppm = self.active_effects().map(loss).max().unwrap_or(0);
                for link in links {
                    self.network.set_loss(*link, ppm, self.now, &mut self.agenda);
                }
            }
            Effect::Clock { .. } | Effect::QuorumLost => {}
        }
        self.check_leader();
    }

    fn set_gone(&mut self, hosts: &[HostKey], sites: &[SiteKey], is_gone: bool) {
        let topology = &self.scenario.topology;
        for &host in hosts {
            let was_running = self.hosts[host].is_running();
            count_fault(&mut self.hosts[host].outages, is_gone);
            match (was_running, self.hosts[host].is_running()) {
                (true, false) => self.disconnect(host),
                (false, true) => self.schedule_connection(host),
                _ => {}
            }
        }
        for &site in sites {
            count_fault(&mut self.site_outages[site], is_gone);
        }
        self.cancel_broken_transfers();
        for key in self.sources.keys() {
            let state = &mut self.sources[key];
            if !self.hosts[state.agent].is_running() && state.reading.take().is_some() {
                state.is_due = true;
            }
            // Once its restore has started, the old agent is fenced and only the standby brings the source back.
            let is_down = self.site_outages[topology.hosts[state.agent].site] > 0 || state.is_fenced;
            state.set_database_down(is_down, self.now, self.journal.count(Condition::DatabaseDown));
        }
        if is_gone {
            let runbooks = hosts.iter().map(|host| match topology.hosts[*host].role {
                _ if !sites.is_empty() => Runbook::RegionLoss,
                Role::Coordinator => Runbook::CoordinatorDown,
                Role::Agent => Runbook::AgentDown,
                Role::Depot => Runbook::DepotDown,
            });
            self.journal.runbooks.extend(runbooks);
        }
        self.request_review();
    }

    /// Reports what `docs/design/time.md` says of a wrong clock. No decision depends on one.
    fn note_clock_error(&mut self, hosts: &[HostKey], ahead_s: i64) {
        let members: Vec<HostKey> = self.scenario.topology.with_role(Role::Coordinator).collect();
        let is_as_wrong = |member: &&HostKey| {
            self.active_effects().any(|effect| match effect {
                Effect::Clock { hosts, ahead_s: other } => *other == ahead_s && hosts.contains(member),
                _ => false,
            })
        };
        let text = if members.iter().filter(is_as_wrong).count() * 2 > members.len() {
            "Most coordinators have the same wrong time, so it is not detected: snapshots get wrong times. No \
             decision changes."
        } else if ahead_s.unsigned_abs() >= Skew::FAR_OFF.as_secs() {
            "The clock error is measured within a minute and raises an alert. Snapshots record the corrected time, \
             and no decision changes. NAME@TIME and certificate checks on an agent or depot still use its own clock."
        } else {
            "The clock error is measured within a minute and logged as a warning. Snapshots record the corrected \
             time, and no decision changes."
        };
        self.journal.note(self.now, EntryKind::Detection, text.to_owned());
        let runbook = |host| if members.contains(host) { Runbook::MemberClock } else { Runbook::HostClock };
        self.journal.runbooks.extend(hosts.iter().map(runbook));
    }

    fn running_members(&self) -> impl Iterator<Item = HostKey> {
        self.scenario.topology.with_role(Role::Coordinator).filter(|it| self.hosts[*it].is_running())
    }

    fn has_quorum(&self) -> bool {
        let members = self.scenario.topology.with_role(Role::Coordinator).count();
        self.running_members().count() * 2 > members
            && !self.active_effects().any(|it| matches!(it, Effect::QuorumLost))
    }

    fn draw_leader(&mut self) -> Option<HostKey> {
        let members: Vec<HostKey> = self.running_members().collect();
        members.into_iter().max_by_key(|_| self.draw(0, u32::MAX.into()))
    }

    fn check_leader(&mut self) {
        let has_quorum = self.has_quorum();
        *self.journal.count(Condition::NoQuorum) = usize::from(!has_quorum);
        if !has_quorum {
            self.journal.runbooks.insert(Runbook::LostQuorum);
        }
        if self.leader.take_if(|leader| !has_quorum || !self.hosts[*leader].is_running()).is_some() {
            (self.term_start_ms, self.detector) = (self.now, Detector::default());
            for host in self.hosts.keys() {
                self.disconnect(host);
                self.hosts[host].health = Assessment::default();
            }
            for region in self.regions.keys() {
                self.regions[region].liveness = None;
            }
            self.agenda.add(self.now + ALONE_AFTER_MS, Event::Review);
        }
        if self.leader.is_none() && has_quorum {
            let timeout_ms = self.draw(ELECTION_MS_MIN, ELECTION_MS_MAX);
            self.agenda.add(self.now + timeout_ms, Event::Election);
        }
    }

    pub(super) fn elect(&mut self) {
        if self.leader.is_some() || !self.has_quorum() {
            return;
        }
        let Some(leader) = self.draw_leader() else { return };
        (self.leader, self.term_start_ms) = (Some(leader), self.now);
        let text =
            format!("The coordinator {} is elected leader, and waits to hear from each host.", self.host_name(leader));
        self.journal.note(self.now, EntryKind::Detection, text);
        for host in self.hosts.keys() {
            self.schedule_connection(host);
        }
        self.schedule_assessment(self.now);
        self.request_review();
    }

    fn schedule_connection(&mut self, host: HostKey) {
        if self.leader.is_some() && self.hosts[host].is_running() {
            let wait_ms = self.draw(0, millis(HEARTBEAT_INTERVAL));
            self.agenda.add(self.now + wait_ms, Event::Connects { host, session: self.hosts[host].session });
        }
    }
}

const fn count_fault(faults: &mut u32, is_active: bool) {
    *faults = if is_active { *faults + 1 } else { *faults - 1 };
}
