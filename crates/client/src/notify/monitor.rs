//! Checks the status, queues the events that follow from it, and delivers them.
//!
//! Hosts with the same URLs share a lease at the leader, and only its holder sends. The others queue the same events and
//! discard them after a while, so whichever takes over still has the latest. Without a leader every host sends.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_coordinator::state::audit::restores::{RESTORE_ACTION, ReportRestore};
use strongroom_core::audit::AuditEvent;
use strongroom_core::digest::Profile;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::time::WallTime;
use strongroom_host::Home;
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{TakeLeaseRequest, take_lease_reply};
use tonic::transport::Channel;

use super::alerts::{Alerts, Event};
use super::delivery::Sender;
use super::settings::{self, Target, Targets};
use crate::Client;
use crate::coordinator::audit::events;
use crate::coordinator::{Coordinator, operators};
use crate::failure::{Attempt as _, Failure};
use crate::room::locks;
use crate::status::findings::{Finding, judge};
use crate::status::gather;
use crate::status::model::Overview;

const STATE: &str = "notifications/state.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SECOND_US: i64 = 1_000_000;
/// The interval between pings, less the time that a check may drift.
const HEARTBEAT_US: i64 = 55 * SECOND_US;
/// How long a host without the lease keeps an event: longer than the lease of a holder that has died.
const STANDBY_US: i64 = 45 * SECOND_US;
/// The first and the longest delay between attempts, and how long an event is retried.
const RETRY_US: (i64, i64) = (5 * SECOND_US, 600 * SECOND_US);
const EVENT_LIFE_US: i64 = 86_400 * SECOND_US;
/// The most queued events; the oldest are dropped first.
const OUTBOX_MAX: usize = 200;
/// Audit events in one request.
const AUDIT_PAGE: u32 = 256;

/// What survives a restart.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    cluster: Option<String>,
    alerts: Alerts,
    /// The next audit event to read.
    audit_next: Option<u64>,
    /// Events that wait for delivery, with the time at which each was queued.
    outbox: Vec<(WallTime, Event)>,
    /// Why the latest request failed, for the webhook and the heartbeat.
    webhook_error: Option<String>,
    heartbeat_error: Option<String>,
}

impl State {
    /// The state of this host. One that can't be read starts again, at the cost of repeated alerts.
    pub(super) fn load(client: &Client) -> Self {
        let json = client.location.room.as_ref().and_then(|path| std::fs::read(path.join(STATE)).ok());
        json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    pub(super) fn error(self) -> Option<String> {
        let webhook = self.webhook_error.map(|error| format!("the webhook did not get the latest one: {error}"));
        webhook.or_else(|| self.heartbeat_error.map(|error| format!("the heartbeat was not delivered: {error}")))
    }
}

/// Watches one cluster or room.
pub(super) struct Monitor {
    client: Client,
    /// This monitor's name as a holder of the lease.
    holder: Vec<u8>,
    sender: Option<Sender>,
    pinged: Option<WallTime>,
    /// The delay after the latest failed delivery, and when it ends.
    retry: Option<(i64, WallTime)>,
}

impl Monitor {
    pub(super) fn new(client: Client) -> Result<Self, Failure> {
        let holder = crate::schedule::new_run(&client)?.0.to_vec();
        Ok(Self { client, holder, sender: None, pinged: None, retry: None })
    }

    /// Checks for as long as the process runs. The settings are read each time.
    pub(super) fn run(mut self) {
        let Ok(timer) = tokio::runtime::Builder::new_current_thread().enable_time().build() else { return };
        loop {
            timer.block_on(async { strongroom_platform::clock::pause(CHECK_INTERVAL).await });
            match self.check() {
                Ok(None) => {}
                Ok(Some(error)) => tracing::warn!(error, "a notification was not delivered"),
                Err(failure) => tracing::warn!(error = failure.chain().join(": "), "notifications can't be sent"),
            }
        }
    }

    /// Checks once. Returns why a delivery failed, if one did.
    pub(super) fn check(&mut self) -> Result<Option<String>, Failure> {
        let what = || "can't use the state of notifications";
        let targets = Targets::of_host(&self.client)?;
        let Some(home) = settings::home(&self.client).attempt(what)?.filter(|_| targets.is_configured()) else {
            return Ok(None);
        };
        let _lock = locks::wait_for(&home.path().join("notifications/lock"))?;
        let before = State::load(&self.client);
        let mut state = before.clone();
        let observed = self.observe(&home, &targets, &mut state);
        let now = self.client.clock.wall();
        let (is_reachable, holds_lease) = (observed.is_ok(), observed.as_ref().map_or(true, |holds| *holds));
        if let Err(failure) = observed {
            let what = format!("its status can't be read from host {} ({})", crate::room::host_name(), failure.code());
            let next = "Check the coordinator members with `strongroom status`; see docs/runbooks/lost-quorum.md.";
            let event =
                state.alerts.raise(&Finding::attention("no_status", "cluster".to_owned(), what, next), None, now);
            state.outbox.extend(event.map(|event| (now, Event { cluster: state.cluster.clone(), ..event })));
        }
        let life_us = if holds_lease { EVENT_LIFE_US } else { STANDBY_US };
        state.outbox.retain(|(queued, _)| targets.webhook.is_some() && now.0.saturating_sub(queued.0) < life_us);
        state.outbox.drain(..state.outbox.len().saturating_sub(OUTBOX_MAX));
        let error = if holds_lease { self.deliver(&targets, &mut state, is_reachable, now)? } else { None };
        state.webhook_error = state.webhook_error.filter(|_| holds_lease && targets.webhook.is_some());
        state.heartbeat_error = state.heartbeat_error.filter(|_| holds_lease && targets.heartbeat.is_some());
        if state != before {
            home.write(STATE, &serde_json::to_string(&state).attempt(what)?).attempt(what)?;
        }
        Ok(error)
    }

