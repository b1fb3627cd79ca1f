//! Changes and tests the destinations.

mod compat;

#[doc(hidden)]
pub use compat::set;
use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;

use crate::destination::Destination;
pub use crate::destination::Setting;
use crate::routes::{CLUSTER, RouteChange, Routes};
use crate::settings::{Target, Targets};
use crate::{delivery, sharing};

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

/// Changes the cluster's settings. A new or changed destination gets a test message; if that fails, there is only a warning.
/// `console` is a new address of the console that notifications link to.
pub fn set_with_console(
    client: &Client,
    settings: &[Setting<'_>],
    console: Option<&str>,
    is_plan: bool,
) -> Result<NotifyDocument, Failure> {
    set_in(client, CLUSTER, settings, console.map(crate::console::change).transpose()?, is_plan)
}

/// The same for a source's own recipients: a webhook, and mail addresses. The cluster's destinations still get its events.
pub fn set_for_source(
    client: &Client,
    source: &str,
    settings: &[Setting<'_>],
    is_plan: bool,
) -> Result<NotifyDocument, Failure> {
    // The recipients of a source that was removed can still be removed.
    if !Routes::of_host(client)?.sources().any(|it| it == source) {
        require_source(client, source)?;
    }
    set_in(client, source, settings, None, is_plan)
}

/// Fails unless the cluster has a source of this name.
pub fn require_source(client: &Client, source: &str) -> Result<(), Failure> {
    if Coordinator::look(client)?.sources()?.contains_key(source) {
        return Ok(());
    }
    let failure = Failure::new(Code::NotFound, format!("source `{}` does not exist", text::shown(source)));
    Err(failure.advise("List the sources: strongroom source ls"))
}

fn set_in(
    client: &Client,
    scope: &str,
    settings: &[Setting<'_>],
    console: Option<RouteChange>,
    is_plan: bool,
) -> Result<NotifyDocument, Failure> {
    let defaults = &client.installation().defaults;
    if defaults.site.is_some() && !defaults.has_coordinator() {
        let failure = Failure::new(Code::Usage, "this host has no coordinator member, so it sends no notifications");
        return Err(failure.advise("Run the command on a host that has the coordinator role."));
    }
    let (current, mut changes) = (Routes::of_host(client)?, Vec::from_iter(console));
    let mut targets = current.targets(scope);
    let update = if scope == CLUSTER { Target::updated } else { Target::updated_for_source };
    for setting in settings.iter().filter(|it| it.url.is_some() || it.file.is_some()) {
        let target = update(targets.get(setting.destination), *setting)?;
        targets.set(setting.destination, target.clone());
        changes.push(RouteChange { scope: scope.to_owned(), destination: setting.destination, target });
    }
    let before = current.resolved(scope);
    let after = current.changed(&changes, client.clock.wall())?.resolved(scope);
    if !is_plan {
        sharing::save(client, &changes)?;
        // A ping would tell the dead-man monitor that backups work.
        let to_test = after.only(|it| it != Destination::Heartbeat && after.get(it) != before.get(it));
        for failure in send_tests(client, &to_test, true)? {
            client.warn(format!("the test message was not delivered: {failure}"));
        }
    }
    Ok(NotifyDocument::new(&targets, !is_plan))
}

/// Sends a test message to each destination, and pings the heartbeat.
pub fn test(client: &Client) -> Result<NotifyDocument, Failure> {
    let routes = require_routes(client)?;
    let targets = routes.targets(CLUSTER);
    let mut failures = send_tests(client, &targets, false)?;
    for source in routes.sources() {
        let failed = send_tests(client, &routes.resolved(source), false)?;
        if failed.is_empty() {
            client.observer.notice(&format!("A test message was sent to the recipients of source {source}."));
        }
        failures.extend(failed.iter().map(|why| format!("source {source}: {why}")));
    }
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

pub(crate) fn require_routes(client: &Client) -> Result<Routes, Failure> {
    Some(Routes::of_host(client)?).filter(Routes::is_configured).ok_or_else(|| {
        Failure::new(Code::NotFound, "this host has no destination for notifications")
            .advise("Set one: strongroom notify set --webhook URL. See docs/guides/notifications.md for the others.")
    })
}
