//! Liveness scenarios with partial partitions and lost regions.
//!
//! As long as one up-to-date member can reach a quorum, clients must be served within [`PROGRESS_MAX`] of the
//! partition. The topologies are from Howard and Abraham, "Raft does not Guarantee Liveness in the face of Network
//! Faults", 2020.

use strongroom_coordinator::id::LogIndex;
use strongroom_coordinator::member::Event;
use strongroom_coordinator::raft::Role;
use strongroom_coordinator::state::cluster::rules::CommitRule;

use super::{HostNumber, MS, Nanos, Report, World};
use crate::invariants::InvariantViolation;

/// The maximum unavailability after a partition that leaves a quorum connected.
const PROGRESS_MAX: Nanos = 10_000 * MS;
/// The time allowed for the cluster to bootstrap and add all members.
const BOOTSTRAP_TIME: Nanos = 10_000 * MS;
/// The time allowed for requests that were in flight before a partition to complete.
const SETTLED_AFTER: Nanos = 2_000 * MS;

impl World {
    /// Bootstraps the cluster, transfers leadership to `leader`, cuts the given links in both directions, and requires
    /// writes to succeed. The run then continues normally.
    pub fn run_cut(
        mut self,
        leader: HostNumber,
        cut: &[(HostNumber, HostNumber)],
    ) -> Result<Report, InvariantViolation> {
        self.bootstrap_with_leader(leader)?;
        for (one, other) in cut {
            self.network.cut(*one, *other);
            self.network.cut(*other, *one);
        }
        let cut_at = self.now;
        self.require_service(cut_at + SETTLED_AFTER, cut_at + PROGRESS_MAX)?;
        self.require_service(cut_at + PROGRESS_MAX, cut_at + 2 * PROGRESS_MAX)?;
        self.run()
    }

    /// Bootstraps the cluster, partitions off the `lost` region, and checks that nothing is committed without that
    /// region. Then disables the rule that a commit needs members in two regions, and checks that writes succeed.
    pub fn run_waived(mut self, leader: HostNumber, lost: &[HostNumber]) -> Result<(), InvariantViolation> {
        self.bootstrap_with_leader(leader)?;
        let rest = self.partition_off(lost);
        self.run_until(self.now + SETTLED_AFTER)?;
        let before = self.clients.written();
        self.run_until(self.now + PROGRESS_MAX)?;
        if self.clients.written() > before {
            return Err(InvariantViolation::new("spread", "writes were answered without the other region".to_owned()));
        }
        let leader = self.leader_among(&rest).ok_or_else(|| InvariantViolation::new("progress", self.describe()))?;
        self.continue_without_rule(leader)
    }

    /// Bootstraps the cluster and transfers leadership to `leader`.
    fn bootstrap_with_leader(&mut self, leader: HostNumber) -> Result<(), InvariantViolation> {
        self.run_until(BOOTSTRAP_TIME)?;
        self.hand_over(leader)?;
        self.run_until(BOOTSTRAP_TIME + SETTLED_AFTER)
    }

    /// Disables the rule that a commit needs members in two regions, and requires writes to succeed without the lost
    /// region. Then reconnects the region, enables the rule again, and finishes the run.
    fn continue_without_rule(mut self, leader: HostNumber) -> Result<(), InvariantViolation> {
        let waived_at = self.now;
        self.set_commit_rule(leader, CommitRule::AnyMajority)?;
        self.require_service(waived_at, waived_at + PROGRESS_MAX)?;
        self.network.reconnect_all();
        self.run_until(self.now + SETTLED_AFTER)?;
        let leader = self.leader().ok_or_else(|| InvariantViolation::new("progress", self.describe()))?;
        self.set_commit_rule(leader, CommitRule::AcrossRegions)?;
        self.run().map(drop)
    }

