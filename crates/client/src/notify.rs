//! Tells other systems about problems, backups and restores.
//!
//! ```text
//!   status ────► alerts: new or over ─┬─► outbox: a queue for each ─► webhook, mail, Datadog, ServiceNow, OpenLineage
//!   audit log ─► backups, restores ───┘
//!
//!   audit log ─► syslog        status ─► Datadog's metrics, heartbeat        a running restore ─► ServiceNow
//! ```
//!
//! `up` checks every ten seconds on each coordinator host. A stopped room checks after each backup and restore. The URLs
//! and secrets stay on the host. A notification names sources and error codes, and never a record, a class or a connection.

mod activity;
mod address;
mod alerts;
mod datadog;
mod delivery;
mod destination;
mod email;
mod monitor;
mod openlineage;
mod outbox;
pub(crate) mod progress;
mod queue;
mod servicenow;
pub(crate) mod settings;
mod smtp;
mod syslog;
mod transport;
mod webhook;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub use alerts::Event;
pub use destination::Destination;
use monitor::Monitor;
use serde::Serialize;
use settings::{Target, Targets};
use strongroom_core::error::Code;

use crate::failure::{Attempt as _, Failure};
use crate::status::findings::Finding;
use crate::{Client, Location};

/// The directory of the settings and the state, within a room or a host's directory.
pub(crate) const DIRECTORY: &str = "notifications";
/// How long a check waits for the coordinator.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(8);

/// New values for a destination. Without any, it stays as it is.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    /// The destination.
    pub destination: Destination,
    /// Its URL, or `none` to remove it.
    pub url: Option<&'a str>,
    /// A file whose first line is its secret: the URL of a webhook or a heartbeat, and otherwise a password or a token.
    pub file: Option<&'a Path>,
}

/// Where this host sends notifications, without secrets.
#[derive(Serialize, schemars::JsonSchema)]
pub struct NotifyDocument {
    /// The webhook's server.
    pub webhook: Option<String>,
    /// The heartbeat's server.
    pub heartbeat: Option<String>,
    /// The URL of the ServiceNow instance.
    pub servicenow: Option<String>,
    /// The URL of the Datadog agent.
    pub datadog: Option<String>,
    /// The URL of the mail server, with the sender and the recipients.
    pub email: Option<String>,
    /// The URL of the syslog server.
    pub syslog: Option<String>,
    /// The URL that takes lineage events.
    pub openlineage: Option<String>,
    /// Whether the settings were saved, or the test was delivered; false for a plan.
    pub done: bool,
}

impl NotifyDocument {
    fn new(targets: &Targets, done: bool) -> Self {
        let [webhook, heartbeat, servicenow, datadog, email, syslog, openlineage] =
            Destination::ALL.map(|it| targets.get(it).map(|target| target.shown(it)));
        Self { webhook, heartbeat, servicenow, datadog, email, syslog, openlineage, done }
    }

    /// Each destination, with its URL if it is set.
    pub fn destinations(&self) -> impl Iterator<Item = (Destination, Option<&str>)> {
        let Self { webhook, heartbeat, servicenow, datadog, email, syslog, openlineage, .. } = self;
        let urls = [webhook, heartbeat, servicenow, datadog, email, syslog, openlineage].map(Option::as_deref);
        Destination::ALL.into_iter().zip(urls)
    }
}