    /// Queues the new events. Returns whether this monitor holds the lease.
    fn observe(&self, home: &Home, targets: &Targets, state: &mut State) -> Result<bool, Failure> {
        let mut coordinator = Coordinator::look(&self.client)?;
        let overview = gather(&mut coordinator, self.client.clock.as_ref())?;
        let urls =
            [&targets.webhook, &targets.heartbeat].map(|target| target.as_ref().map_or("", |it| &it.url)).join(" ");
        let lease = labelled_hash(Profile::Fips, "notification lease", urls.as_bytes()).into_iter().take(16).collect();
        let request = TakeLeaseRequest { lease, holder: self.holder.clone() };
        let holds_lease = coordinator.is_room()
            || coordinator.read("can't take the lease", |rpc| take_lease(rpc, request.clone()))?;
        let mut events = restores(&mut coordinator, &overview, settings::since(home), &mut state.audit_next)?;
        events.extend(state.alerts.observe(&judge(&overview), &overview.sources, overview.now));
        state.cluster = Some(overview.cluster);
        state
            .outbox
            .extend(events.into_iter().map(|event| (overview.now, Event { cluster: state.cluster.clone(), ..event })));
        Ok(holds_lease)
    }

    /// Sends the queued events in order, and pings the heartbeat if all is well.
    fn deliver(
        &mut self,
        targets: &Targets,
        state: &mut State,
        is_reachable: bool,
        now: WallTime,
    ) -> Result<Option<String>, Failure> {
        let is_due = |last: WallTime| now.0.abs_diff(last.0) >= HEARTBEAT_US.unsigned_abs();
        let is_alive = is_reachable && !state.alerts.has_failure() && self.pinged.is_none_or(is_due);
        let heartbeat = targets.heartbeat.as_ref().filter(|_| is_alive);
        let webhook: Option<&Target> =
            targets.webhook.as_ref().filter(|_| self.retry.is_none_or(|(_, until)| now >= until));
        let sender = match &mut self.sender {
            Some(sender) => sender,
            empty => empty.insert(Sender::new()?),
        };
        let mut error = None;
        while let Some((target, (_, event))) = webhook.zip(state.outbox.first()) {
            let failed = sender.post(target, event).err();
            state.webhook_error = failed.as_ref().map(ToString::to_string);
            error = error.or_else(|| state.webhook_error.clone());
            if failed.is_some_and(|failed| !failed.is_final) {
                let delay_us = self.retry.map_or(RETRY_US.0, |(delay_us, _)| (delay_us * 2).min(RETRY_US.1));
                self.retry = Some((delay_us, WallTime(now.0.saturating_add(delay_us))));
                break;
            }
            self.retry = None;
            state.outbox.remove(0);
        }
        if let Some(target) = heartbeat {
            state.heartbeat_error = sender.ping(target).err().map(|failed| failed.to_string());
            self.pinged = state.heartbeat_error.is_none().then_some(now);
            error = error.or_else(|| state.heartbeat_error.clone());
        }
        Ok(error)
    }
}

/// The restores in the audit log from `next` on, which is advanced. The first check looks back one page.
fn restores(
    coordinator: &mut Coordinator,
    overview: &Overview,
    since: Option<WallTime>,
    next: &mut Option<u64>,
) -> Result<Vec<Event>, Failure> {
    let end = overview.audit.events;
    let known = next.filter(|next| *next <= end);
    let (mut from, mut found) = (known.unwrap_or_else(|| end.saturating_sub(AUDIT_PAGE.into())), Vec::new());
    while from < end {
        let page = coordinator.read("can't read the audit log", |rpc| events(rpc, from, AUDIT_PAGE))?;
        from += (page.events.len() as u64).max(1);
        let decoded = page.events.iter().filter_map(|bytes| AuditEvent::decode(bytes).ok());
        let is_new = |event: &AuditEvent| known.is_some() || since.is_none_or(|since| event.wall >= since);
        found.extend(
            decoded.filter(|it| it.action.as_str() == RESTORE_ACTION && it.result.as_str().is_empty()).filter(is_new),
        );
    }
    let operators = if found.is_empty() { Vec::new() } else { operators::operators(coordinator)? };
    let event = |event: &AuditEvent| {
        let operator =
            operators.iter().find(|it| it.identity == event.actor.as_str()).map_or(event.actor.as_str(), |it| &it.name);
        Some(Event::restore(
            &ReportRestore::from_object(event.object.as_str())?,
            operator,
            event.wall,
            &overview.sources,
        ))
    };
    *next = Some(from);
    Ok(found.iter().filter_map(event).collect())
}

async fn take_lease(mut rpc: OperatorsClient<Channel>, request: TakeLeaseRequest) -> Said<bool> {
    Ok(match rpc.take_lease(request).await {
        // An older leader has no leases.
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(true),
        reply => match reply?.into_inner().result {
            Some(take_lease_reply::Result::Failure(failure)) => Err(failure),
            result => Ok(result != Some(take_lease_reply::Result::IsHeld(false))),
        },
    })
}
