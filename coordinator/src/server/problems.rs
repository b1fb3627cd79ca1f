//! The problems that a member reports about itself in its status.

use std::sync::Arc;

use strongroom_host::problems::{self, Problem, Problems, VolumeWatch};
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::Role;

pub(super) struct MemberProblems {
    pub(super) volume: VolumeWatch,
    /// The time that the member uses.
    pub(super) clock: Arc<dyn Clock>,
    /// The machine's own clock, which differs once the other members have outvoted it.
    pub(super) machine: Arc<dyn Clock>,
}

impl Problems for MemberProblems {
    fn current(&self) -> Vec<Problem> {
        let mut found = problems::logged(Role::Coordinator);
        found.extend(self.volume.problem(self.clock.monotonic()));
        found.extend(problems::of_clock(self.machine.wall().0.saturating_sub(self.clock.wall().0), 0));
        found
    }
}
