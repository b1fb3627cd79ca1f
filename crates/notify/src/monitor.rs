//! Checks the status and the audit log, queues the messages that follow from them, and has them delivered.
//!
//! Hosts with the same URLs share a lease at the leader, and only its holder sends. The others queue the same messages and
//! discard them after a while, so whichever takes over still has the latest. Without a leader every host sends.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::time::WallTime;
use strongroom_host::problems::Kind;
use strongroom_host::{Home, system};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::connection::RENEW_ISSUERS;
use strongroom_operations::coordinator::Coordinator;
use strongroom_operations::finding::Finding;
use strongroom_operations::installation::client;
use strongroom_operations::status::evaluate;
use strongroom_operations::status::hosts::own_volume;
use strongroom_operations::{Client, file_lock};
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{TakeLeaseRequest, take_lease_reply};
use tonic::transport::Channel;

use crate::Destination;
use crate::activity::{self, Activity, Starts};
use crate::alerts::{Alerts, RECOVERED};
use crate::datadog::Sample;
use crate::delivery::Round;
use crate::outbox::{ClusterIds, Outbox};
use crate::queue::{RETRIED_US, STANDBY_US};
use crate::settings::{self, Targets};
use crate::syslog::Cursor;
use crate::transport::Http;

const STATE: &str = "notifications/state.json";
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SECOND_US: i64 = 1_000_000;
/// The interval between pings, less the time that a check may drift.
const HEARTBEAT_US: i64 = 55 * SECOND_US;
/// The first and the longest delay between attempts.
const RETRY_US: (i64, i64) = (5 * SECOND_US, 600 * SECOND_US);
/// The most audit events that one check forwards to syslog.
const FORWARDED_MAX: u64 = 4096;
/// The kind of finding for a cluster whose status this host can't read.
const NO_STATUS: &str = "no_status";

/// What survives a restart.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) cluster: Option<String>,
    pub(super) alerts: Alerts,
    /// The next audit event to read.
    audit_next: Option<u64>,
    starts: Starts,
    #[serde(flatten)]
    outbox: Outbox,
    /// Why the latest delivery to a destination failed.
    pub(super) errors: BTreeMap<Destination, String>,
}

impl State {
    /// The state of this host. One that can't be read starts again, at the cost of repeated alerts.
    pub(super) fn load(client: &Client) -> Self {
        let json = client.location.room.as_ref().and_then(|path| std::fs::read(path.join(STATE)).ok());
        json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }
}

/// Watches one cluster or room.
pub(super) struct Monitor {
    client: Client,
    /// This monitor's name as a holder of the lease.
    holder: Vec<u8>,
    http: Http,
    /// The settings at the latest check.
    targets: Targets,
    pinged: Option<WallTime>,
    /// The state, while it can't be saved.
    unsaved: Option<State>,
    /// The delay after a destination's latest failed delivery, and when it ends.
    retries: BTreeMap<Destination, (i64, WallTime)>,
}

impl Monitor {
    pub(super) fn new(client: Client) -> Result<Self, Failure> {
        let holder = client::new_run(&client)?.0.to_vec();
        let (http, targets) = (Http::default(), Targets::default());
        Ok(Self { client, holder, http, targets, pinged: None, unsaved: None, retries: BTreeMap::new() })
    }

    /// Checks for as long as the process runs. The settings are read each time.
    pub(super) fn run(mut self) {
        let Ok(timer) = tokio::runtime::Builder::new_current_thread().enable_time().build() else { return };
        loop {
            timer.block_on(async { strongroom_platform::clock::pause(CHECK_INTERVAL).await });
            match self.check() {
                Ok(warnings) => warnings.iter().for_each(|warning| tracing::warn!("{warning}")),
                Err(failure) => tracing::warn!(error = failure.chain().join(": "), "notifications can't be sent"),
            }
        }
    }

    /// Checks once. Returns a warning for each delivery that failed.
    pub(super) fn check(&mut self) -> Result<Vec<String>, Failure> {
        let what = || "can't use the state of notifications";
        let targets = Targets::of_host(&self.client)?;
        self.retries.retain(|destination, _| targets.get(*destination) == self.targets.get(*destination));
        self.targets = targets;
        let Some(home) = settings::home(&self.client).attempt(what)?.filter(|_| self.targets.is_configured()) else {
            return Ok(Vec::new());
        };
        let _lock = match file_lock::wait_for(&home.path().join("notifications/lock")) {
            Err(failure) if failure.code() == Code::NoSpace => None,
            locked => Some(locked?),
        };
        let before = State::load(&self.client);
        let mut state = self.unsaved.take().unwrap_or_else(|| before.clone());
        let round =
            self.observe(&home, &mut state).unwrap_or_else(|failure| Some(self.unreachable(&failure, &mut state)));
        let life_us = if round.is_some() { RETRIED_US } else { STANDBY_US };
        state.outbox.expire(&self.targets, self.client.clock.wall(), life_us);
        state.errors.retain(|destination, _| round.is_some() && self.targets.get(*destination).is_some());
        let mut warnings = round.map(|round| self.deliver(&round, &mut state)).unwrap_or_default();
        state.outbox.truncate();
        if state != before
            && let Err(error) = home.write(STATE, &serde_json::to_string(&state).attempt(what)?)
        {
            warnings.push(format!("the state of notifications was not saved: {}", strongroom_host::chain_of(&error)));
            self.unsaved = Some(state);
        }
        Ok(warnings)
    }

    /// Whether a destination is set, and is not waiting for its next attempt.
    fn is_due(&self, destination: Destination, now: WallTime) -> bool {
        self.targets.get(destination).is_some() && self.retries.get(&destination).is_none_or(|(_, until)| now >= *until)
    }

