//! The commands that retire a source or change its metadata.
//!
//! `RetireSource` permanently ends a source's backups. It is rejected while a run is in progress. Otherwise:
//!
//! - A queued run is cancelled, and an open upload is fenced, so that it can't add a snapshot.
//! - The source is replaced by a tombstone, which accepts no run, upload or backup policy.
//! - Its name can be reused, but its id never is.
//! - Its manifest heads, packs and runs are kept, so snapshots can still be restored and heads verified.
//!
//! Of the metadata, the agent can be changed, which fences the previous agent's upload. The home domain can't be
//! changed.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::catalog::retention::tracking;
use crate::state::catalog::uploads;
use crate::state::drills::Drills;
use crate::state::registry::contracts::{Contracts, JURISDICTION_ROWS_MAX};
use crate::state::registry::sources::{RetiredRow, RetiredSources, SourceFacts, SourceNames, SourceRow, Sources};
use crate::state::schedule::runs::{RunOutcome, RunRow, RunState, Runs, Schedules};

/// Retires a source, unless it has a run in progress. A queued run is cancelled, and a live upload is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireSource {
    /// The source.
    pub source: SourceId,
}

impl Effect for RetireSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("source.retire", &self.source))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + JURISDICTION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require(cx.change.get::<RetiredSources>(&self.source)?.is_none(), Refusal::Retired(ResourceKind::Source))?;
        let row = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        cancel_queued_run(cx, self.source)?;
        uploads::fence(cx, self.source)?;
        tracking::removing(cx, self.source)?;
        row.terms.release(cx)?;
        cx.release_agent(row.facts.agent)?;
        cx.count_down(Counter::Sources)?;
        if row.is_paused {
            cx.count_down(Counter::SourcesPaused)?;
        }
        cx.change.remove::<SourceNames>(&row.facts.name);
        cx.change.remove::<Contracts>(&self.source);
        cx.change.remove::<Drills>(&self.source);
        cx.change.remove::<Sources>(&self.source);
        let retired = RetiredRow { facts: row.facts, created_ms: row.created_ms, retired_ms: cx.now_ms };
        cx.put::<RetiredSources>(&self.source, &retired)?;
        Ok(Answer::Applied)
    }
}

/// Cancels the source's queued run. Refuses if a run is in progress.
fn cancel_queued_run(cx: &mut Context<'_>, source: SourceId) -> Result<(), Fault> {
    let Some(mut schedule) = cx.change.get::<Schedules>(&source)? else { return Ok(()) };
    require(schedule.seen.running.is_none(), Refusal::Busy)?;
    if let Some(run) = schedule.queued.take() {
        if let Some(row) = cx.change.get::<Runs>(&run)? {
            let state = RunState::Finished(RunOutcome::Abandoned);
            cx.put::<Runs>(&run, &RunRow { state, finished_ms: Some(cx.now_ms), ..row })?;
        }
        cx.count_down(Counter::RunsQueued)?;
        cx.put::<Schedules>(&source, &schedule)?;
    }
    Ok(())
}

/// Changes a source's metadata. Assigning another agent fences the previous agent's upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSource {
    /// The source.
    pub source: SourceId,
    /// The new metadata.
    pub facts: SourceFacts,
}

impl Effect for ChangeSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("source.change", &self.source))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        require(row.facts.domain == self.facts.domain, Refusal::DomainFixed)?;
        if row.facts.name != self.facts.name {
            cx.need_none::<SourceNames>(&self.facts.name, ResourceKind::Source)?;
            cx.change.remove::<SourceNames>(&row.facts.name);
            cx.put::<SourceNames>(&self.facts.name, &self.source)?;
        }
        if row.facts.agent != self.facts.agent {
            cx.refer_to_agent(self.facts.agent)?;
            cx.release_agent(row.facts.agent)?;
            uploads::fence(cx, self.source)?;
        }
        cx.put::<Sources>(&self.source, &SourceRow { facts: self.facts.clone(), ..row })?;
        Ok(Answer::Applied)
    }
}
