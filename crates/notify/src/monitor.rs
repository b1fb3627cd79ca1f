//! Checks the status and the audit log, queues the messages that follow from them, and has them delivered.
//!
//! Hosts with the same URLs share a lease at the leader, and only its holder sends. The others copy its state
//! after each of its checks, and continue from there if they take over. Where they can't copy it, they queue the same
//! messages and discard them after a while. Without a leader every host sends.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::time::WallTime;
use strongroom_host::problems::Kind;
use strongroom_host::{Home, system};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::notifications::MemberReports;
use strongroom_operations::Client;
use strongroom_operations::installation::client;
use strongroom_operations::installation::connection::RENEW_ISSUERS;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::audit::signed;
use strongroom_operations::installation::file_lock;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::status::evaluate;
use strongroom_operations::protect::status::hosts::own_volume;
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{TakeLeaseRequest, take_lease_reply};
use tonic::transport::Channel;

use crate::activity::{self, Activity, Operation};
use crate::alerts::{Event, HOST_KINDS, NO_STATUS, RECOVERED};
use crate::datadog::Sample;
use crate::delivery::{DELIVERY_TIME, Round};
use crate::outbox::ClusterIds;
use crate::queue::{RETRIED_US, STANDBY_US};
use crate::routes::{CLUSTER, Routes};
use crate::settings;
use crate::smtp::Submissions;
use crate::state::{Deliveries, Handover, MonitorState, STATE, label};
use crate::syslog::Cursor;
use crate::transport::Http;
use crate::{Destination, sharing};

/// The interval between checks for changed settings, which are passed on at once.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SECOND_US: i64 = 1_000_000;
/// The interval between pings, less the time that a check may drift.
const HEARTBEAT_US: i64 = 55 * SECOND_US;
/// The first and the longest delay between attempts.
const RETRY_US: (i64, i64) = (5 * SECOND_US, 600 * SECOND_US);
/// The most audit events that one check forwards to syslog.
const FORWARDED_MAX: u64 = 4096;

/// Watches one cluster or room.
pub(super) struct Monitor {
    client: Client,
    /// This monitor's name as a holder of the lease.
    holder: Vec<u8>,
    http: Http,
    /// The settings at the latest check.
    routes: Routes,
    mail: Submissions,
    /// Whether it exchanges reports with other hosts. A single check does not.
    shares: bool,
    /// The cluster time of the newest sender's check that the state includes.
    synchronised_ms: u64,
    pinged: Option<WallTime>,
    /// The state, while it can't be saved.
    unsaved: Option<MonitorState>,
    /// The delay after a destination's latest failed delivery, and when it ends.
    retries: BTreeMap<(String, Destination), (i64, WallTime)>,
}

/// A member's connection, with the reports of all members; `None` if this monitor can't exchange reports.
type Link = Result<Option<(Coordinator, MemberReports)>, Failure>;

/// The result of a check.
#[derive(Default)]
struct Checked {
    warnings: Vec<String>,
    /// The destinations that are failing.
    problems: Vec<String>,
    /// The encoded state, if this host is the sender.
    handover: Option<String>,
}

impl Monitor {
    pub(super) fn new(client: Client) -> Result<Self, Failure> {
        let holder = client::new_run(&client)?.0.to_vec();
        Ok(Self {
            client,
            holder,
            http: Http::default(),
            routes: Routes::default(),
            mail: Submissions::default(),
            shares: false,
            synchronised_ms: 0,
            pinged: None,
            unsaved: None,
            retries: BTreeMap::new(),
        })
    }

    /// Checks for as long as the process runs. The settings are read each time.
    pub(super) fn run(mut self) {
        let Ok(timer) = tokio::runtime::Builder::new_current_thread().enable_time().build() else { return };
        self.shares = true;
        self.mail = Submissions::in_background_after(DELIVERY_TIME);
        let version = |client: &Client| Routes::of_host(client).ok().map(|routes| routes.version());
        let mut known = version(&self.client);
        loop {
            for _ in 0..CHECK_INTERVAL.as_secs() / SETTINGS_INTERVAL.as_secs() {
                timer.block_on(async { strongroom_platform::clock::pause(SETTINGS_INTERVAL).await });
                let previous = std::mem::replace(&mut known, version(&self.client));
                if previous != known {
                    break;
                }
            }
            match self.check() {
                Ok(warnings) => warnings.iter().for_each(|warning| tracing::warn!("{warning}")),
                Err(failure) => tracing::warn!(error = failure.chain().join(": "), "notifications can't be sent"),
            }
        }
    }