    fn holds_lease(&self, coordinator: &mut Coordinator) -> Result<bool, Failure> {
        let urls = Destination::ALL.map(|it| self.targets.get(it).map_or("", |target| &target.url)).join(" ");
        let lease = labelled_hash(Profile::Fips, "notification lease", urls.as_bytes()).into_iter().take(16).collect();
        let request = TakeLeaseRequest { lease, holder: self.holder.clone() };
        Ok(!coordinator.has_scheduler()
            || coordinator.read("can't take the lease", |rpc| take_lease(rpc, request.clone()))?)
    }

    /// Queues the new messages. Returns what else to send, if this monitor is to send. A failure changes nothing.
    fn observe(&self, home: &Home, state: &mut State) -> Result<Option<Round>, Failure> {
        let mut coordinator = Coordinator::for_status(&self.client)?;
        let (overview, findings) = evaluate(&self.client, &mut coordinator, None)?;
        let (size, now, holds_lease) = (overview.audit.events, overview.now, self.holds_lease(&mut coordinator)?);
        let since = settings::since(home);
        let activity = Activity::read(&mut coordinator, &overview, since, state.audit_next, state.starts.clone())?;
        // The log is shorter after a recovery from a state backup.
        let forwarded = state.outbox.syslog.next.filter(|next| *next <= size);
        let (from, mut audit) = (forwarded.unwrap_or(activity.first), Vec::new());
        if holds_lease && self.is_due(Destination::Syslog, now) {
            let leaves = from..size.min(from + FORWARDED_MAX);
            activity::read(&mut coordinator, leaves, |leaf, event| audit.push((leaf, event)))?;
        }

        if holds_lease || forwarded.is_none() {
            state.outbox.syslog = Cursor::at(from);
        } else {
            state.outbox.syslog.stand_by(size, now);
        }
        (state.audit_next, state.starts) = (Some(size), activity.starts);
        for operation in &activity.operations {
            state.outbox.add_operation(operation, &overview, &state.alerts);
        }
        for event in &activity.damage {
            state.outbox.announce(event, Some(&overview.cluster), now);
        }
        let previous = state.cluster.replace(overview.cluster.clone());
        let events = state.alerts.observe(&findings, &overview.sources, now);
        let cluster = ClusterIds { current: state.cluster.as_deref(), previous: previous.as_deref() };
        state.outbox.add_alerts(&events, &state.alerts, cluster, now);

        let round = Round { cluster: state.cluster.clone(), ..Round::default() };
        if !holds_lease {
            // The holder of the lease may not know that this host was cut off, and so can't report the recovery.
            let mut kinds =
                events.iter().filter(|event| event.event == RECOVERED).filter_map(|event| event.kind.as_deref());
            return Ok(kinds.any(|kind| [NO_STATUS, Kind::VOLUME_FULL.name].contains(&kind)).then_some(round));
        }
        let mut samples = Sample::of_status(&overview, findings.len());
        samples.extend(activity.operations.iter().map(Sample::of_operation));
        let is_ping_due = self.pinged.is_none_or(|last| now.0.abs_diff(last.0) >= HEARTBEAT_US.unsigned_abs());
        let is_heartbeat_due = is_ping_due && !state.alerts.has_failure();
        Ok(Some(Round { is_heartbeat_due, samples, audit, ..round }))
    }

    /// Queues the alert for a cluster whose status can't be read.
    fn unreachable(&self, failure: &Failure, state: &mut State) -> Round {
        let what = format!("its status can't be read from host {} ({})", system::host_name(), failure.code());
        let next = format!(
            "Check the coordinator members with `strongroom status`; see docs/runbooks/lost-quorum.md. If their issuers \
             have expired: {RENEW_ISSUERS}"
        );
        let (id, now) = (state.cluster.as_deref(), self.client.clock.wall());
        let cause = own_volume(&self.client).filter(|it| it.kind == Kind::VOLUME_FULL.name);
        let finding = cause.unwrap_or_else(|| Finding::attention(NO_STATUS, "cluster".to_owned(), what, next));
        let event = state.alerts.raise(&finding, None, now);
        state.outbox.add_alerts(event.as_slice(), &state.alerts, ClusterIds { current: id, previous: id }, now);
        Round { cluster: state.cluster.clone(), samples: vec![Sample::up(false)], ..Round::default() }
    }

    /// Sends to the destinations that are due, and notes the results.
    fn deliver(&mut self, round: &Round, state: &mut State) -> Vec<String> {
        let (now, mut warnings) = (self.client.clock.wall(), Vec::new());
        let due = self.targets.only(|destination| self.is_due(destination, now));
        for (destination, result) in round.deliver(&mut state.outbox, &due, &self.http, self.client.clock.as_ref()) {
            let retry = self.retries.remove(&destination);
            let Err(failure) = result else {
                state.errors.remove(&destination);
                self.pinged = if destination == Destination::Heartbeat { Some(now) } else { self.pinged };
                continue;
            };
            // A pause would leave a gap in pings and metrics after the destination has returned.
            if !failure.is_final && ![Destination::Heartbeat, Destination::Datadog].contains(&destination) {
                let delay_us = retry.map_or(RETRY_US.0, |(delay_us, _)| (delay_us * 2).min(RETRY_US.1));
                self.retries.insert(destination, (delay_us, WallTime(now.0.saturating_add(delay_us))));
            }
            let fate = if failure.is_final { "was refused" } else { "was not delivered, and will be retried" };
            warnings.push(format!("a notification for the {} {fate}: {}", destination.label(), failure.why));
            state.errors.insert(destination, failure.why);
        }
        warnings
    }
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
