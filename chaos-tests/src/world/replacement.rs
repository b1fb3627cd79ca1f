//! Tests that a cluster recovers from a fault at any point while one of its members is being replaced.
//!
//! The scenario bootstraps a cluster, removes a member and adds a new one. The new member starts as a learner, receives
//! a Raft snapshot, and becomes a voter.
//!
//! 1. A *baseline* simulation runs the scenario without a fault, and logs all disk operations.
//! 2. The scenario is repeated with a fault at one of those operations. The cluster must recover and lose nothing.
//!
//! Simulations with the same seed are identical up to the fault. Repeating step 2 for each disk operation therefore
//! covers every point at which a leader, a follower or the new member can crash during the replacement. The product
//! code needs no named failpoints for this.

use std::collections::BTreeMap;

use strongroom_platform::disk::{DiskOp, Fault};

use super::{HostNumber, MS, Nanos, Report, World};
use crate::invariants::InvariantViolation;

/// The virtual time at which the member to be replaced is removed. All members have joined the cluster by then.
const REPLACED_AT: Nanos = 6_000 * MS;
/// The time allowed for replacing a member when no fault is injected.
const REPLACED_WITHIN: Nanos = 20_000 * MS;

/// An operation that modifies a disk during a membership change, and at which a fault can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// The host that owns the disk.
    pub host: HostNumber,
    /// The incarnation number of the process that performs the disk operation. It distinguishes successive processes on
    /// one host.
    pub life: u64,
    /// The index of this disk operation among all disk operations since the process started.
    pub at: usize,
    /// The kind of operation.
    pub op: DiskOp,
    /// Whether the host is the leader when the membership change begins.
    pub is_leader: bool,
}

impl World {
    /// Replaces a member, and returns the modifying disk operations performed meanwhile.
    pub fn steps_of_replacement(mut self, replaced: HostNumber) -> Result<Vec<Step>, InvariantViolation> {
        for host in &mut self.hosts {
            host.operation_logs = Some(BTreeMap::new());
        }
        self.run_until(REPLACED_AT)?;
        let leader = self.leader();
        let before = self.operations();
        self.begin_replacement(replaced);
        let deadline = self.now + REPLACED_WITHIN;
        while self.now < deadline && !self.has_replaced() {
            self.run_until(self.now + 50 * MS)?;
        }
        if !self.has_replaced() {
            return Err(InvariantViolation::new("liveness", format!("no member was replaced: {}", self.describe())));
        }
        let later = self.operations();
        let of_life = |((host, life), ops): (&(HostNumber, u64), &Vec<DiskOp>)| {
            let (host, life) = (*host, *life);
            let known = before.get(&(host, life)).map_or(0, Vec::len);
            let step =
                move |(at, op): (usize, &DiskOp)| Step { host, life, at, op: *op, is_leader: leader == Some(host) };
            ops.iter().enumerate().skip(known).map(step).filter(|step| step.op.is_change()).collect::<Vec<_>>()
        };
        Ok(later.iter().flat_map(of_life).collect())
    }

    /// Replaces a member with a fault injected at `step`. The run then continues normally.
    pub fn run_struck(mut self, replaced: HostNumber, step: Step, fault: Fault) -> Result<Report, InvariantViolation> {
        if let Some(host) = self.hosts.get_mut(step.host) {
            host.planned_faults.insert(step.life, (step.at, fault));
        }
        self.run_until(REPLACED_AT)?;
        self.begin_replacement(replaced);
        self.play()?;
        let disk = self.hosts.get(step.host).and_then(|host| host.struck.as_ref());
        if disk.is_some_and(|disk| disk.has_struck()) {
            Ok(self.report())
        } else {
            Err(InvariantViolation::new("fault", format!("{fault:?} did not strike at {step:?}")))
        }
    }

    fn begin_replacement(&mut self, number: HostNumber) {
        if let Some(host) = self.hosts.get_mut(number) {
            host.is_retiring = true;
        }
    }

    /// Whether all members, including the new one, are voters and no membership change is in progress.
    fn has_replaced(&self) -> bool {
        let Some(now) = self.newest_configuration().filter(|now| !now.is_joint() && now.learners.is_empty()) else {
            return false;
        };
        self.hosts.iter().all(|host| !host.is_retiring && host.id.is_some_and(|id| now.voters.contains(&id)))
    }

    /// Returns the recorded disk operations of each process, keyed by host and incarnation number.
    fn operations(&self) -> BTreeMap<(HostNumber, u64), Vec<DiskOp>> {
        let hosts = self.hosts.iter().enumerate();
        let lives = hosts.flat_map(|(number, host)| host.operation_logs.iter().flatten().map(move |it| (number, it)));
        lives.map(|(number, (life, disk))| ((number, *life), disk.log().iter().map(|it| it.op).collect())).collect()
    }
}
