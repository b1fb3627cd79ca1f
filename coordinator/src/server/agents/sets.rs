//! Synchronises the runs of a *recovery set*, a group of sources that are backed up together.
//!
//! To take their snapshots at nearly the same time, the runs wait for each other at three barriers:
//!
//! 1. `READY`: the runs are ready to take their snapshots.
//! 2. `FROZEN`: every run has frozen (paused) its application.
//! 3. `OPENED`: every run has opened a consistent view of its source.
//!
//! The barriers exist only in the leader's memory. Losing them is safe, because each snapshot records when it was
//! taken. At worst, the set's snapshots are further apart in time, or some are missing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::{AgentId, RunId, SourceId};
use strongroom_core::schedule::{RunState, SourceView};
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_proto::agents::v1::{SetProgress, SetStep};
use tokio::sync::watch;

use crate::scheduler::Forecast;

/// How long one request from an agent waits for the other sources of its recovery set.
const POLL_TIME: Duration = Duration::from_secs(1);
/// How long the first run of a recovery set (sources that are backed up together) waits for sources whose run has not
/// started.
const START_WAIT: Duration = Duration::from_secs(5);
/// How long the first run of a recovery set waits for the set's other runs if they have started but are not ready, for
/// example during their `before` hooks.
const READY_WAIT: Duration = Duration::from_secs(90);

/// A run of one source in a recovery set (sources that are backed up together).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Participant {
    pub(super) agent: AgentId,
    pub(super) source: SourceId,
    pub(super) run: RunId,
}

/// A group of runs that take their snapshots together, for the sources of one recovery set. Only each set's newest
/// group is kept.
struct Capture {
    /// The id of the set's snapshot.
    id: RunId,
    began: MonotonicTime,
    members: Vec<SourceId>,
    arrived: Vec<(Participant, SetStep)>,
    /// Whether runs of the recovery set's other sources can still join.
    is_open: bool,
}

impl Capture {
    fn has(&self, participant: Participant) -> bool {
        self.arrived.iter().any(|(known, _)| *known == participant)
    }

    /// Stops admitting runs once every source of the recovery set has joined, or the wait for the missing sources has
    /// timed out.
    fn close_if_due(&mut self, forecast: &Forecast, now: MonotonicTime) {
        let absent = self.members.iter().filter(|member| self.arrived.iter().all(|(it, _)| it.source != **member));
        let is_running = |view: &SourceView| view.last_run.is_some_and(|run| run.state == RunState::Running);
        let wait = |member| if forecast.views.get(member).is_some_and(is_running) { READY_WAIT } else { START_WAIT };
        self.is_open &= absent.map(wait).max().is_some_and(|wait| now.since(self.began) < wait);
    }

    fn is_reached(&self, step: SetStep) -> bool {
        !self.is_open && self.arrived.iter().all(|(_, reached)| *reached >= step)
    }
}

/// The barriers that synchronise the runs of each recovery set (sources that are backed up together), by set name.
pub(super) struct SetBarriers {
    forecast: watch::Receiver<Arc<Forecast>>,
    clock: Arc<dyn Clock>,
    captures: watch::Sender<BTreeMap<String, Capture>>,
}

impl SetBarriers {
    pub(super) fn new(forecast: watch::Receiver<Arc<Forecast>>, clock: Arc<dyn Clock>) -> Self {
        Self { forecast, clock, captures: watch::Sender::default() }
    }

    /// Records that a run has reached `step`, and waits briefly for the other runs of its recovery set. Returns `None`
    /// if the run is not in the set's current group of runs.
    pub(super) async fn reach(&self, participant: Participant, step: SetStep) -> Option<SetProgress> {
        let (forecast, now) = (Arc::clone(&self.forecast.borrow()), self.clock.monotonic());
        let set = forecast.views.get(&participant.source)?.set()?;
        self.captures.send_modify(|captures| {
            let can_join = |it: &Capture| {
                it.is_open
                    && now.since(it.began) < READY_WAIT
                    && it.arrived.iter().all(|(it, _)| it.source != participant.source)
            };
            if step == SetStep::Ready && captures.get(set).is_none_or(|it| !it.has(participant) && !can_join(it)) {
                let (id, members) = (capture_id(participant.run, self.clock.wall()), members_of(set, &forecast));
                captures
                    .insert(set.to_owned(), Capture { id, began: now, members, arrived: Vec::new(), is_open: true });
            }
            let Some(capture) = captures.get_mut(set) else { return };
            match capture.arrived.iter_mut().find(|(known, _)| *known == participant) {
                Some((_, reached)) => *reached = step.max(*reached),
                None if step == SetStep::Ready => capture.arrived.push((participant, step)),
                None => {}
            }
            capture.close_if_due(&forecast, now);
        });
        let mut captures = self.captures.subscribe();
        let is_over = |captures: &BTreeMap<String, Capture>| captures.get(set).is_none_or(|it| it.is_reached(step));
        drop(tokio::time::timeout(POLL_TIME, captures.wait_for(is_over)).await);
        let captures = captures.borrow();
        let capture = captures.get(set).filter(|capture| capture.has(participant))?;
        let members = capture.members.iter().map(|member| member.0.to_vec()).collect();
        Some(SetProgress { is_reached: capture.is_reached(step), id: capture.id.0.to_vec(), members })
    }
}

/// The id of the capture that a run begins. Run ids repeat after a recovery from older state, and two captures with one
/// id would be restored as one snapshot of the set.
fn capture_id(run: RunId, began: WallTime) -> RunId {
    let mut hasher = blake3::Hasher::new_derive_key("strongroom 2027-01-04 capture of a recovery set");
    let mut id = [0; RunId::LEN];
    hasher.update(&run.0).update(&began.0.to_be_bytes()).finalize_xof().fill(&mut id);
    RunId(id)
}

/// Returns the sources of a recovery set, in restore order.
fn members_of(set: &str, forecast: &Forecast) -> Vec<SourceId> {
    let mut members: Vec<&SourceView> = forecast.views.values().filter(|view| view.set() == Some(set)).collect();
    members.sort_by_key(|view| view.terms.contract().set.as_ref().map(|set| set.order));
    members.into_iter().map(|view| view.source).collect()
}
