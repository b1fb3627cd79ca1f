//! Tracks the runs that the leader has ordered, and decides when each starts and stops.
//!
//! This is a state machine without a clock or I/O. It returns *effects*: actions that the caller must perform in order,
//! so that the state is durable before any action that depends on it.
//!
//! The diagram shows a run's states. Capitalised labels are the leader's messages: `CallOffRun` cancels the run,
//! `EndNoted` acknowledges its result, and `EndRefused` rejects the result (with `is_over` if the run is over anyway).
//!
//! ```text
//!           StartRun               ended                 EndNoted
//! unknown ──┬──────► running ────────────► ended ──────────────► forgotten
//!           │           │ CallOffRun         ▲ │ EndRefused         ▲
//!           │           └──────► stopping ───┘ └─ is_over ──────────┘
//!           └─► waiting, while an older run of the source stops
//!
//! after a restart: waiting, running or stopping ─► ended: lost
//! ```
//!
//! A source never has two runs in progress. After a long partition, however, the leader may abandon a run that still
//! continues on this agent, and order another. Each order has a *fencing number*, which is higher for the newer run.
//! The older run is cancelled, and the newer run waits for it to end.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::id::{RunId, SnapshotId, SourceId};

/// The maximum number of tracked runs, which exceeds a host's number of sources. Further orders are refused.
pub const RUNS_MAX: usize = 1_024;

/// An order to start a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOrder {
    /// The run.
    pub run: RunId,
    /// The source.
    pub source: SourceId,
    /// The period of the source's schedule to which the run belongs.
    pub period: u64,
    /// The attempt number within the period, from 1.
    pub attempt: u32,
    /// Why the run is ordered.
    pub cause: RunCause,
    /// The fencing number: of two runs of a source, the one with the higher number was started later.
    pub fence: u64,
}

/// Why a run is ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunCause {
    /// A new period of the source's schedule has begun.
    Schedule,
    /// An earlier attempt in the same schedule period failed.
    Retry,
    /// An operator requested the run.
    Manual,
    /// An operator requested the run, overriding blackouts and concurrency limits.
    Forced,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunEnd {
    /// The run committed a complete snapshot.
    Snapshot(SnapshotId),
    /// The run failed. The value is the number after `SR` in the stable code.
    Failed(u16),
    /// The run was cancelled.
    CalledOff,
}

/// A message from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderMessage {
    /// Start a run.
    Start(RunOrder),
    /// Cancel a run.
    CallOff(RunId),
    /// The run's result is committed to the coordinator's Raft log.
    EndNoted(RunId),
    /// The cluster rejected the run's result.
    EndRefused {
        /// The run.
        run: RunId,
        /// Whether the run is over despite the rejection: the cluster has recorded another end for the run, or does not
        /// know the run.
        is_over: bool,
    },
}

/// An action for the caller. Effects must be performed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Save the run table durably. If that fails, no later effect may be performed.
    Keep,
    /// Start a run.
    Begin(RunOrder),
    /// Ask a run to stop as soon as possible.
    Stop(RunId),
    /// Send a `Hello` with the runs that this agent knows of.
    Hello(Vec<RunId>),
    /// Send a run's result.
    Ended(RunId, RunEnd),
}

/// The state of the runs that the agent has accepted. A run is removed once the leader has acknowledged its result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Book")]
pub struct RunTable {
    runs: BTreeMap<RunId, Entry>,
    #[serde(skip)]
    is_connected: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Entry {
    /// The run starts when the older run of its source has ended.
    Waiting(RunOrder),
    AtWork {
        source: SourceId,
        fence: u64,
    },
    Stopping {
        source: SourceId,
        fence: u64,
    },
    Ended(RunEnd),
}

impl Entry {
    /// The source and the fencing number of a run that has not ended.
    const fn open(&self) -> Option<(SourceId, u64)> {
        match self {
            Self::Waiting(order) => Some((order.source, order.fence)),
            Self::AtWork { source, fence } | Self::Stopping { source, fence } => Some((*source, *fence)),
            Self::Ended(_) => None,
        }
    }
}

impl RunTable {
    /// The state for a new process: the previous process's unfinished runs are marked as lost.
    #[must_use]
    pub fn after_restart(mut self) -> Self {
        self.is_connected = false;
        for entry in self.runs.values_mut().filter(|entry| !matches!(entry, Entry::Ended(_))) {
            *entry = Entry::Ended(RunEnd::Failed(Code::RunLost.number()));
        }
        self
    }

    /// Whether a run is in progress.
    pub fn is_at_work(&self, run: &RunId) -> bool {
        matches!(self.runs.get(run), Some(Entry::AtWork { .. } | Entry::Stopping { .. }))
    }

    /// Handles a new stream to a leader.
    pub fn connected(&mut self) -> Vec<Effect> {
        self.is_connected = true;
        let ends = self.runs.iter().filter_map(|(run, entry)| match entry {
            Entry::Ended(end) => Some(Effect::Ended(*run, *end)),
            Entry::Waiting(_) | Entry::AtWork { .. } | Entry::Stopping { .. } => None,
        });
        std::iter::once(Effect::Hello(self.runs.keys().copied().collect())).chain(ends).collect()
    }

    /// Handles the loss of the stream.
    pub const fn disconnected(&mut self) {
        self.is_connected = false;
    }

