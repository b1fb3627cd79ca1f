//! The problems that an agent reports to the leader. They are derived from the same status as its metrics.

use std::sync::Arc;

use strongroom_host::CorrectedClock;
use strongroom_host::problems::{self, Kind, Problem, Problems, VolumeWatch};
use strongroom_platform::tls::Role;

use super::HealthEndpoints;
use super::metrics::AgentStatus;

const HOUR_US: i64 = 3_600_000_000;
/// How long a snapshot may wait in the spool before the agent reports a problem.
const WAITING_HOURS_MAX: i64 = 6;
/// How long an upload may continue after the source's backup window has closed, before it counts as a problem.
const OVERRUN_S_MAX: u64 = 600;

pub(crate) struct AgentProblems {
    pages: HealthEndpoints,
    volume: VolumeWatch,
}

impl AgentProblems {
    pub(in crate::daemon) fn new(pages: HealthEndpoints) -> Self {
        let volume =
            VolumeWatch::new(Arc::clone(pages.agent.folder().disk()), pages.agent.settings().spool_free_bytes_min);
        Self { pages, volume }
    }
}

impl Problems for AgentProblems {
    fn current(&self) -> Vec<Problem> {
        let (agent, status) = (&self.pages.agent, self.pages.status());
        let offset = agent.context().corrected.as_ref().and_then(CorrectedClock::ahead);
        let clock = offset.and_then(|(ahead_us, error_us)| problems::of_clock(ahead_us, error_us));
        let own =
            [self.volume.problem(agent.machine().clock.monotonic()), clock, backlog(&status), slow_upload(&status)];
        own.into_iter()
            .flatten()
            .chain(agent.followers().problems(agent.context()))
            .chain(problems::logged(Role::Agent))
            .collect()
    }
}

fn backlog(status: &AgentStatus) -> Option<Problem> {
    // A full spool is a problem only if uploads are also blocked: a large snapshot fills the spool even while its
    // upload works.
    if status.waiting.bytes > status.spool_bytes_max / 10 * 9 && !status.blocked_sources.is_empty() {
        return Some(Kind::SPOOL_BACKLOG.problem("its spool is full and its uploads fail, so new backups wait"));
    }
    let hours = status.now.0.saturating_sub(status.waiting.oldest?.0) / HOUR_US;
    (hours >= WAITING_HOURS_MAX).then(|| {
        Kind::SPOOL_BACKLOG.problem(format!("a snapshot from {hours} hours ago has not reached all its depots"))
    })
}

fn slow_upload(status: &AgentStatus) -> Option<Problem> {
    let overruns = status.uploads.values().filter_map(|it| it.takes.as_secs().checked_sub(it.window_s?));
    let minutes = overruns.max().filter(|overrun_s| *overrun_s > OVERRUN_S_MAX)? / 60;
    Some(
        Kind::UPLOAD_SLOW
            .problem(format!("an upload needs about {minutes} minutes more than its backup window allows")),
    )
}
