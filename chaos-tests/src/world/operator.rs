//! The simulated operator and supervisor: starts processes, adds new members, and removes members that lost their disk.
//!
//! The operator can inspect every host, but makes its changes through the leader like any other client.

use strongroom_coordinator::daemon::growth::next_change;
use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, MemberError, MemberOrigin, OpenError, Ticket};
use strongroom_coordinator::raft::{Change, Role};
use strongroom_coordinator::state::{Configuration, Unreadable};
use strongroom_platform::disk::Unsynced;

use super::host::DiskHistory;
use super::{HostNumber, MS, SimEvent, World};
use crate::invariants::InvariantViolation;

/// The request id (ticket) that all of the simulated operator's requests use. Responses with this ticket are discarded.
pub(super) const OPERATOR: Ticket = Ticket(u64::MAX);

impl World {
    pub(super) fn start(&mut self, number: HostNumber) -> Result<(), InvariantViolation> {
        let founding = match self.group() {
            None if number == 0 => MemberOrigin::Group,
            None => {
                self.schedule_in(20 * MS, SimEvent::Start { host: number });
                return Ok(());
            }
            Some(group) => MemberOrigin::Joining(group),
        };
        let config = self.plan.member;
        let Some(host) = self.hosts.get_mut(number) else { return Ok(()) };
        if host.member.is_some() {
            return Ok(());
        }
        let Some(started) = host.start(founding, config) else {
            host.stop();
            host.disk.crash_with(Unsynced::Kept);
            self.count("end over a rotten state", number);
            self.schedule_in(MS, SimEvent::Start { host: number });
            return Ok(());
        };
        match started {
            Ok(()) => {
                (host.refusals, host.is_damaged) = (0, false);
                let life = host.life;
                let member = host.member.as_ref().map(|member| *member.identity());
                if let Some(identity) = member {
                    self.invariants.group.get_or_insert(identity.group());
                }
                if let Some(identity) = member.filter(|_| self.has_regions()) {
                    let region = self.region_of(number);
                    self.invariants.place(identity.member, region);
                }
                self.note(5, number, &life.to_le_bytes());
                tracing::debug!(ms = self.now / MS, number, life, ?member, "a member was opened");
                self.schedule_in(MS, SimEvent::Tick { host: number, life });
                Ok(())
            }
            Err(error) => self.refused(number, &error),
        }
    }

    pub(super) fn tick(&mut self, number: HostNumber, life: u64) -> Result<(), InvariantViolation> {
        let Some(host) = self.hosts.get(number).filter(|host| host.life == life) else { return Ok(()) };
        let wait = host.paused_until.saturating_sub(self.now);
        let pace = host.pace.max(1);
        self.schedule_in((50 * MS * 1_000 / pace).max(wait), SimEvent::Tick { host: number, life });
        if wait > 0 { Ok(()) } else { self.feed(number, Event::Tick) }
    }

    /// Handles a member that exited with an error, and schedules its restart.
    pub(super) fn handle_exit(&mut self, number: HostNumber, error: &MemberError) -> Result<(), InvariantViolation> {
        self.note(6, number, error.to_string().as_bytes());
        tracing::debug!(ms = self.now / MS, number, ?error, "a member ended");
        let has_lied = self.hosts.get(number).is_some_and(|host| host.disk_history == DiskHistory::IgnoredSync);
        let is_divergent = self.invariants.is_divergent(number);
        match error {
            MemberError::Diverged { .. } if is_divergent => {
                self.count("divergence", number);
                self.expect_silence(number);
            }
            MemberError::Amnesia(_) if has_lied => self.expect_silence(number),
            MemberError::Amnesia(_) => {
                let seen = format!("host {number} forgot without having lost anything: {error:?}");
                return Err(InvariantViolation::new("amnesia", seen));
            }
            MemberError::Diverged { .. }
            | MemberError::Rotten
            | MemberError::NotStaged
            | MemberError::Unreadable(Unreadable::Malformed { .. }) => {
                return Err(InvariantViolation::new("member", format!("host {number} ended with {error:?}")));
            }
            MemberError::Store(full) if format!("{full:?}").contains("NoSpace") => {
                return Err(InvariantViolation::new(
                    "space",
                    format!("host {number} did not wait for space: {full:?}"),
                ));
            }
            _ => {}
        }
        let unsynced = self.unsynced_after_error(number, &format!("{error:?}"), Unsynced::BySeed);
        if let Some(host) = self.hosts.get_mut(number) {
            host.stop();
            host.disk.crash_with(unsynced);
        }
        let delay = self.nemesis.between(100, 1_000) * MS;
        self.schedule_in(delay, SimEvent::Start { host: number });
        Ok(())
    }

    /// Decides what happens to unsynced writes after a process fails. After a failed fsync, the kernel may drop the
    /// unwritten pages immediately or keep returning them until a power cut.
    fn unsynced_after_error(&mut self, number: HostNumber, error: &str, otherwise: Unsynced) -> Unsynced {
        if self.is_ignoring_sync(number) {
            return Unsynced::Kept;
        }
        if error.contains("SyncFailed") && self.nemesis.in_a_thousand(600) {
            self.count("given up and shown", number);
            return Unsynced::Shown;
        }
        otherwise
    }

