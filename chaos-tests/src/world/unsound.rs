//! A member that goes astray: it applies entries as no other does, as a defect or a broken machine would have it.
//!
//! Owns the question whether such a member is found, and it alone: most of the others have another digest at the same
//! place of the log, so it ends and is quarantined, and the group goes on. What it makes of
//! its entries is no finding until then.

use super::{HostNumber, MS, Nanos, Report, World};
use crate::invariants::Broken;

/// How long a group takes to be whole.
const FOUNDED_AFTER: Nanos = 10_000 * MS;
/// How long it may take to find a member that went astray, and to replace it.
const REPLACED_AFTER: Nanos = 20_000 * MS;

impl World {
    /// Founds the group, leads one member astray, and demands that it is quarantined and replaced; then the run goes on to
    /// its end as any other.
    pub fn run_astray(mut self, number: HostNumber) -> Result<Report, Broken> {
        self.run_until(FOUNDED_AFTER)?;
        let before = self.hosts.get(number).and_then(|host| host.id);
        self.invariants.lead_astray(Some(number));
        self.run_until(self.now + REPLACED_AFTER)?;
        let now = self.hosts.get(number).and_then(|host| host.id);
        if now == before {
            return Err(Broken::new("divergence", format!("host {number} went astray unnoticed: {}", self.describe())));
        }
        self.run()
    }
}
