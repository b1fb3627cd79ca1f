//! One scheduling pass: computes commands and orders from the sources, the agents and the time.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, HostGroup, RunId, SourceId};
use strongroom_core::schedule::{Caps, Now, Plan, RunRequest, SourceView, StartReason, StartRun as Planned, plan};
use strongroom_core::time::ClusterTimeMs;

use super::journal::JournalRequests;
use super::presence::{ConnectedAgents, Presence};
use super::replacement::Replacements;
use super::source_cache::SourceCache;
use crate::id::ClusterId;
use crate::state::Command;
use crate::state::planning::PlannedSource;
use crate::state::schedule::runs::commands::{FinishRun, StartRun};
use crate::state::schedule::runs::{RunCause, RunOutcome, RunPlan};

/// The maximum number of commands that one scheduling pass proposes. The rest follow in the next pass.
const COMMANDS_MAX: usize = 64;

/// How long a source's next run is postponed while its agent is unavailable. The next scheduling pass comes before this
/// time is up, and can postpone the run again.
const DEFER_MS: u64 = 1_000;

/// The inputs of the scheduler's latest plan, kept to explain why a source is not being backed up.
#[derive(Clone, Debug, Default)]
pub struct Forecast {
    /// The time of the plan. `None` before the first plan.
    pub now: Option<Now>,
    /// The state of each source, as the planner saw it.
    pub views: BTreeMap<SourceId, SourceView>,
}

/// The scheduler of one leader term.
#[derive(Debug)]
pub struct Scheduler {
    cluster: ClusterId,
    /// The cached sources.
    pub roll: SourceCache,
    presence: Presence,
    replacements: Replacements,
    journals: JournalRequests,
}

/// The result of a scheduling pass.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SchedulingResult {
    /// The commands to propose, each with the source that it affects.
    pub commands: Vec<(SourceId, Command)>,
    /// The orders for connected agents.
    pub orders: Vec<(AgentId, Order)>,
    /// The plan and the sources that can't run, for status reports.
    pub outlook: Outlook,
}

/// An order to an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Start a run.
    Start(RunOrder),
    /// Cancel a run.
    CallOff(RunId),
}

/// An order to start a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunOrder {
    /// The run.
    pub run: RunId,
    /// The source, period and attempt of the run.
    pub plan: RunPlan,
    /// The run's start in cluster time. An agent uses it to tell which of two runs of a source is newer.
    pub fence: u64,
}

/// The leader's current plan, and the sources that it can't run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// Cluster time of the scheduling pass. Zero while this member is not the leader, or has not read all sources yet.
    pub as_of: ClusterTimeMs,
    /// The planner's result, including the runs to start and the sources that are queued.
    pub plan: Plan,
    /// Sources whose agent is disconnected or unresponsive.
    pub unattended: BTreeSet<SourceId>,
    /// Sources whose backup policy can't be scheduled with this host's time zone data.
    pub unplannable: BTreeSet<SourceId>,
}

impl Scheduler {
    /// Creates the scheduler for a leader term that starts now.
    pub fn new(cluster: ClusterId, now: Now) -> Self {
        Self {
            cluster,
            roll: SourceCache::default(),
            presence: Presence::new(now.accrued),
            replacements: Replacements::default(),
            journals: JournalRequests::default(),
        }
    }

    /// Sets the sources whose newest snapshot has no intact copy.
    pub fn set_damaged(&mut self, sources: BTreeSet<SourceId>) {
        self.replacements.needed = sources;
    }

    /// Sets the sources whose journal needs a new base snapshot. Each source is paired with the agent that requested
    /// the snapshot.
    pub fn set_journal_requests(&mut self, requests: BTreeSet<(AgentId, SourceId)>) {
        self.journals.wanted = requests;
    }

    /// Runs one scheduling pass. The result is empty until every source has been loaded into the source cache.
    pub fn decide(&mut self, now: Now, attendance: &ConnectedAgents, caps: &Caps) -> SchedulingResult {
        self.presence.note(now.accrued, attendance);
        if !self.roll.is_whole() {
            return SchedulingResult::default();
        }
        let unattended = self.defer_unattended(now, attendance);
        let caps = self.caps(caps);
        let plan = plan(now, self.roll.sources().map(|it| &it.view), &caps);
        let mut commands = self.lost(now);
        commands.extend(plan.refused.iter().filter_map(|it| self.refuse(&it.source)));
        commands.extend(plan.start.iter().filter_map(|it| self.start(it)));
        commands.truncate(COMMANDS_MAX);
        for (source, _) in commands.iter().filter(|(_, command)| matches!(command, Command::StartRun(_))) {
            self.replacements.note_start(*source, now);
            self.journals.note_start(*source, now);
        }
        // Send no orders to agents while any cached source is marked as stale, because the orders could be based on
        // outdated data.
        let orders = if self.roll.is_fresh() { self.orders(attendance) } else { Vec::new() };
        SchedulingResult {
            commands,
            orders,
            outlook: Outlook { as_of: now.accrued, plan, unattended, unplannable: self.roll.unplannable() },
        }
    }

    /// Returns the inputs of the last plan.
    pub fn forecast(&self, now: Now) -> Forecast {
        let views = self.roll.sources().map(|it| (it.view.source, it.view.clone())).collect();
        Forecast { now: self.roll.is_whole().then_some(now), views }
    }

