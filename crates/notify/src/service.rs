//! Runs the monitor: in the background, or once after a command in a stopped room.

use std::path::PathBuf;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::connection;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::{Client, Location};

use crate::configure::require_routes;
use crate::monitor::Monitor;
use crate::routes::Routes;
use crate::sharing::{self, COORDINATOR_TIMEOUT};
use crate::state::MonitorState;

/// Watches a cluster of stand-alone daemons, until the process receives a stop signal.
pub fn run(client: &Client) -> Result<(), Failure> {
    if !is_configured(client) && !is_member(client) {
        require_routes(client)?;
    }
    if !client.has_scheduler() {
        let failure = Failure::new(Code::Usage, "no cluster endpoint was given");
        return Err(failure.advise("Give --endpoint HOST:PORT. For a room, `strongroom up` sends the notifications."));
    }
    connection::transport(client.identity().as_deref(), client)?;
    spawn(client.with_timeout(COORDINATOR_TIMEOUT))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.attempt(|| "failed to start the async runtime")?.block_on(async {
        let notify = strongroom_host::Notify::of_this_process();
        notify.ready();
        strongroom_host::notify::told_to_stop().await;
    });
    Ok(())
}

/// Whether the client has a member's identity, with which it receives the cluster's settings.
fn is_member(client: &Client) -> bool {
    let coordinator = Coordinator::for_status(&client.with_timeout(COORDINATOR_TIMEOUT));
    coordinator.and_then(|mut it| sharing::reports(&mut it)).is_ok_and(|reports| reports.is_some())
}

/// Starts to watch the cluster of this process's coordinator member, with that member's identity.
pub fn start_monitor(client: &Client, endpoint: String, identity: PathBuf) -> Result<(), Failure> {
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
    Routes::of_host(client).is_ok_and(|routes| routes.is_configured())
}

/// Checks once, after a command in a stopped room. A failure is only a warning.
pub fn check_stopped_room(client: &Client) {
    if client.has_scheduler() || !client.installation().exists || !is_configured(client) {
        return;
    }
    match Monitor::new(client.with_timeout(COORDINATOR_TIMEOUT)).and_then(|mut monitor| monitor.check()) {
        Ok(warnings) => warnings.iter().for_each(|warning| client.warn(warning)),
        Err(failure) => client.warn(format!("no notification was sent: {}", failure.chain().join(": "))),
    }
}

/// A finding for each destination that did not get this host's latest notification.
pub fn delivery_problems(client: &Client) -> Vec<Finding> {
    let errors = match Routes::of_host(client) {
        Ok(routes) => MonitorState::load(client).problems(&routes),
        Err(failure) if failure.code() == Code::NotificationFailed => vec![failure.chain().join(": ")],
        // Other users of this host may not read the settings.
        Err(_) => Vec::new(),
    };
    let finding = |what: String| {
        let next = "Check the URL, its secret and the network with `strongroom notify test`.";
        Finding::attention("notification_failed", "notifications".to_owned(), what, next)
    };
    errors.into_iter().map(finding).collect()
}
