//! Runs the scheduler ([`crate::scheduler`]) once a second, while this member is the leader. Each iteration:
//!
//! 1. Reads a bounded number of sources. A quorum confirms the first read, so a deposed leader makes no decisions.
//! 2. Validates backup policies, outside the member's thread.
//! 3. Lets the scheduler decide what to do.
//! 4. Proposes the scheduler's commands to Raft, and sends its orders to agents.
//!
//! The scheduler's in-memory state is discarded when the leader term ends, but not when a read or proposal is merely
//! delayed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::tz::TimeZoneDatabase;
use strongroom_core::contract::ValidatedPolicy;
use strongroom_core::id::SourceId;
use strongroom_core::schedule::{Caps, Now};
use strongroom_core::time::ClusterTimeMs;
use strongroom_platform::clock::{Clock, MonotonicTime};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::agents::AgentLinks;
use super::engine::{Engine, EngineError};
use super::requests::system_request;
use crate::id::Term;
use crate::member::Answer;
use crate::raft::Role;
use crate::scheduler::{Forecast, GroupTime, Outlook, PAGE_SOURCES, Scheduler};
use crate::state::cluster::time::PassTime;
use crate::state::placement::damage::needing_full_backups;
use crate::state::planning::{TermsCache, WithoutTerms, source_views, sources_named};
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::schedule::runs::HOST_GROUP_CAP_DEFAULT;
use crate::state::{Command, Outcome, Rows, Unreadable, query};

/// Interval between iterations of the scheduler.
const ITERATION_INTERVAL: Duration = Duration::from_secs(1);
/// Pages of sources read per iteration, until all sources have been read once.
const PAGES_MAX: usize = 4;
/// Up to this number of sources, every iteration reads all of them.
const FEW_SOURCES: usize = 64;
/// With more than `FEW_SOURCES` sources, the scheduler waits between reading pages of sources. The interval is the
/// duration of the last read times this factor, clamped to `PAGE_INTERVAL_MIN..=PAGE_INTERVAL_MAX`.
const PAGE_TIME_SHARE: u32 = 20;
/// The minimum interval between reading pages of sources. It is less than [`ITERATION_INTERVAL`], so that every regular
/// iteration on an idle member reads a page.
const PAGE_INTERVAL_MIN: Duration = Duration::from_millis(900);
const PAGE_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Maximum pages of touched sources (those marked to be read again) per iteration. A source with a new backup policy is
/// read twice.
const STALE_PAGES_MAX: usize = 4;
/// Maximum concurrent runs of all sources. Above this, the coordinator's log and the depots are the bottleneck.
const RUNS_MAX: u32 = 256;

/// The scheduler's loop.
pub struct SchedulerLoop {
    engine: Engine,
    links: Arc<AgentLinks>,
    clock: Arc<dyn Clock>,
    zones: TimeZoneDatabase,
    caps: Caps,
    terms: Arc<TermsCache>,
    /// The sources whose backup policy is invalid with this host's time zone data, each with that policy's version.
    unplannable: BTreeMap<SourceId, u32>,
    leader_term: Option<LeaderTerm>,
    /// When the scheduler should read the next page of sources from the state.
    next_page: MonotonicTime,
    outlook: watch::Sender<Arc<Outlook>>,
    forecast: watch::Sender<Arc<Forecast>>,
}

/// The scheduler's state for one leader term.
struct LeaderTerm {
    term: Term,
    scheduler: Scheduler,
    time: GroupTime,
}

/// Why an iteration was skipped.
enum Skipped {
    /// This member is not the leader, or is overloaded.
    NotNow,
    /// The member has stopped.
    Ended,
}

impl From<EngineError> for Skipped {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Overloaded => Self::NotNow,
            EngineError::Ended => Self::Ended,
        }
    }
}

impl SchedulerLoop {
    /// Creates the loop for a member, with this host's time zone data.
    pub fn new(engine: Engine, links: Arc<AgentLinks>, clock: Arc<dyn Clock>) -> Self {
        let host_group_runs_max = u32::from(HOST_GROUP_CAP_DEFAULT);
        Self {
            engine,
            links,
            clock,
            zones: jiff::tz::db().clone(),
            caps: Caps { runs_max: RUNS_MAX, host_group_runs_max, host_groups: BTreeMap::new() },
            terms: Arc::default(),
            unplannable: BTreeMap::new(),
            leader_term: None,
            next_page: MonotonicTime::ORIGIN,
            outlook: watch::Sender::default(),
            forecast: watch::Sender::default(),
        }
    }

    /// Subscribes to the scheduler's latest plan.
    pub fn outlook(&self) -> watch::Receiver<Arc<Outlook>> {
        self.outlook.subscribe()
    }

    /// Subscribes to the inputs of the scheduler's plans.
    pub fn forecast(&self) -> watch::Receiver<Arc<Forecast>> {
        self.forecast.subscribe()
    }

