//! Sends to all destinations at once, each on its own thread, so that one that fails or hangs holds up no other.

use std::time::Duration;

use strongroom_core::audit::AuditEvent;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::client;
use strongroom_platform::clock::Clock;

use crate::alerts::Event;
use crate::datadog::{Agent, Sample};
use crate::email::Mailer;
use crate::openlineage::{Endpoint, RunEvent};
use crate::outbox::Outbox;
use crate::queue::Outcome;
use crate::servicenow::{Change, Instance};
use crate::settings::{Target, Targets};
use crate::smtp::Submissions;
use crate::syslog::{Cursor, Server};
use crate::transport::{Http, Undelivered};
use crate::{Destination, webhook};

/// No further queued message is started after this time, so that the lease is renewed before it ends.
pub(super) const DELIVERY_TIME: Duration = Duration::from_secs(10);

/// The result for each destination that something was sent to. An error starts with the server.
pub(super) type Results = Vec<(Destination, Result<(), Undelivered>)>;

type Job<'a> = Box<dyn FnOnce(&Target) -> Outcome + Send + 'a>;

/// Runs the jobs of the destinations that are set.
fn run(targets: &Targets, jobs: Vec<(Destination, Job<'_>)>) -> Results {
    std::thread::scope(|scope| {
        let threads: Vec<_> = jobs
            .into_iter()
            .filter_map(|(destination, job)| {
                let target = targets.get(destination)?;
                Some((destination, target, std::thread::Builder::new().spawn_scoped(scope, move || job(target))))
            })
            .collect();
        let results = threads.into_iter().filter_map(|(destination, target, thread)| {
            let result = match thread {
                Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
                Err(error) => Err(format!("can't start a thread: {error}").into()),
            };
            let server = target.server(destination);
            Some((destination, result.map_err(|it| Undelivered { why: format!("{server}: {}", it.why), ..it })))
        });
        results.collect()
    })
}

/// What one check sends beside the queued messages.
#[derive(Default)]
pub(super) struct Round {
    pub(super) cluster: Option<String>,
    pub(super) holds_lease: bool,
    pub(super) is_heartbeat_due: bool,
    pub(super) samples: Vec<Sample>,
    /// Audit events for syslog, with their positions.
    pub(super) audit: Vec<(u64, AuditEvent)>,
    /// The newest signed checkpoint of the audit log, which leaves the cluster with each message.
    pub(super) checkpoint: Option<String>,
}

impl Round {
    pub(super) fn deliver(
        &self,
        outbox: &mut Outbox,
        targets: &Targets,
        http: &Http,
        mail: &Submissions,
        clock: &dyn Clock,
    ) -> Results {
        let (began, cluster) = (clock.monotonic(), self.cluster.as_deref());
        let checkpoint = self.checkpoint.as_deref();
        let has_time = || clock.monotonic().since(began) < DELIVERY_TIME;
        let webhook =
            |to: &Target| outbox.webhook.deliver(has_time, |event| webhook::post(http, to, event, checkpoint));
        let heartbeat = |to: &Target| self.is_heartbeat_due.then(|| webhook::ping(http, to));
        let servicenow = |to: &Target| outbox.servicenow.deliver(has_time, |it| Instance::of(to)?.apply(http, it));
        let datadog = |to: &Target| {
            let metrics = || Agent::of(to)?.send_metrics(&self.samples, cluster);
            Some(metrics().and_then(|()| {
                outbox.datadog.deliver(has_time, |event| Agent::of(to)?.send_event(event)).unwrap_or(Ok(()))
            }))
        };
        let email =
            |to: &Target| outbox.email.deliver_partly(has_time, |it| Mailer::of(to)?.send(it, mail, checkpoint));
        let syslog = |to: &Target| {
            let (last, _) = self.audit.last()?;
            let forward = || Server::of(to)?.forward(&self.audit, cluster, checkpoint);
            Some(forward().map(|()| outbox.syslog = Cursor::at(last + 1)))
        };
        let openlineage = |to: &Target| outbox.openlineage.deliver(has_time, |it| Endpoint::of(to)?.post(http, it));
        let jobs: Vec<(Destination, Job<'_>)> = vec![
            (Destination::Webhook, Box::new(webhook)),
            (Destination::Heartbeat, Box::new(heartbeat)),
            (Destination::ServiceNow, Box::new(servicenow)),
            (Destination::Datadog, Box::new(datadog)),
            (Destination::Email, Box::new(email)),
            (Destination::Syslog, Box::new(syslog)),
            (Destination::OpenLineage, Box::new(openlineage)),
        ];
        run(targets, jobs)
    }
}

/// Sends a test message to each target.
pub(super) fn test(client: &Client, targets: &Targets) -> Result<Results, Failure> {
    send_now(client, targets, &Event::test(client.clock.wall()))
}

/// Sends an event to each target once, without a queue. A destination that takes no text gets its test.
pub(super) fn send_now(client: &Client, targets: &Targets, event: &Event) -> Result<Results, Failure> {
    let (now, id, http) = (client.clock.wall(), client::new_run(client)?.0, Http::default());
    let send = |destination, to: &Target| match destination {
        Destination::Webhook => webhook::post(&http, to, &event.clone().into(), None),
        Destination::Heartbeat => webhook::ping(&http, to),
        Destination::ServiceNow => Change::test(event).iter().try_for_each(|it| Instance::of(to)?.apply(&http, it)),
        Destination::Datadog => Agent::of(to)?.send_event(event),
        Destination::Email => Mailer::of(to)?.send_once(event.clone().into()),
        Destination::Syslog => Server::of(to)?.test(event),
        Destination::OpenLineage => RunEvent::test(id, now).iter().try_for_each(|it| Endpoint::of(to)?.post(&http, it)),
    };
    let job =
        |destination| -> (Destination, Job<'_>) { (destination, Box::new(move |to| Some(send(destination, to)))) };
    Ok(run(targets, Destination::ALL.map(job).into()))
}
