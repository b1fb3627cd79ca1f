//! A scenario in which one member diverges: it applies Raft log entries differently, as after a bug or a hardware
//! fault.
//!
//! That member, and no other, must be detected. Its state digest differs from the majority's at the same log index, so
//! it exits and is quarantined while the cluster continues. Until then, its divergent state is not a violation.

use super::{HostNumber, MS, Nanos, Report, World};
use crate::invariants::InvariantViolation;

/// The time allowed for the cluster to bootstrap and add all members.
const BOOTSTRAP_TIME: Nanos = 10_000 * MS;
/// The time allowed to detect and replace the divergent member.
const REPLACED_AFTER: Nanos = 20_000 * MS;

impl World {
    /// Bootstraps the cluster, makes one member diverge, and requires it to be quarantined and replaced. The run then
    /// continues normally.
    pub fn run_astray(mut self, number: HostNumber) -> Result<Report, InvariantViolation> {
        self.run_until(BOOTSTRAP_TIME)?;
        let before = self.hosts.get(number).and_then(|host| host.id);
        self.invariants.set_divergent(Some(number));
        self.run_until(self.now + REPLACED_AFTER)?;
        let now = self.hosts.get(number).and_then(|host| host.id);
        if now == before {
            return Err(InvariantViolation::new(
                "divergence",
                format!("host {number} went astray unnoticed: {}", self.describe()),
            ));
        }
        self.run()
    }
}
