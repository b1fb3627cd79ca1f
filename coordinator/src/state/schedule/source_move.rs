//! Moves a source to another agent, in steps that survive a crash of the operator's client.
//!
//! The steps (capitalised), and the states that they lead to:
//!
//! ```text
//!   Fence ─► fenced ─Restored─► restored ─Adopt─► adopted ─Finish─► done
//!              └────── Cancel ─────┴─► back with the former agent
//! ```
//!
//! After `Fence`, the former agent can neither upload nor commit snapshots, so the source's history can't fork.
//! `Restored` records a verified restore into the new agent's database. Only after `Adopt` can the new agent upload and
//! commit. It signs with a new key. The former agents' keys are kept, because they verify the earlier snapshots.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, HostGroup, SnapshotId, SourceId};
use strongroom_core::time::WallTime;

use crate::state::base::bytes::PublicKey;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::SourceName;
use crate::state::catalog::uploads;
use crate::state::registry::sources::{SourceRow, Sources};
use crate::state::schedule::runs::commands::FinishRun;
use crate::state::schedule::runs::{RunOutcome, Schedules};

/// Maximum number of times that a source can move to another agent. Each move adds a signing key that every reader and
/// depot must receive.
pub const MOVES_MAX: usize = 256;

tables! {
    /// The sources that have moved, or are moving.
    Moves = MOVES: SourceId => MoveRow;
    /// The agents that a source has left, each with whether it has confirmed that it has no records of the source. The
    /// latest one may be missing, if the source moved at a lower feature level.
    #[doc(hidden)]
    FormerAgents = FORMER_AGENTS: SourceId => std::collections::BTreeMap<AgentId, bool>;
}

/// The history of a source's moves between agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRow {
    /// The signing keys of the source's former agents, the oldest first.
    pub former_signers: Vec<PublicKey>,
    /// The most recent former agent.
    pub former_agent: Option<AgentId>,
    /// The move that has not finished.
    pub current: Option<CurrentMove>,
}

/// An unfinished move of a source to another agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CurrentMove {
    /// The agent that was fenced.
    pub from: AgentId,
    /// Whether it is a failover, as opposed to a planned move.
    pub is_failover: bool,
    /// Cluster time at which the former agent was fenced.
    pub fenced_ms: u64,
    /// The leader's wall-clock time at which the former agent was fenced.
    pub fenced_wall: WallTime,
    /// Whether the source was disabled before the move. The move itself disables the source from the `Fence` step until
    /// the `Adopt` step.
    pub was_disabled: bool,
    /// The result of the restore into the new agent's database, once that restore is verified.
    pub recovery: Option<Recovery>,
    /// Whether the new agent has taken over.
    pub is_adopted: bool,
}

/// The measured result of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The snapshot that was restored.
    pub snapshot: SnapshotId,
    /// The achieved RPO: the time from the restored snapshot until the former agent was fenced.
    pub rpo_ms: u64,
    /// The achieved RTO: the time from fencing the former agent until the restore was verified.
    pub rto_ms: u64,
}

/// Performs one step of moving a source to another agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveSource {
    /// The source.
    pub source: SourceId,
    /// The new agent.
    pub to: AgentId,
    /// The step.
    pub step: MoveStep,
}

/// The steps of moving a source to another agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    /// Takes the source from its agent, and abandons its runs.
    Fence {
        /// The agent that the caller expects the source to have now.
        from: AgentId,
        /// Whether it is a failover.
        is_failover: bool,
    },
    /// Records the verified restore.
    Restored(Recovery),
    /// Lets the new agent continue the history.
    Adopt {
        /// The key that signs the source's manifest heads from now on.
        signer: PublicKey,
        /// The host group of the new database.
        host_group: HostGroup,
    },
    /// Ends the move. This variant's fields are for the audit log.
    Finish {
        /// The source's name.
        name: SourceName,
        /// Whether it was a failover.
        is_failover: bool,
        /// The restore, if there was one.
        recovery: Option<Recovery>,
    },
    /// Gives the source back to its former agent. Possible only before the `Adopt` step.
    Cancel,
}