    /// Handles a message from the leader.
    pub fn heard(&mut self, message: LeaderMessage) -> Vec<Effect> {
        match message {
            LeaderMessage::Start(order) => self.start(order),
            LeaderMessage::CallOff(run) => self.cancel(run),
            LeaderMessage::EndNoted(run) | LeaderMessage::EndRefused { run, is_over: true } => self.forget(run),
            LeaderMessage::EndRefused { run, is_over: false } => self.fail_rejected(run),
        }
    }

    fn cancel(&mut self, run: RunId) -> Vec<Effect> {
        match self.runs.get(&run).copied() {
            Some(Entry::AtWork { source, fence }) => {
                self.runs.insert(run, Entry::Stopping { source, fence });
                vec![Effect::Stop(run)]
            }
            Some(Entry::Stopping { .. }) => Vec::new(),
            // The run never started.
            Some(Entry::Waiting(_)) => self.end(run, RunEnd::CalledOff),
            Some(Entry::Ended(end)) => vec![Effect::Ended(run, end)],
            None => vec![Effect::Ended(run, RunEnd::CalledOff)],
        }
    }

    fn forget(&mut self, run: RunId) -> Vec<Effect> {
        match self.runs.get(&run) {
            Some(Entry::Ended(_)) => {
                self.runs.remove(&run);
                vec![Effect::Keep]
            }
            // The leader abandoned the run before it ended on this agent. Keep the entry: the result will be sent and
            // acknowledged when the run ends.
            _ => Vec::new(),
        }
    }

    /// Marks a run as failed because the cluster rejected its result. If the rejected result was already a failure, it
    /// is sent again on the next stream to the leader.
    fn fail_rejected(&mut self, run: RunId) -> Vec<Effect> {
        match self.runs.get(&run) {
            Some(Entry::Ended(RunEnd::Snapshot(_) | RunEnd::CalledOff)) => {
                self.end(run, RunEnd::Failed(Code::GroupRefused.number()))
            }
            _ => Vec::new(),
        }
    }

    fn start(&mut self, order: RunOrder) -> Vec<Effect> {
        let run = order.run;
        match self.runs.get(&run) {
            Some(Entry::Ended(end)) => vec![Effect::Ended(run, *end)],
            Some(_) => Vec::new(),
            None if self.runs.len() >= RUNS_MAX => vec![Effect::Ended(run, RunEnd::Failed(Code::Busy.number()))],
            None => self.take(order),
        }
    }

    /// Accepts a new run. It starts at once, or when the older run of its source has ended.
    fn take(&mut self, order: RunOrder) -> Vec<Effect> {
        let others: Vec<(RunId, Entry, u64)> = self
            .runs
            .iter()
            .filter_map(|(run, entry)| {
                let (source, fence) = entry.open()?;
                (source == order.source).then_some((*run, *entry, fence))
            })
            .collect();
        if others.iter().any(|(_, _, fence)| *fence > order.fence) {
            // The order is stale: the cluster has since started a newer run of the source, and has therefore abandoned
            // this run.
            return vec![Effect::Ended(order.run, RunEnd::CalledOff)];
        }
        let Preemption { mut effects, waits } = self.preempt(&others);
        let entry =
            if waits { Entry::Waiting(order) } else { Entry::AtWork { source: order.source, fence: order.fence } };
        self.runs.insert(order.run, entry);
        effects.insert(0, Effect::Keep);
        effects.extend((!waits).then_some(Effect::Begin(order)));
        effects
    }

    /// Cancels the older runs of a source. Returns the effects, and whether any of those runs must stop before the new
    /// run can start.
    fn preempt(&mut self, others: &[(RunId, Entry, u64)]) -> Preemption {
        let mut preemption = Preemption { effects: Vec::new(), waits: false };
        for (run, entry, _) in others {
            match entry {
                Entry::Waiting(_) => {
                    self.runs.insert(*run, Entry::Ended(RunEnd::CalledOff));
                    preemption.effects.extend(self.is_connected.then_some(Effect::Ended(*run, RunEnd::CalledOff)));
                }
                Entry::AtWork { source, fence } => {
                    self.runs.insert(*run, Entry::Stopping { source: *source, fence: *fence });
                    preemption.effects.push(Effect::Stop(*run));
                    preemption.waits = true;
                }
                Entry::Stopping { .. } => preemption.waits = true,
                Entry::Ended(_) => {}
            }
        }
        preemption
    }

    /// Handles the end of a run, and starts the source's newer run if one is waiting.
    pub fn ended(&mut self, run: RunId, end: RunEnd) -> Vec<Effect> {
        let (source, is_stopping) = match self.runs.get(&run) {
            Some(Entry::AtWork { source, .. }) => (*source, false),
            Some(Entry::Stopping { source, .. }) => (*source, true),
            Some(Entry::Waiting(_) | Entry::Ended(_)) | None => return Vec::new(),
        };
        let end = match end {
            RunEnd::Failed(_) if is_stopping => RunEnd::CalledOff,
            end => end,
        };
        let mut effects = self.end(run, end);
        let next = self.runs.values().find_map(|entry| match entry {
            Entry::Waiting(order) if order.source == source => Some(*order),
            _ => None,
        });
        if let Some(order) = next {
            self.runs.insert(order.run, Entry::AtWork { source, fence: order.fence });
            effects.push(Effect::Begin(order));
        }
        effects
    }

    fn end(&mut self, run: RunId, end: RunEnd) -> Vec<Effect> {
        self.runs.insert(run, Entry::Ended(end));
        let report = self.is_connected.then_some(Effect::Ended(run, end));
        std::iter::once(Effect::Keep).chain(report).collect()
    }
}

/// The result of cancelling a source's older runs.
struct Preemption {
    effects: Vec<Effect>,
    waits: bool,
}