    /// Runs an iteration once a second by the member's clock, and whenever an agent has finished a run, until the
    /// member stops. The clock is checked once per `beat`.
    pub async fn keep(mut self, beat: Duration) {
        let mut interval = tokio::time::interval(beat);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut next = self.clock.monotonic();
        loop {
            interval.tick().await;
            let now = self.clock.monotonic();
            if now < next && !self.links.has_touched() {
                continue;
            }
            next = now.plus(ITERATION_INTERVAL);
            if !self.turn().await {
                return;
            }
        }
    }

    /// Runs one iteration. Returns false once the member has stopped.
    async fn turn(&mut self) -> bool {
        match self.take().await {
            Ok(()) => true,
            Err(Skipped::NotNow) => {
                // Keep the scheduler's state if the iteration was only delayed. The state is discarded only when the
                // Raft term or the leader changes.
                if self.engine.standing().role != Role::Leader {
                    self.leader_term = None;
                    self.forecast.send_if_modified(|forecast| {
                        let is_other = forecast.now.is_some();
                        *forecast = Arc::default();
                        is_other
                    });
                    self.outlook.send_if_modified(|outlook| {
                        let is_other = **outlook != Outlook::default();
                        *outlook = Arc::default();
                        is_other
                    });
                }
                true
            }
            Err(Skipped::Ended) => false,
        }
    }

    async fn take(&mut self) -> Result<(), Skipped> {
        let standing = self.engine.standing();
        if standing.role != Role::Leader {
            return Err(Skipped::NotNow);
        }
        let mut leader_term = match self.leader_term.take().filter(|leader_term| leader_term.term == standing.term) {
            Some(leader_term) => leader_term,
            None => self.begin(standing.term).await?,
        };
        let taken = self.plan_and_propose(&mut leader_term).await;
        self.leader_term = Some(leader_term);
        taken
    }

    async fn plan_and_propose(&mut self, leader_term: &mut LeaderTerm) -> Result<(), Skipped> {
        // Read the agents' status before the replicated state. If a run ends between the two reads, its agent then
        // still appears to be running it, rather than to have lost it.
        let (attendance, touched) = self.links.look(self.clock.monotonic());
        for source in touched {
            leader_term.scheduler.roll.touch(source);
        }
        self.refresh(&mut leader_term.scheduler).await?;
        let read = self.engine.inspect(|it| (it.machine().stamp(), needing_full_backups(it.machine().rows())));
        let (stamp, damaged) = read.await?;
        leader_term.scheduler.set_damaged(damaged.map_err(|_| Skipped::NotNow)?);
        let monotonic = self.clock.monotonic();
        leader_term.scheduler.set_journal_requests(self.links.journals(|it| it.requests(monotonic)));
        let accrued = leader_term.time.read(ClusterTimeMs(stamp.accrued_ms), monotonic);
        let now = Now { accrued, wall: self.clock.wall() };
        let decided = leader_term.scheduler.decide(now, &attendance, &self.caps);
        self.links.send_orders(&decided.orders);
        self.forecast.send_replace(Arc::new(leader_term.scheduler.forecast(now)));
        if decided.commands.is_empty() && leader_term.time.is_quiet(monotonic) {
            self.engine.submit(system_request(PassTime.into())).await?;
        }
        self.propose(&mut leader_term.scheduler, decided.commands).await;
        self.outlook.send_replace(Arc::new(decided.outlook));
        Ok(())
    }

    async fn begin(&self, term: Term) -> Result<LeaderTerm, Skipped> {
        // After a linearisable read in this Raft term, the local state includes everything committed in earlier terms.
        self.read(|_| Ok(())).await?;
        let (cluster, stamp) =
            self.engine.inspect(|member| (member.identity().cluster, member.machine().stamp())).await?;
        let accrued = ClusterTimeMs(stamp.accrued_ms);
        let now = Now { accrued, wall: self.clock.wall() };
        let time = GroupTime::new(accrued, self.clock.monotonic());
        Ok(LeaderTerm { term, scheduler: Scheduler::new(cluster, now), time })
    }

