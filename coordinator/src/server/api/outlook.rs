//! Converts the scheduler's forecast into API replies.
//!
//! The forecast is held in the leader's memory and is never stored. A new leader computes the same forecast a few
//! seconds after its election. Without a scheduler there is no forecast, and the reply's planning time is unset.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use strongroom_core::id::SourceId;
use strongroom_core::schedule::{Now, QueueReason, ScheduleReason, SourceView, StartReason, explain};
use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1 as wire;
use tokio::sync::watch;

use super::listings::{limit, source_of};
use crate::scheduler::{Forecast, Outlook};
use crate::server::agents::AgentLinks;
use crate::server::failure::rejected;
use crate::server::liveness::{HostLiveness, conditions};
use crate::state::Rows;
use crate::state::placement::DepotConditions;

/// Read access to the latest plan and forecast of a member's scheduler.
#[derive(Clone)]
pub struct SchedulerView {
    outlook: watch::Receiver<Arc<Outlook>>,
    forecast: watch::Receiver<Arc<Forecast>>,
    heard: Arc<dyn Fn() -> ConnectedAgents + Send + Sync>,
    liveness: Option<Arc<HostLiveness>>,
}

/// The connected agents.
type ConnectedAgents = Vec<wire::AgentHeard>;

impl Default for SchedulerView {
    /// An empty forecast, for a member without a scheduler.
    fn default() -> Self {
        let (outlook, forecast) = (watch::channel(Arc::default()).1, watch::channel(Arc::default()).1);
        Self { outlook, forecast, heard: Arc::new(Vec::new), liveness: None }
    }
}

impl SchedulerView {
    /// Creates the view from the scheduler's output channels and the agents' streams.
    pub fn new(
        outlook: watch::Receiver<Arc<Outlook>>,
        forecast: watch::Receiver<Arc<Forecast>>,
        links: Arc<AgentLinks>,
        now: impl Fn() -> MonotonicTime + Send + Sync + 'static,
    ) -> Self {
        let heard = move || {
            let heard = links.health(now()).into_iter().map(|(agent, health)| wire::AgentHeard {
                agent: agent.to_string(),
                heard_ago_ms: health.ago_ms,
                clock_ahead_us: health.clock.map(|clock| clock.ahead_us),
                clock_error_us: health.clock.map(|clock| clock.error_us),
                problems: health.problems,
            });
            heard.collect()
        };
        Self { outlook, forecast, heard: Arc::new(heard), liveness: None }
    }

    /// Adds the failure detectors, which track which hosts are up.
    #[must_use]
    pub fn with_liveness(self, liveness: Arc<HostLiveness>) -> Self {
        Self { liveness: Some(liveness), ..self }
    }

    pub(super) fn depot_conditions(&self) -> DepotConditions {
        conditions(self.liveness.as_ref())
    }

    pub(super) fn liveness(&self) -> Option<&HostLiveness> {
        self.liveness.as_deref()
    }

    /// The latest plan.
    pub fn outlook(&self) -> Arc<Outlook> {
        Arc::clone(&self.outlook.borrow())
    }

    /// Returns the scheduling status of the sources that `asked` selects.
    pub(super) fn page(&self, asked: &Selection, now_ms: u64) -> wire::Outlook {
        let (outlook, forecast) = (self.outlook(), Arc::clone(&self.forecast.borrow()));
        let Some(now) = forecast.now else { return wire::Outlook { now_ms, ..wire::Outlook::default() } };
        let (views, next) = asked.views(&forecast);
        let plan = PlanIndex::of(&outlook);
        let mut sources: Vec<_> = views.iter().map(|view| plan.source(view, now)).collect();
        if asked.is_first() {
            sources.extend(outlook.unplannable.iter().map(|source| wire::SourceOutlook {
                source: source.to_string(),
                because: "unplannable".to_owned(),
                ..wire::SourceOutlook::default()
            }));
        }
        let agents = if asked.is_first() { (self.heard)() } else { Vec::new() };
        let (depots, agent_health) = self.liveness.as_ref().filter(|_| asked.is_first()).map(|it| it.report()).unzip();
        wire::Outlook {
            now_ms,
            now_wall_us: now.wall.0,
            as_of_ms: now.accrued.0,
            sources,
            next,
            agents,
            depots,
            agent_health,
            outdated_hosts: Vec::new(),
        }
    }
}