    /// Checks once, and reports to the other hosts. Returns a warning for each delivery that failed.
    pub(super) fn check(&mut self) -> Result<Vec<String>, Failure> {
        let mut link = self.connect();
        let reports = link.as_ref().ok().and_then(Option::as_ref).map(|(_, reports)| reports);
        let unsaved = self.refresh_routes(reports).err().map(|failure| failure.chain().join(": "));
        let checked = self.send(&mut link);
        let (problem, handover) = match &checked {
            Ok(checked) => (checked.problems.first().cloned(), checked.handover.clone()),
            Err(failure) => (Some(failure.chain().join(": ")), None),
        };
        let published = link
            .ok()
            .flatten()
            .map(|(mut it, _)| sharing::publish(&mut it, &self.routes, unsaved.clone().or(problem), handover));
        let unpublished = published.and_then(Result::err).map(|failure| failure.chain().join(": "));
        Ok(checked?.warnings.into_iter().chain(unsaved).chain(unpublished).collect())
    }

    fn connect(&self) -> Link {
        if !self.shares {
            return Ok(None);
        }
        let mut coordinator = Coordinator::for_status(&self.client)?;
        Ok(sharing::reports(&mut coordinator)?.map(|reports| (coordinator, reports)))
    }

    /// Reads this host's settings and merges those of the others. If they can't be read, the previous ones stay in use.
    fn refresh_routes(&mut self, reports: Option<&MemberReports>) -> Result<(), Failure> {
        let mut routes = Routes::of_host(&self.client)?;
        let saved = reports.map_or(Ok(()), |reports| sharing::receive(&self.client, &mut routes, reports));
        self.retries.retain(|(scope, it), _| routes.resolved(scope).get(*it) == self.routes.resolved(scope).get(*it));
        self.routes = routes;
        saved
    }

    /// Queues and delivers the messages that are due.
    fn send(&mut self, link: &mut Link) -> Result<Checked, Failure> {
        let what = || "can't use the state of notifications";
        let Some(home) = settings::home(&self.client).attempt(what)?.filter(|_| self.routes.is_configured()) else {
            return Ok(Checked::default());
        };
        let _lock = match file_lock::wait_for(&home.path().join("notifications/lock")) {
            Err(failure) if failure.code() == Code::NoSpace => None,
            locked => Some(locked?),
        };
        let before = MonitorState::load(&self.client);
        let mut state = self.unsaved.take().unwrap_or_else(|| before.clone());
        let (mut is_following, mut cluster_ms) = (false, None);
        let observed = match link {
            Ok(Some((coordinator, reports))) => {
                (is_following, cluster_ms) = (self.follow_sender(reports, &mut state), Some(reports.now_ms));
                self.observe(coordinator, &home, &mut state).map_err(|failure| failure.code())
            }
            // A stopped room is locked while its coordinator is open, so this connection ends before the deliveries.
            Ok(None) => Coordinator::for_status(&self.client)
                .and_then(|mut coordinator| self.observe(&mut coordinator, &home, &mut state))
                .map_err(|failure| failure.code()),
            Err(failure) => Err(failure.code()),
        };
        state.is_cut_off = observed.is_err();
        let round = observed.unwrap_or_else(|code| Some(self.unreachable(code, &mut state)));
        let life_us = if round.is_some() || is_following { RETRIED_US } else { STANDBY_US };
        for (scope, deliveries) in state.scopes() {
            let targets = self.routes.resolved(scope);
            deliveries.outbox.expire(&targets, self.client.clock.wall(), life_us);
            deliveries.errors.retain(|destination, _| round.is_some() && targets.get(*destination).is_some());
        }
        let warnings = round.as_ref().map_or_default(|round| self.deliver_all(round, &mut state));
        state.truncate();
        let mut checked = Checked { warnings, problems: state.problems(&self.routes), handover: None };
        if let Some(at_ms) = cluster_ms.filter(|_| round.is_some_and(|it| it.holds_lease)) {
            // Cluster time may stand still between two checks.
            self.synchronised_ms = at_ms.max(self.synchronised_ms.saturating_add(1));
            let handover = Handover { lease: self.lease(), at_ms: self.synchronised_ms, state: state.clone() };
            checked.handover = serde_json::to_string(&handover).ok();
        }
        if state != before
            && let Err(error) = home.write(STATE, &serde_json::to_string(&state).attempt(what)?)
        {
            checked
                .warnings
                .push(format!("the state of notifications was not saved: {}", strongroom_host::chain_of(&error)));
            self.unsaved = Some(state);
        }
        Ok(checked)
    }

