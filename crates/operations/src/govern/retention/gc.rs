//! Expires the trash, orders the deletion of packs that no snapshot needs, and reports what remains.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::{WallTime, parse_seconds};
use strongroom_model::constants::TRASH_MS_MAX;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::SetTrashPeriod;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_retention::Sequences;
use strongroom_retention::change::Change;
use strongroom_retention::deletions::TRASH_MS_DEFAULT;

use super::{Subject, safety_copies};
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;

/// What `gc` does, or would do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct GcPlan {
    /// The sources.
    pub sources: Vec<SourceGarbage>,
    /// How long forgotten snapshots stay in the trash.
    pub trash_ms: u64,
    /// What it was before, if the command changes it.
    pub previous_trash_ms: Option<u64>,
    /// The safety copies on this host that are older than 30 days, and are deleted.
    pub safety_copies: u64,
    /// Whether depot daemons delete the packs in the background, and not this command.
    pub in_background: bool,
    /// Whether the changes were made.
    pub done: bool,
    #[serde(skip)]
    changes: Vec<(SourceId, Change)>,
}

/// The space of one source, in each depot that holds it.
#[derive(Serialize, schemars::JsonSchema)]
pub struct SourceGarbage {
    /// Its name.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// The packs that stay.
    pub stored_bytes: u64,
    /// The packs that are freed now. In a room that is not `up`, that includes orphaned packs.
    pub freed_bytes: u64,
    /// Those that are freed when the trash has expired.
    pub in_trash_bytes: u64,
    /// Those of forgotten snapshots that later snapshots of their chain still need.
    pub in_chain_bytes: u64,
    /// Why its deletions are paused.
    pub paused: Option<String>,
    /// When the last Object Lock ends that prevents a deletion.
    #[schemars(extend("format" = "date-time"))]
    pub locked_until: Option<String>,
    /// Whether packs were left because a snapshot of the source is being read.
    pub postponed: bool,
    /// The oldest state of its records that is still in the depots, in a retained snapshot or not.
    #[schemars(extend("format" = "date-time"))]
    pub oldest_data: Option<String>,
    /// The latest time at which the values of a record that is deleted now leave the depots, if backups continue as
    /// scheduled and no Object Lock lasts longer.
    #[schemars(extend("format" = "date-time"))]
    pub recoverable_until: Option<String>,
    /// Why there is no such time.
    pub recoverable_indefinitely: Option<&'static str>,
}

impl SourceGarbage {
    fn new(subject: &Subject, delay_ms: u64) -> Self {
        let Subject { state, history, .. } = subject;
        let bytes = |of: &Sequences| history.iter().filter(|it| of.contains(it.sequence)).map(|it| it.pack_bytes).sum();
        let (now, later) = (state.collectable(history, false), state.collectable(history, true));
        let until = subject.recoverable_until(delay_ms);
        let locks = state.reports.iter().filter_map(|(_, report, _)| report.locked_until);
        Self {
            source: subject.label(),
            source_id: state.source,
            stored_bytes: bytes(&Sequences::range(1, u64::MAX).without(&now)),
            freed_bytes: bytes(&now),
            in_trash_bytes: bytes(&later.without(&now)),
            in_chain_bytes: bytes(&state.deletions.tombstones().forgotten.without(&later)),
            paused: state.pause.map(|pause| pause.to_string()),
            locked_until: locks.max().map(WallTime::to_rfc3339),
            postponed: false,
            oldest_data: history.iter().find(|it| !now.contains(it.sequence)).map(|it| it.taken.to_rfc3339()),
            recoverable_until: until.ok().map(WallTime::to_rfc3339),
            recoverable_indefinitely: until.err(),
        }
    }
}

fn parse_period(text: &str) -> Result<u64, Failure> {
    let period = parse_seconds(text).map(|seconds| seconds.saturating_mul(1_000)).filter(|ms| *ms <= TRASH_MS_MAX);
    period.ok_or_else(|| {
        Failure::new(Code::Usage, format!("{} is not a valid trash period", text::quoted(&text::shown(text))))
            .advise("Write a duration of at most 366 days, such as 72h or 14d.")
    })
}

impl GcPlan {
    /// Plans for one source or all, with a new trash period for all if one is given.
    pub fn new(client: &Client, source: Option<&str>, trash_period: Option<&str>) -> Result<Self, Failure> {
        let wanted = trash_period.map(parse_period).transpose()?;
        let mut coordinator = Coordinator::look(client)?;
        let current = coordinator.read("can't read the trash period", ask_leader)?.trash_ms.unwrap_or(TRASH_MS_DEFAULT);
        let (trash_ms, subjects) = (wanted.unwrap_or(current), coordinator.subjects(source)?);
        let delays = subjects.iter().map(|it| coordinator.deletion_delay_ms(&it.state.source.to_string()));
        let delays: Vec<u64> = delays.collect::<Result<_, _>>()?;
        drop(coordinator);
        let is_clock_trusted = source.is_none() && subjects.iter().all(|it| it.state.pause.is_none());
        let mut plan = Self {
            sources: Vec::new(),
            trash_ms,
            previous_trash_ms: Some(current).filter(|current| *current != trash_ms),
            safety_copies: if is_clock_trusted { safety_copies::expired(client).len() as u64 } else { 0 },
            in_background: client.has_scheduler(),
            done: false,
            changes: Vec::new(),
        };
        for (mut subject, delay_ms) in subjects.into_iter().zip(delays) {
            subject.state.expiry.trash_ms = trash_ms;
            let (source, garbage) = (subject.state.source, SourceGarbage::new(&subject, delay_ms));
            plan.changes.extend(subject.state.collections(&subject.history).into_iter().map(|change| (source, change)));
            plan.sources.push(garbage);
        }
        let due = client.installation().depots.garbage_bytes(client, &plan.source_ids())?;
        plan.sources.iter_mut().zip(due).for_each(|(source, bytes)| source.freed_bytes += bytes);
        Ok(plan)
    }

    fn source_ids(&self) -> Vec<SourceId> {
        self.sources.iter().map(|it| it.source_id).collect()
    }

    /// Makes the changes. In a stopped room, the sizes are then those of what was deleted.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        let mut coordinator = Coordinator::open(client)?;
        if self.previous_trash_ms.is_some() {
            let command = Command::SetTrashPeriod(SetTrashPeriod { trash_ms: self.trash_ms });
            coordinator.execute(command, "the trash period was not changed")?;
        }
        for (source, change) in &self.changes {
            coordinator.change_retention(*source, change, "garbage collection was not ordered")?;
        }
        drop(coordinator);
        let collected = client.installation().depots.collect(client, &self.source_ids(), true)?;
        for (source, collected) in self.sources.iter_mut().zip(collected) {
            (source.freed_bytes, source.postponed) = (collected.bytes, collected.is_postponed);
            source.locked_until = collected.locked_until.map(WallTime::to_rfc3339);
        }
        if self.safety_copies > 0 {
            safety_copies::expired(client).iter().try_for_each(|outcome| safety_copies::delete(outcome))?;
        }
        self.done = true;
        Ok(())
    }
}