/// Changes this host's settings. A new or changed destination gets a test message; if that fails, there is only a warning.
pub fn set(client: &Client, settings: &[Setting<'_>], is_plan: bool) -> Result<NotifyDocument, Failure> {
    if client.joined_host().is_some_and(|host| host.member_identity().is_none()) {
        let failure = Failure::new(Code::Usage, "this host has no coordinator member, so it sends no notifications");
        return Err(failure.advise("Run the command on the hosts that have the coordinator role."));
    }
    let before = Targets::of_host(client)?;
    let mut after = before.clone();
    for setting in settings {
        after.set(setting.destination, Target::updated(before.get(setting.destination), *setting)?);
    }
    if !is_plan {
        after.save(client)?;
        // A ping would tell the dead-man monitor that backups work.
        let changed = after.only(|it| it != Destination::Heartbeat && after.get(it) != before.get(it));
        for failure in send_tests(client, &changed, true)? {
            client.warn(format!("the test message was not delivered: {failure}"));
        }
    }
    Ok(NotifyDocument::new(&after, !is_plan))
}

/// Sends a test message to each destination, and pings the heartbeat.
pub fn test(client: &Client) -> Result<NotifyDocument, Failure> {
    let targets = require_targets(client)?;
    let failures = send_tests(client, &targets, false)?;
    if !failures.is_empty() {
        return Err(Failure::because(Code::NotificationFailed, "the test was not delivered", failures.join("; ")));
    }
    Ok(NotifyDocument::new(&targets, true))
}

/// Returns why tests failed. The others are reported if any failed, or if `reports_success` is set.
fn send_tests(client: &Client, targets: &Targets, reports_success: bool) -> Result<Vec<String>, Failure> {
    let (passed, failed): (Vec<_>, Vec<_>) =
        delivery::test(client, targets)?.into_iter().partition(|(_, it)| it.is_ok());
    for (destination, _) in passed.iter().filter(|_| reports_success || !failed.is_empty()) {
        client.observer.notice(&format!("A test message was sent to the {}.", destination.label()));
    }
    Ok(failed.into_iter().filter_map(|(_, result)| Some(result.err()?.why)).collect())
}

fn require_targets(client: &Client) -> Result<Targets, Failure> {
    Some(Targets::of_host(client)?).filter(Targets::is_configured).ok_or_else(|| {
        Failure::new(Code::NotFound, "this host has no destination for notifications")
            .advise("Set one: strongroom notify set --webhook URL. See docs/guides/notifications.md for the others.")
    })
}

/// Watches a cluster of stand-alone daemons, until the process is told to stop.
pub fn run(client: &Client) -> Result<(), Failure> {
    require_targets(client)?;
    if !client.is_cluster() {
        let failure = Failure::new(Code::Usage, "no cluster endpoint was given");
        return Err(failure.advise("Give --endpoint HOST:PORT. For a room, `strongroom up` sends the notifications."));
    }
    crate::connection::transport(client.identity().as_deref(), client)?;
    spawn(client.with_timeout(COORDINATOR_TIMEOUT))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.attempt(|| "failed to start the async runtime")?.block_on(async {
        let notify = strongroom_host::Notify::of_this_process();
        notify.ready();
        strongroom_host::notify::told_to_stop().await;
    });
    Ok(())
}

/// Starts to watch the cluster of this process's coordinator member, with that member's identity.
pub(crate) fn start_monitor(client: &Client, endpoint: String, identity: PathBuf) -> Result<(), Failure> {
    let mut client = client.with_timeout(COORDINATOR_TIMEOUT);
    client.location = Location { endpoints: vec![endpoint], identity: Some(identity), ..client.location };
    spawn(client)
}

/// The thread ends with the process. Its state is saved atomically, so it needs no shutdown.
fn spawn(client: Client) -> Result<(), Failure> {
    let monitor = Monitor::new(client)?;
    let thread = std::thread::Builder::new().name("notifications".to_owned());
    thread.spawn(move || monitor.run()).map(drop).attempt(|| "can't start the thread for notifications")
}

/// Whether this host has a destination.
pub(crate) fn is_configured(client: &Client) -> bool {
    Targets::of_host(client).is_ok_and(|targets| targets.is_configured())
}

/// Checks once, after a command in a stopped room. A failure is only a warning.
pub(crate) fn check_stopped_room(client: &Client) {
    if client.is_cluster() || !client.has_room() || !is_configured(client) {
        return;
    }
    match Monitor::new(client.with_timeout(COORDINATOR_TIMEOUT)).and_then(|mut monitor| monitor.check()) {
        Ok(warnings) => warnings.iter().for_each(|warning| client.warn(warning)),
        Err(failure) => client.warn(format!("no notification was sent: {}", failure.chain().join(": "))),
    }
}

/// A finding for each destination that did not get this host's latest notification.
pub(crate) fn delivery_problems(client: &Client) -> Vec<Finding> {
    let targets = Targets::of_host(client).unwrap_or_default();
    let errors = monitor::State::load(client).errors.into_iter().filter(|(it, _)| targets.get(*it).is_some());
    let finding = |(destination, error): (Destination, String)| {
        let what = format!("the {} did not get the latest one: {error}", destination.label());
        let next = "Check the URL, its secret and the network with `strongroom notify test`.";
        Finding::attention("notification_failed", "notifications".to_owned(), what, next)
    };
    errors.map(finding).collect()
}
