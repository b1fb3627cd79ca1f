//! The problems that a member reports about itself in its status.

use std::sync::Arc;

use strongroom_host::problems::{self, Problem, Problems, VolumeWatch};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::Disk;
use strongroom_platform::tls::Role;

pub(super) struct MemberProblems {
    volume: VolumeWatch,
    /// The clock that the member uses, which may be corrected from the other members' clocks.
    clock: Arc<dyn Clock>,
    /// The uncorrected system clock. It differs from `clock` once the member has adopted the time of the other members.
    machine: Arc<dyn Clock>,
}

impl MemberProblems {
    pub(super) fn new(disk: &Arc<dyn Disk>, clock: &Arc<dyn Clock>, machine: &Arc<dyn Clock>) -> Self {
        Self { volume: VolumeWatch::new(Arc::clone(disk), 0), clock: Arc::clone(clock), machine: Arc::clone(machine) }
    }
}

impl Problems for MemberProblems {
    fn current(&self) -> Vec<Problem> {
        let mut found = problems::logged(Role::Coordinator);
        found.extend(self.volume.problem(self.clock.monotonic()));
        found.extend(problems::of_clock(self.machine.wall().0.saturating_sub(self.clock.wall().0), 0));
        found
    }
}
