//! Sends notifications to a webhook, and pings a heartbeat URL.
//!
//! ```text
//!   status findings ─┐
//!                    ├─► alerts: what is new or over ─► outbox ─► webhook, with retries
//!   audit log ───────┘                                  no failure and no breach ─► heartbeat
//! ```
//!
//! `up` checks every ten seconds on each coordinator host. A stopped room checks after each backup and restore. The URLs
//! stay on the host. A notification names sources and error codes, and never a record, a class or a connection.

mod alerts;
mod delivery;
mod monitor;
pub(crate) mod settings;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub use alerts::Event;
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

/// A new value for the webhook or the heartbeat.
#[derive(Clone, Copy, Debug)]
pub enum Setting<'a> {
    /// Leave it as it is.
    Unchanged,
    /// This URL, or `none`.
    Url(&'a str),
    /// The URL on the first line of this file.
    File(&'a Path),
}

/// Where this host sends notifications. URLs are shown without their paths, which are secret.
#[derive(Serialize, schemars::JsonSchema)]
pub struct NotifyDocument {
    /// The webhook's server.
    pub webhook: Option<String>,
    /// The heartbeat's server.
    pub heartbeat: Option<String>,
    /// Whether the settings were saved, or the test was delivered; false for a plan.
    pub done: bool,
}

impl NotifyDocument {
    fn new(targets: &Targets, done: bool) -> Self {
        Self {
            webhook: targets.webhook.as_ref().map(Target::shown),
            heartbeat: targets.heartbeat.as_ref().map(Target::shown),
            done,
        }
    }
}

/// Changes this host's settings. A new webhook gets a test message; if that fails, there is only a warning.
pub fn set(
    client: &Client,
    webhook: Setting<'_>,
    heartbeat: Setting<'_>,
    is_plan: bool,
) -> Result<NotifyDocument, Failure> {
    if client.joined_host().is_some_and(|host| host.member_identity().is_none()) {
        let failure = Failure::new(Code::Usage, "this host has no coordinator member, so it sends no notifications");
        return Err(failure.advise("Run the command on the hosts that have the coordinator role."));
    }
    let before = Targets::of_host(client)?;
    let after = Targets {
        webhook: Target::updated("webhook", before.webhook.as_ref(), webhook)?,
        heartbeat: Target::updated("heartbeat", before.heartbeat.as_ref(), heartbeat)?,
    };
    if !is_plan {
        after.save(client)?;
        if let Some(target) = after.webhook.as_ref().filter(|_| after.webhook != before.webhook) {
            match delivery::Sender::new()?.post(target, &Event::test(client.clock.wall())) {
                Ok(()) => client.observer.notice("The webhook accepted a test message."),
                Err(error) => client.warn(format!("the test message was not delivered: {error}")),
            }
        }
    }
    Ok(NotifyDocument::new(&after, !is_plan))
}

/// Sends a test message to the webhook, and pings the heartbeat.
pub fn test(client: &Client) -> Result<NotifyDocument, Failure> {
    let (targets, sender) = (require_targets(client)?, delivery::Sender::new()?);
    let posted = targets.webhook.iter().try_for_each(|target| sender.post(target, &Event::test(client.clock.wall())));
    posted
        .and_then(|()| targets.heartbeat.iter().try_for_each(|target| sender.ping(target)))
        .map_err(|error| Failure::because(Code::NotificationFailed, "the test was not delivered", error))?;
    Ok(NotifyDocument::new(&targets, true))
}

fn require_targets(client: &Client) -> Result<Targets, Failure> {
    Some(Targets::of_host(client)?).filter(Targets::is_configured).ok_or_else(|| {
        Failure::new(Code::NotFound, "this host has no webhook and no heartbeat")
            .advise("Set them: strongroom notify set --webhook URL --heartbeat URL")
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

/// Whether this host has a webhook or a heartbeat.
pub(crate) fn is_configured(client: &Client) -> bool {
    Targets::of_host(client).is_ok_and(|targets| targets.is_configured())
}

/// Checks once, after a command in a stopped room. A failure is only a warning.
pub(crate) fn check_stopped_room(client: &Client) {
    if client.is_cluster() || !client.has_room() || !is_configured(client) {
        return;
    }
    match Monitor::new(client.with_timeout(COORDINATOR_TIMEOUT)).and_then(|mut monitor| monitor.check()) {
        Ok(None) => {}
        Ok(Some(error)) => client.warn(format!("a notification was not delivered, and will be retried: {error}")),
        Err(failure) => client.warn(format!("no notification was sent: {}", failure.chain().join(": "))),
    }
}

/// A finding if this host's latest notification was not delivered.
pub(crate) fn delivery_problem(client: &Client) -> Option<Finding> {
    let error = monitor::State::load(client).error().filter(|_| is_configured(client))?;
    let next = "Check the URL and the network with `strongroom notify test`; delivery is retried.";
    Some(Finding::attention("notification_failed", "notifications".to_owned(), error, next))
}