    /// Adopts the sender's state if that is newer. Returns whether a sender for the same destinations shares its state.
    fn follow_sender(&mut self, reports: &MemberReports, state: &mut MonitorState) -> bool {
        let handovers =
            reports.members.values().filter_map(|it| serde_json::from_str::<Handover>(it.delivery.as_ref()?).ok());
        let Some(newest) = handovers.filter(|it| it.lease == self.lease()).max_by_key(|it| it.at_ms) else {
            return false;
        };
        if newest.at_ms > self.synchronised_ms {
            self.synchronised_ms = newest.at_ms;
            state.adopt(newest.state);
        }
        true
    }

    /// Whether a destination is not waiting for its next attempt.
    fn is_due(&self, scope: &str, destination: Destination, now: WallTime) -> bool {
        self.retries.get(&(scope.to_owned(), destination)).is_none_or(|(_, until)| now >= *until)
    }

    /// The id of the lease that hosts with the same destinations share.
    fn lease(&self) -> Vec<u8> {
        let targets = self.routes.targets(CLUSTER);
        let urls = Destination::ALL.map(|it| targets.get(it).map_or("", |target| &target.url)).join(" ");
        labelled_hash(CipherSuite::Fips, "notification lease", urls.as_bytes()).into_iter().take(16).collect()
    }

    fn holds_lease(&self, coordinator: &mut Coordinator) -> Result<bool, Failure> {
        let request = TakeLeaseRequest { lease: self.lease(), holder: self.holder.clone() };
        Ok(!coordinator.has_scheduler()
            || coordinator.read("can't take the lease", |rpc| take_lease(rpc, request.clone()))?)
    }

    /// Queues the new messages. Returns what else to send, if this monitor is to send. A failure changes nothing.
    fn observe(
        &self,
        coordinator: &mut Coordinator,
        home: &Home,
        state: &mut MonitorState,
    ) -> Result<Option<Round>, Failure> {
        let (overview, mut findings) = evaluate(&self.client, coordinator, None)?;
        if let Some(console) = self.routes.console() {
            crate::console::link_incidents(console, &overview.sources, &mut findings);
        }
        let (size, now, holds_lease) = (overview.audit.events, overview.now, self.holds_lease(coordinator)?);
        let since = settings::since(home);
        let activity = Activity::read(coordinator, &overview, since, state.audit_next, state.starts.clone())?;
        // The log is shorter after a recovery from a state backup.
        let forwarded = state.common.outbox.syslog.next.filter(|next| *next <= size);
        let (from, mut audit) = (forwarded.unwrap_or(activity.first), Vec::new());
        let has_syslog = self.routes.targets(CLUSTER).get(Destination::Syslog).is_some();
        if holds_lease && has_syslog && self.is_due(CLUSTER, Destination::Syslog, now) {
            let leaves = from..size.min(from + FORWARDED_MAX);
            activity::read(coordinator, leaves, |leaf, event| audit.push((leaf, event)))?;
        }
        let approvals = state.requests.observe(coordinator, &activity.approvals, &overview)?;

        if holds_lease || forwarded.is_none() {
            state.common.outbox.syslog = Cursor::at(from);
        } else {
            state.common.outbox.syslog.stand_by(size, now);
        }
        (state.audit_next, state.starts) = (Some(size), activity.starts);
        let previous = state.cluster.replace(overview.cluster.clone());
        for operation in &activity.operations {
            state.common.outbox.add_operation(operation, &overview, &state.alerts);
            if let Operation::Restore(it) = operation {
                let event = Event::restore(&it.report, it.counts, &it.operator, it.ended, &overview.sources);
                state.announce(vec![event], false, &self.routes, now);
            }
        }
        for message in approvals {
            state.announce(vec![message.event], false, &self.routes, now);
            if let Some(mail) = state.common.outbox.email.newest_mut() {
                mail.copy_to = message.addresses;
            }
        }
        state.announce(activity.warnings, false, &self.routes, now);
        let events = state.alerts.observe(&findings, &overview.sources, now);
        let cluster = ClusterIds { current: state.cluster.as_deref(), previous: previous.as_deref() };
        state.common.outbox.add_alerts(&events, &state.alerts, cluster, now);
        state.announce(events.clone(), false, &self.routes, now);
        let reminders = state.alerts.reminders(&findings, now);
        state.announce(reminders, true, &self.routes, now);

        let checkpoint = signed(coordinator).ok().map(|it| it.checkpoint);
        let round = Round { cluster: state.cluster.clone(), holds_lease, checkpoint, ..Round::default() };
        if !holds_lease {
            // The holder of the lease may not know that this host was cut off, and so can't report the recovery.
            let mut kinds =
                events.iter().filter(|event| event.event == RECOVERED).filter_map(|event| event.kind.as_deref());
            return Ok(kinds.any(|kind| state.is_cut_off && HOST_KINDS.contains(&kind)).then_some(round));
        }
        let mut samples = Sample::of_status(&overview, findings.len());
        samples.extend(activity.operations.iter().map(Sample::of_operation));
        let is_ping_due = self.pinged.is_none_or(|last| now.0.abs_diff(last.0) >= HEARTBEAT_US.unsigned_abs());
        let is_heartbeat_due = is_ping_due && !state.alerts.has_failure();
        Ok(Some(Round { is_heartbeat_due, samples, audit, ..round }))
    }