impl Effect for MoveSource {
    fn audited(&self) -> Option<Audited> {
        let Self { source, to, step } = self;
        let measured = |it: &Recovery| format!(" snapshot={} rpo_ms={} rto_ms={}", it.snapshot, it.rpo_ms, it.rto_ms);
        let (action, object) = match step {
            MoveStep::Fence { from, .. } => ("move.fence", format!("{source} from {from} to {to}")),
            MoveStep::Restored(recovery) => ("move.restore", format!("{source}{}", measured(recovery))),
            MoveStep::Adopt { .. } => ("move.adopt", format!("{source} by {to}")),
            MoveStep::Finish { name, is_failover, recovery } => (
                if *is_failover { "failover.finish" } else { "move.finish" },
                format!("{name}{}", recovery.as_ref().map_or_default(measured)),
            ),
            MoveStep::Cancel => ("move.cancel", source.to_string()),
        };
        Some(Audited { action, object })
    }

    fn rows_written_max(&self) -> usize {
        2 * ROWS_WRITTEN_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let mut row = cx.change.get::<Moves>(&self.source)?.unwrap_or_default();
        let current = row.current.filter(|_| source.facts.agent == self.to);
        let changed = Refusal::Changed(ResourceKind::Source);
        let waiting = current.filter(|it| !it.is_adopted).ok_or(changed);
        row.current = match &self.step {
            MoveStep::Fence { from, is_failover } => {
                require(row.current.is_none_or(|it| it.is_adopted), Refusal::Moving)?;
                require(source.facts.agent == *from && *from != self.to, changed)?;
                require(row.former_signers.len() < MOVES_MAX, Refusal::TooMany(ResourceKind::Agent))?;
                self.assign(cx, &mut source, self.to)?;
                Some(CurrentMove {
                    from: *from,
                    is_failover: *is_failover,
                    fenced_ms: cx.now_ms,
                    fenced_wall: cx.wall,
                    was_disabled: std::mem::replace(&mut source.is_disabled, true),
                    recovery: None,
                    is_adopted: false,
                })
            }
            MoveStep::Restored(recovery) => Some(CurrentMove { recovery: Some(*recovery), ..waiting? }),
            MoveStep::Adopt { signer, host_group } => {
                let waiting = waiting?;
                row.former_signers.push(std::mem::replace(&mut source.facts.signer, signer.clone()));
                let earlier = row.former_agent.replace(waiting.from);
                if cx.has_level(strongroom_core::features::FeatureLevel::CONTROLS)? {
                    let mut agents = cx.change.get::<FormerAgents>(&self.source)?.unwrap_or_default();
                    if let Some(earlier) = earlier {
                        agents.entry(earlier).or_default();
                    }
                    agents.insert(waiting.from, false);
                    cx.put::<FormerAgents>(&self.source, &agents)?;
                }
                (source.facts.host_group, source.is_disabled) = (*host_group, waiting.was_disabled);
                Some(CurrentMove { is_adopted: true, ..waiting })
            }
            MoveStep::Finish { name, is_failover, recovery } => {
                let is_same = |it: CurrentMove| (it.is_failover, it.recovery) == (*is_failover, *recovery);
                require(current.is_some_and(|it| it.is_adopted && is_same(it)) && *name == source.facts.name, changed)?;
                None
            }
            MoveStep::Cancel => {
                let waiting = waiting?;
                self.assign(cx, &mut source, waiting.from)?;
                source.is_disabled = waiting.was_disabled;
                None
            }
        };
        cx.put::<Sources>(&self.source, &source)?;
        cx.put::<Moves>(&self.source, &row)?;
        Ok(Answer::Applied)
    }
}

impl MoveSource {
    /// Assigns the source to an agent, fences the previous agent's upload, and abandons its runs.
    fn assign(&self, cx: &mut Context<'_>, source: &mut SourceRow, agent: AgentId) -> Result<(), Fault> {
        cx.refer_to_agent(agent)?;
        cx.release_agent(std::mem::replace(&mut source.facts.agent, agent))?;
        uploads::fence(cx, self.source)?;
        let schedule = cx.change.get::<Schedules>(&self.source)?.unwrap_or_default();
        for run in schedule.queued.into_iter().chain(schedule.seen.running) {
            FinishRun { run, outcome: RunOutcome::Abandoned }.apply(cx)?;
        }
        Ok(())
    }
}

/// Refuses a source that is between agents: the former agent is fenced, and the new agent has not taken over yet.
pub(crate) fn refuse_moving(cx: &Context<'_>, source: SourceId) -> Result<(), Fault> {
    let current = cx.change.get::<Moves>(&source)?.and_then(|row| row.current);
    Ok(require(current.is_none_or(|it| it.is_adopted), Refusal::Moving)?)
}