    /// Reads the next pages of sources, and the sources that are marked to be read again. Validates any new backup
    /// policies.
    async fn refresh(&mut self, scheduler: &mut Scheduler) -> Result<(), Skipped> {
        // Each finished run triggers an iteration. With many sources, that iteration reads only the sources that are
        // marked to be read again.
        let (now, roll) = (self.clock.monotonic(), &scheduler.roll);
        let is_due = now >= self.next_page || !roll.is_whole() || roll.sources().nth(FEW_SOURCES).is_none();
        let pages = if is_due { PAGES_MAX } else { 0 };
        for _ in 0..pages {
            let (after, terms) = (scheduler.roll.after(), Arc::clone(&self.terms));
            let mut page = self.read(move |rows| source_views(rows, &terms, after.as_ref(), PAGE_SOURCES)).await?;
            let interval = self.clock.monotonic().since(now).saturating_mul(PAGE_TIME_SHARE);
            self.next_page = now.plus(interval.clamp(PAGE_INTERVAL_MIN, PAGE_INTERVAL_MAX));
            let unknown = std::mem::take(&mut page.without_terms);
            scheduler.roll.take_page(page);
            self.validate_policies(scheduler, unknown).await?;
            if scheduler.roll.is_whole() {
                break;
            }
        }
        for _ in 0..STALE_PAGES_MAX {
            let (stale, terms) = (scheduler.roll.take_stale(), Arc::clone(&self.terms));
            if stale.is_empty() {
                break;
            }
            let named = stale.clone();
            let mut found = match self.read(move |rows| sources_named(rows, &terms, &named)).await {
                Ok(found) => found,
                Err(missed) => {
                    for source in stale {
                        scheduler.roll.touch(source);
                    }
                    return Err(missed);
                }
            };
            let unknown = std::mem::take(&mut found.without_terms);
            scheduler.roll.replace(&stale, found.sources);
            self.validate_policies(scheduler, unknown).await?;
        }
        Ok(())
    }

    /// Validates new backup policies and caches their scheduling parameters. Sources that can't be planned on this host
    /// are skipped.
    async fn validate_policies(
        &mut self,
        scheduler: &mut Scheduler,
        unknown: Vec<WithoutTerms>,
    ) -> Result<(), Skipped> {
        let is_unplannable = |it: &WithoutTerms| self.unplannable.get(&it.source) == Some(&it.terms_version);
        let (unplannable, new): (Vec<_>, Vec<_>) = unknown.into_iter().partition(is_unplannable);
        for it in &unplannable {
            scheduler.roll.leave_alone(it);
        }
        // Keep each source marked as stale until its new backup policy is validated, so that the scheduler cancels none
        // of the source's runs meanwhile.
        for it in &new {
            scheduler.roll.touch(it.source);
        }
        if new.is_empty() {
            return Ok(());
        }
        let documents = self.read(move |rows| documents(rows, new)).await?;
        let zones = self.zones.clone();
        let checked =
            tokio::task::spawn_blocking(move || check(documents, &zones)).await.map_err(|_| Skipped::NotNow)?;
        let cache = Arc::make_mut(&mut self.terms);
        for (it, terms) in checked {
            if let Some(terms) = terms {
                self.unplannable.remove(&it.source);
                cache.keep(it.source, it.terms_version, Arc::new(terms));
                scheduler.roll.touch(it.source);
            } else {
                self.unplannable.insert(it.source, it.terms_version);
                scheduler.roll.leave_alone(&it);
            }
        }
        Ok(())
    }

    /// Proposes commands, and marks their sources to be read again. The scheduler learns the commands' outcomes from
    /// that next read of the state.
    async fn propose(&self, scheduler: &mut Scheduler, commands: Vec<(SourceId, Command)>) {
        let mut asked = JoinSet::new();
        for (source, command) in commands {
            scheduler.roll.touch(source);
            let engine = self.engine.clone();
            asked.spawn(async move { (source, engine.submit(system_request(command)).await) });
        }
        while let Some(answered) = asked.join_next().await {
            if let Ok((source, Ok(Answer::Applied { outcome: Outcome::Rejected(refusal), .. }))) = answered {
                tracing::info!(%source, code = refusal.code(), "a plan was overtaken");
            }
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Rows) -> Result<T, Unreadable> + Send + 'static,
    ) -> Result<T, Skipped> {
        // An unreadable state row only skips this iteration, because the member stops by itself in that case.
        self.engine.read(look).await?.map_err(|_| Skipped::NotNow)?.map_err(|_| Skipped::NotNow)
    }
}

/// The backup policies of sources, each with its version.
fn documents(rows: &Rows, sources: Vec<WithoutTerms>) -> Result<Vec<(WithoutTerms, BackupPolicyDocument)>, Unreadable> {
    let mut found = Vec::new();
    for it in sources {
        let row = query::source(rows, &it.source)?;
        let document = query::contract(rows, &it.source)?;
        if let (Some(row), Some(document)) = (row, document) {
            found.push((WithoutTerms { terms_version: row.terms_version, ..it }, document));
        }
    }
    Ok(found)
}

fn check(
    documents: Vec<(WithoutTerms, BackupPolicyDocument)>,
    zones: &TimeZoneDatabase,
) -> Vec<(WithoutTerms, Option<ValidatedPolicy>)> {
    let terms = |it: WithoutTerms, document: &BackupPolicyDocument| match document.contract().validate(zones) {
        Ok(terms) => (it, Some(terms)),
        Err(error) => {
            tracing::error!(
                source = %it.source,
                %error,
                finding = "not_scheduled",
                "a backup policy can't be scheduled with this host's time zone data"
            );
            (it, None)
        }
    };
    documents.into_iter().map(|(it, document)| terms(it, &document)).collect()
}

#[cfg(test)]
mod tests;