    /// Queues the alert for a cluster whose status can't be read.
    fn unreachable(&self, code: Code, state: &mut MonitorState) -> Round {
        let what = format!("its status can't be read from host {} ({code})", system::host_name());
        let next = format!(
            "Check the coordinator members with `strongroom status`; see docs/runbooks/lost-quorum.md. If their issuers \
             have expired: {RENEW_ISSUERS}"
        );
        let (id, now) = (state.cluster.as_deref(), self.client.clock.wall());
        let cause = own_volume(&self.client).filter(|it| it.kind == Kind::VOLUME_FULL.name);
        let finding = cause.unwrap_or_else(|| Finding::attention(NO_STATUS, "cluster".to_owned(), what, next));
        let event = state.alerts.raise(&finding, None, now);
        state.common.outbox.add_alerts(event.as_slice(), &state.alerts, ClusterIds { current: id, previous: id }, now);
        state.announce(event.into_iter().collect(), false, &self.routes, now);
        let reminders = state.alerts.reminders(&[finding], now);
        state.announce(reminders, true, &self.routes, now);
        Round { cluster: state.cluster.clone(), samples: vec![Sample::up(false)], ..Round::default() }
    }

    /// Sends to the cluster's destinations, and then to the recipients of sources while there is time.
    fn deliver_all(&mut self, round: &Round, state: &mut MonitorState) -> Vec<String> {
        let mut warnings = self.deliver(round, CLUSTER, &mut state.common);
        let began = self.client.clock.monotonic();
        for (source, deliveries) in state.scopes().skip(1) {
            // After a single check, no other follows soon.
            if !self.shares || self.client.clock.monotonic().since(began) < DELIVERY_TIME / 2 {
                warnings.extend(self.deliver(round, source, deliveries));
            }
        }
        warnings
    }

    /// Sends to the destinations of a scope that are due, and notes the results.
    fn deliver(&mut self, round: &Round, scope: &str, deliveries: &mut Deliveries) -> Vec<String> {
        let (now, mut warnings) = (self.client.clock.wall(), Vec::new());
        let Deliveries { outbox, errors } = deliveries;
        // A new mail does not wait for the next attempt at a deferred recipient.
        let has_new_mail = outbox.email.ends().is_some_and(|(old, new)| old.is_partly_sent() && !new.is_partly_sent());
        let due = self
            .routes
            .resolved(scope)
            .only(|it| self.is_due(scope, it, now) || (it == Destination::Email && has_new_mail));
        for (destination, result) in round.deliver(outbox, &due, &self.http, &self.mail, self.client.clock.as_ref()) {
            let route = (scope.to_owned(), destination);
            let retry = self.retries.remove(&route);
            let Err(failure) = result else {
                errors.remove(&destination);
                self.pinged = if destination == Destination::Heartbeat { Some(now) } else { self.pinged };
                continue;
            };
            // A pause would leave a gap in pings and metrics after the destination has returned.
            if !failure.is_final && ![Destination::Heartbeat, Destination::Datadog].contains(&destination) {
                let delay_us = retry.map_or(RETRY_US.0, |(delay_us, _)| (delay_us * 2).min(RETRY_US.1));
                self.retries.insert(route, (delay_us, WallTime(now.0.saturating_add(delay_us))));
            }
            let fate = if failure.is_final { "was refused" } else { "was not delivered, and will be retried" };
            warnings.push(format!("a notification for the {} {fate}: {}", label(scope, destination), failure.why));
            errors.insert(destination, failure.why);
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