/// The sources that a request selects.
pub(super) enum Selection {
    One(SourceId),
    Page { after: Option<SourceId>, limit: usize },
}

/// Parses which sources a request asks for: a single source, or a page of sources.
pub(super) fn asked(rows: &Rows, request: &wire::GetOutlookRequest) -> Result<Selection, Failure> {
    if !request.source.is_empty() {
        return source_of(rows, &request.source).map(Selection::One);
    }
    let malformed = || rejected("malformed", "invalid page token for the schedule");
    let after = match request.after.as_str() {
        "" => None,
        text => Some(text.parse().map_err(|_| malformed())?),
    };
    Ok(Selection::Page { after, limit: limit(request.limit) })
}

impl Selection {
    pub(super) const fn is_first(&self) -> bool {
        matches!(self, Self::Page { after: None, .. })
    }

    /// The selected sources, and the token of the next page.
    fn views<'a>(&self, forecast: &'a Forecast) -> (Vec<&'a SourceView>, String) {
        match self {
            Self::One(source) => (forecast.views.get(source).into_iter().collect(), String::new()),
            Self::Page { after, limit } => {
                let from = after.map_or(Bound::Unbounded, Bound::Excluded);
                let views: Vec<_> =
                    forecast.views.range((from, Bound::Unbounded)).map(|(_, view)| view).take(*limit).collect();
                let last = views.last().filter(|_| views.len() == *limit);
                let next = last.map_or_default(|view| view.source.to_string());
                (views, next)
            }
        }
    }
}

/// A plan, indexed by source.
struct PlanIndex<'a> {
    outlook: &'a Outlook,
    queue: BTreeMap<SourceId, (u32, QueueReason)>,
    over: BTreeMap<SourceId, u64>,
}

impl<'a> PlanIndex<'a> {
    fn of(outlook: &'a Outlook) -> Self {
        let queue = outlook.plan.queue.iter().map(|it| (it.source, (it.position, it.because))).collect();
        let over = outlook.plan.overruns.iter().map(|it| (it.source, it.over_s)).collect();
        Self { outlook, queue, over }
    }

    fn source(&self, view: &SourceView, now: Now) -> wire::SourceOutlook {
        let explained = explain(view, now);
        let queued = self.queue.get(&view.source);
        let is_unattended = self.outlook.unattended.contains(&view.source);
        let because = match (queued, is_unattended) {
            (_, true)
                if !matches!(
                    explained.because,
                    ScheduleReason::Running | ScheduleReason::Disabled | ScheduleReason::Paused
                ) =>
            {
                "unattended"
            }
            (Some((_, QueueReason::ClusterFull)), _) => "cluster-full",
            (Some((_, QueueReason::HostGroupFull)), _) => "host-group-full",
            (None, _) => because_word(explained.because),
        };
        wire::SourceOutlook {
            source: view.source.to_string(),
            because: because.to_owned(),
            next_start_wall_us: if is_unattended { 0 } else { explained.next_start.map_or(0, |start| start.0) },
            rpo_debt_s: explained.debt.map_or(0, |debt| debt.rpo_debt_s),
            missed: explained.missed_count,
            position: queued.map_or(0, |(position, _)| *position),
            over_s: self.over.get(&view.source).copied().unwrap_or_default(),
        }
    }
}

/// The API name of the reason why a source does or does not run.
const fn because_word(because: ScheduleReason) -> &'static str {
    match because {
        ScheduleReason::Ready(StartReason::First) => "ready-first",
        ScheduleReason::Ready(StartReason::Slot) => "ready",
        ScheduleReason::Ready(StartReason::CatchUp) => "ready-behind",
        ScheduleReason::Ready(StartReason::Retry) => "ready-retry",
        ScheduleReason::Ready(StartReason::Manual) => "ready-by-hand",
        ScheduleReason::Refused(_) => "refused",
        ScheduleReason::Running => "running",
        ScheduleReason::Disabled => "disabled",
        ScheduleReason::Paused => "paused",
        ScheduleReason::NotDue => "not-due",
        ScheduleReason::BackOff => "back-off",
        ScheduleReason::OutsideWindows => "outside-windows",
        ScheduleReason::Blackout => "blackout",
    }
}