    /// Postpones the runs of sources whose agent is unavailable, and returns those sources. For each idle source with a
    /// responsive agent, sets `view.request` if an operator has requested a run or an unscheduled run is due.
    fn defer_unattended(&mut self, now: Now, attendance: &ConnectedAgents) -> BTreeSet<SourceId> {
        let mut unattended = BTreeSet::new();
        for planned in self.roll.sources_mut() {
            let is_responsive =
                attendance.contains_key(&planned.agent) && self.presence.is_responsive(&planned.agent, now.accrued);
            planned.view.not_before = (!is_responsive).then(|| now.accrued.after(DEFER_MS));
            let asked = planned.asked.filter(|_| is_responsive && planned.running.is_none());
            planned.view.request = asked.map(|(_, plan)| RunRequest { is_forced: plan.cause == RunCause::Forced });
            let is_due =
                self.replacements.is_due(&planned.view, now) || self.journals.is_due(planned.agent, &planned.view, now);
            if is_responsive && planned.running.is_none() && is_due {
                planned.view.request.get_or_insert(RunRequest { is_forced: false });
            }
            if !is_responsive {
                unattended.insert(planned.view.source);
            }
        }
        unattended
    }

    /// Returns the concurrency caps, including the overrides of individual host groups.
    fn caps(&self, caps: &Caps) -> Caps {
        let own = self.roll.sources().filter_map(|it| Some((it.view.host_group, u32::from(it.host_group_cap?))));
        let host_groups: BTreeMap<HostGroup, u32> = own.collect();
        Caps { host_groups, ..caps.clone() }
    }

    /// Returns commands that cancel the runs of agents that have been silent for `AGENT_LOST_MS`. This includes the
    /// runs of sources whose backup policy can't be scheduled.
    fn lost(&self, now: Now) -> Vec<(SourceId, Command)> {
        let lost = self.roll.under_way().filter(|(_, agent, _)| self.presence.is_lost(agent, now.accrued));
        let finish = |run| FinishRun { run, outcome: RunOutcome::Abandoned };
        lost.map(|(source, _, run)| (source, finish(run).into())).take(COMMANDS_MAX).collect()
    }

    /// Fails a manually requested run that can't be started.
    fn refuse(&self, source: &SourceId) -> Option<(SourceId, Command)> {
        let (run, _) = self.roll.get(source)?.asked?;
        let outcome = RunOutcome::Failed { code: Code::RunRefused.number() };
        Some((*source, FinishRun { run, outcome }.into()))
    }

    fn start(&self, planned: &Planned) -> Option<(SourceId, Command)> {
        let source = self.roll.get(&planned.source)?;
        let next = run_id(self.cluster, source);
        let (run, cause) = match (planned.reason, source.asked) {
            (StartReason::First | StartReason::Slot | StartReason::CatchUp, _) => (next, RunCause::Schedule),
            (StartReason::Manual, Some((run, asked))) => (run, asked.cause),
            // The scheduler itself requested this run, because of a damaged snapshot or a journal gap. Record it as
            // manual: a run recorded as a retry would wait for the other sources of its recovery set (sources that are
            // backed up together).
            (StartReason::Manual, None) if source.view.set().is_some() => (next, RunCause::Manual),
            (StartReason::Retry | StartReason::Manual, _) => (next, RunCause::Retry),
        };
        let plan = RunPlan { source: planned.source, period: planned.period.0, attempt: planned.attempt, cause };
        Some((planned.source, StartRun { run, plan, seen: source.seen }.into()))
    }

    /// Orders agents to start the assigned runs that they have not received yet, and to cancel runs that have ended or
    /// belong to another agent.
    fn orders(&self, attendance: &ConnectedAgents) -> Vec<(AgentId, Order)> {
        let mut under_way: BTreeMap<AgentId, BTreeMap<RunId, RunOrder>> = BTreeMap::new();
        for source in self.roll.sources() {
            if let Some((run, row)) = &source.running {
                let order = RunOrder { run: *run, plan: row.plan, fence: row.started_ms.unwrap_or_default() };
                under_way.entry(source.agent).or_default().insert(*run, order);
            }
        }
        let mut orders = Vec::new();
        for (agent, attending) in attendance {
            let own = under_way.remove(agent).unwrap_or_default();
            let is_over = |run: &&RunId| !own.contains_key(run) && !self.roll.is_skipped(run);
            let over = attending.holds.iter().filter(is_over).filter(|run| !attending.called_off.contains(run));
            orders.extend(over.map(|run| (*agent, Order::CallOff(*run))));
            let new = own.into_iter().filter(|(run, _)| !attending.holds.contains(run));
            orders.extend(new.map(|(_, order)| (*agent, Order::Start(order))));
        }
        orders
    }
}

/// Derives the id of a source's next run from the source and its run count, so that a repeated proposal is idempotent.
fn run_id(cluster: ClusterId, source: &PlannedSource) -> RunId {
    let mut hasher = blake3::Hasher::new_derive_key("strongroom 2026-11-22 run of a source");
    hasher.update(&cluster.0);
    hasher.update(source.view.source.as_bytes());
    hasher.update(&source.runs.to_be_bytes());
    let mut id = [0; RunId::LEN];
    hasher.finalize_xof().fill(&mut id);
    RunId(id)
}