    /// Like [`Self::run_waived`], tests disabling the two-region commit rule after a region is lost, but the leader has
    /// reached its limit of uncommitted bytes. A commit rule change with the wrong expected rule version is submitted
    /// first, and must have no effect.
    pub fn run_waived_when_full(mut self, leader: HostNumber, lost: &[HostNumber]) -> Result<(), InvariantViolation> {
        self.bootstrap_with_leader(leader)?;
        let rest = self.partition_off(lost);
        self.run_until(self.now + PROGRESS_MAX)?;
        let before = self.clients.written();
        let leader = self.leader_among(&rest).ok_or_else(|| InvariantViolation::new("progress", self.describe()))?;
        let end = self.last_of(leader);
        self.submit_commit_rule(leader, 7, CommitRule::AnyMajority)?;
        self.run_until(self.now + PROGRESS_MAX)?;
        // Allow the leader's Raft log to grow by one entry, because the commit rule change may have fitted within the
        // limit of uncommitted bytes.
        if self.last_of(leader) > end.map(LogIndex::next) {
            return Err(InvariantViolation::new(
                "space",
                "a leader that can't commit keeps accepting proposals".to_owned(),
            ));
        }
        if self.clients.written() > before {
            return Err(InvariantViolation::new(
                "spread",
                "writes were answered after an order that is rejected".to_owned(),
            ));
        }
        self.continue_without_rule(leader)
    }

    /// Checks that restarted members obey the rule that a commit needs members in two regions.
    ///
    /// 1. Bootstraps the cluster and disables the rule.
    /// 2. Partitions off the hosts in `lost`, so that new Raft log entries are stored in only one region.
    /// 3. Enables the rule again, and kills the remaining members, which then restart.
    ///
    /// Their latest entries are still in only one region, so no client may be served until the `lost` hosts are back.
    pub fn run_restarted(mut self, leader: HostNumber, lost: &[HostNumber]) -> Result<(), InvariantViolation> {
        self.bootstrap_with_leader(leader)?;
        self.set_commit_rule(leader, CommitRule::AnyMajority)?;
        self.run_until(self.now + SETTLED_AFTER)?;
        let rest = self.partition_off(lost);
        self.run_until(self.now + SETTLED_AFTER)?;
        let leader = self.leader_among(&rest).ok_or_else(|| InvariantViolation::new("progress", self.describe()))?;
        self.set_commit_rule(leader, CommitRule::AcrossRegions)?;
        self.run_until(self.now + SETTLED_AFTER)?;
        for number in rest {
            self.kill(number);
        }
        self.run_until(self.now + SETTLED_AFTER / 10)?;
        let before = (self.clients.read(), self.clients.written());
        self.run_until(self.now + PROGRESS_MAX)?;
        if (self.clients.read(), self.clients.written()) != before {
            let seen = format!("entries stored in only one region were exposed: {}", self.describe());
            return Err(InvariantViolation::new("spread", seen));
        }
        self.network.reconnect_all();
        self.run().map(drop)
    }

    /// Partitions the `lost` hosts from the rest, and returns the remaining hosts.
    fn partition_off(&mut self, lost: &[HostNumber]) -> Vec<HostNumber> {
        let rest: Vec<HostNumber> = (0..self.hosts.len()).filter(|host| !lost.contains(host)).collect();
        for (one, other) in lost.iter().flat_map(|one| rest.iter().map(|other| (*one, *other))) {
            self.network.cut(one, other);
            self.network.cut(other, one);
        }
        rest
    }

    fn last_of(&self, host: HostNumber) -> Option<LogIndex> {
        Some(self.hosts.get(host)?.member.as_ref()?.standing().last)
    }

    /// Returns the leader among the `rest` hosts.
    fn leader_among(&self, rest: &[HostNumber]) -> Option<HostNumber> {
        let leads = |host: &&HostNumber| {
            let member = self.hosts.get(**host).and_then(|host| host.member.as_ref());
            member.is_some_and(|member| member.standing().role == Role::Leader)
        };
        rest.iter().find(leads).copied()
    }

    fn require_service(&mut self, from: Nanos, to: Nanos) -> Result<(), InvariantViolation> {
        self.run_until(from)?;
        let before = self.clients.written();
        self.run_until(to)?;
        if self.clients.written() > before {
            return Ok(());
        }
        Err(InvariantViolation::new(
            "progress",
            format!("no write was answered for {} ms: {}", (to - from) / MS, self.describe()),
        ))
    }

    fn hand_over(&mut self, to: HostNumber) -> Result<(), InvariantViolation> {
        let leader = self.leader().filter(|leader| *leader != to);
        let id = self.hosts.get(to).and_then(|host| host.id);
        match (leader, id) {
            (Some(leader), Some(to)) => self.feed(leader, Event::Transfer { to }),
            _ => Ok(()),
        }
    }
}