    /// Handles a member that failed to open, because of either a disk error or permanent damage.
    fn refused(&mut self, number: HostNumber, error: &OpenError) -> Result<(), InvariantViolation> {
        self.note(7, number, error.to_string().as_bytes());
        tracing::debug!(ms = self.now / MS, number, ?error, "a member was not opened");
        let unsynced = self.unsynced_after_error(number, &format!("{error:?}"), Unsynced::Kept);
        let Some(host) = self.hosts.get_mut(number) else { return Ok(()) };
        host.stop();
        if !is_damage(error) {
            host.disk.crash_with(unsynced);
            let delay = self.nemesis.between(100, 1_000) * MS;
            self.schedule_in(delay, SimEvent::Start { host: number });
            return Ok(());
        }
        if !host.is_damaged && host.disk_history == DiskHistory::Healthy && !self.invariants.is_divergent(number) {
            return Err(InvariantViolation::new(
                "damage",
                format!("host {number} is damaged, and nothing was harmed: {error:?}"),
            ));
        }
        host.refusals += 1;
        if host.refusals > 1 {
            // The operator empties the directory, so the next start creates a new member.
            self.wipe_host(number);
        } else {
            // Restart the process before giving up on the member, as a supervisor would. A member that refused to start
            // must never send a message again, even after a restart.
            self.expect_silence(number);
        }
        self.schedule_in(500 * MS, SimEvent::Start { host: number });
        Ok(())
    }

    /// Records that a host's member must not send any more messages.
    fn expect_silence(&mut self, number: HostNumber) {
        if let Some(id) = self.hosts.get(number).and_then(|host| host.id) {
            self.invariants.expect_silence(id);
        }
    }

    /// Replaces a host's disk with an empty one.
    pub(super) fn wipe_host(&mut self, number: HostNumber) {
        self.expect_silence(number);
        if let Some(host) = self.hosts.get_mut(number) {
            host.lose_disk();
        }
        if self.invariants.is_divergent(number) {
            self.invariants.set_divergent(None);
        }
    }

    /// Returns the Raft membership configuration as seen by the running member that has applied the most log entries.
    pub(super) fn newest_configuration(&self) -> Option<Configuration> {
        let members = self
            .hosts
            .iter()
            .filter_map(|host| host.member.as_ref())
            .map(strongroom_coordinator::member::Member::machine);
        members.max_by_key(|machine| machine.position()).map(|machine| machine.configuration().clone())
    }

    /// Wipes and restarts each host that is marked `is_retiring`, once the host's member has left the Raft
    /// configuration.
    fn retire(&mut self) {
        let Some(now) = self.newest_configuration().filter(|it| !it.is_joint() && !it.voters.is_empty()) else {
            return;
        };
        for number in 0..self.hosts.len() {
            let host = self.hosts.get(number).filter(|host| host.is_retiring);
            if host.and_then(|host| host.id).is_some_and(|id| !now.has(id)) {
                self.wipe_host(number);
                self.schedule_in(100 * MS, SimEvent::Start { host: number });
            }
        }
    }

    /// Manages membership: adds a new member as a learner, promotes it, and removes members that are gone.
    pub(super) fn operate(&mut self) -> Result<(), InvariantViolation> {
        self.schedule_in(250 * MS, SimEvent::Operate);
        self.retire();
        let Some(number) = self.leader() else { return Ok(()) };
        self.register_regions(number)?;
        let Some(change) = self.wanted_change(number) else { return Ok(()) };
        let leader = self.hosts.get(number).and_then(|host| host.member.as_ref());
        let registration = match (&change, leader) {
            (Change::AddLearner(id), Some(leader)) => self.registration(leader, *id),
            _ => Ok(None),
        };
        let Ok(request) = registration else { return Ok(()) };
        self.feed(number, Event::Change { ticket: OPERATOR, change, request })
    }

    /// Returns a host whose member is a leader and is not paused.
    pub(super) fn leader(&self) -> Option<HostNumber> {
        self.hosts.iter().position(|host| {
            host.paused_until <= self.now
                && host.member.as_ref().is_some_and(|member| member.standing().role == Role::Leader)
        })
    }

    fn wanted_change(&self, leader: HostNumber) -> Option<Change> {
        let member = self.hosts.get(leader)?.member.as_ref()?;
        let now: &Configuration = member.machine().configuration();
        let wanted = self.hosts.iter().filter(|host| !host.is_retiring).filter_map(|host| host.id);
        let wanted: Vec<MemberId> = wanted.collect();
        let gone = now.voters.iter().chain(&now.learners).find(|id| !wanted.contains(id)).copied();
        let new = wanted.iter().find(|id| !now.has(**id)).copied();
        match (next_change(member), gone, new) {
            // `next_change` has chosen the learner to promote. If a voter is due for removal, remove that voter in the
            // same membership change.
            (Some(Change::Promote { learner, .. }), _, _) => {
                Some(Change::Promote { learner, removes: gone.filter(|gone| now.voters.contains(gone)) })
            }
            (_, _, Some(new)) => Some(Change::AddLearner(new)),
            (_, Some(gone), None) if now.learners.is_empty() => Some(Change::Remove(gone)),
            _ => None,
        }
    }

    fn group(&self) -> Option<strongroom_coordinator::id::GroupIdentity> {
        self.invariants.group
    }
}

/// Whether a member refused to start because its disk is damaged, and so will never start again.
fn is_damage(error: &OpenError) -> bool {
    use strongroom_coordinator::raft::log::LogError;
    matches!(
        error,
        OpenError::Quarantined { .. }
            | OpenError::LogBehindState { .. }
            | OpenError::StateBehindLog { .. }
            | OpenError::LogGone { .. }
            | OpenError::Member(MemberError::Log(LogError::Damaged { .. }) | MemberError::Rotten)
    )
}
