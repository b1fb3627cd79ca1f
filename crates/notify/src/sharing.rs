//! Exchanges settings with the other coordinator hosts, through the leader's memory.

use std::time::Duration;

use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::notifications::{MemberReport, MemberReports, REPORT_BYTES_MAX};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::members::ask_leader;
use strongroom_operations::protect::status::notifications::exchange;

use crate::alerts::{Event, WARNING};
use crate::changes::{IF_UNEXPECTED, SENSITIVE_CHANGE};
use crate::destination::Destination;
use crate::routes::{RouteChange, Routes};
use crate::state::label;

/// How long a check waits for the coordinator.
pub(super) const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a command waits for the other hosts: two of their checks, and a margin.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(25);
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(500);

/// The members' reports; `None` if the caller is not a member, or the leader is too old.
pub(super) fn reports(coordinator: &mut Coordinator) -> Result<Option<MemberReports>, Failure> {
    Ok(exchange(coordinator, &[])?.filter(|it| it.is_member))
}

/// Merges the other hosts' settings into `routes`, and saves them. They are merged even if they can't be saved.
pub(super) fn receive(client: &Client, routes: &mut Routes, reports: &MemberReports) -> Result<(), Failure> {
    let others: Vec<Routes> =
        reports.members.values().filter_map(|it| serde_json::from_str(it.settings.as_ref()?).ok()).collect();
    let merge = |own: &Routes| others.iter().fold(own.clone(), Routes::merged);
    let merged = merge(routes);
    if merged != *routes {
        *routes = merged;
        *routes = Routes::update(client, |before, home| {
            let after = merge(&before);
            before.keep_replaced(&after, home).map(|()| after)
        })?;
        tracing::info!("received notification settings from another coordinator host");
    }
    Ok(())
}

/// Submits this host's report. A delivery state that is too large is left out, which risks duplicates only.
pub(super) fn publish(
    coordinator: &mut Coordinator,
    routes: &Routes,
    problem: Option<String>,
    delivery: Option<String>,
) -> Result<(), Failure> {
    let what = || "can't encode the notification report";
    let settings = Some(serde_json::to_string(routes).attempt(what)?);
    let report =
        MemberReport { version: routes.version(), is_configured: routes.is_configured(), problem, settings, delivery };
    let mut json = serde_json::to_vec(&report).attempt(what)?;
    if json.len() > REPORT_BYTES_MAX {
        json = serde_json::to_vec(&MemberReport { delivery: None, ..report }).attempt(what)?;
    }
    exchange(coordinator, &json).map(drop)
}

/// Saves changes on this host, and waits until every coordinator host has them. One that does not is named in a warning.
pub fn save(client: &Client, changes: &[RouteChange]) -> Result<(), Failure> {
    let before = Routes::of_host(client)?;
    let after = Routes::update(client, |routes, _| routes.changed(changes, client.clock.wall()))?;
    announce(client, changes, &before, &after)?;
    if client.has_scheduler()
        && client.installation().defaults.has_coordinator()
        && let Err(failure) = confirm(&client.with_timeout(COORDINATOR_TIMEOUT))
    {
        client.warn(format!(
            "the notification settings are saved on this host only, until `strongroom up` reaches the cluster: {}",
            failure.chain().join(": ")
        ));
    }
    Ok(())
}

/// Tells the earlier destinations that destinations have changed, so that nobody can silence them unnoticed.
fn announce(client: &Client, changes: &[RouteChange], before: &Routes, after: &Routes) -> Result<(), Failure> {
    let takes_text = |it| ![Destination::Heartbeat, Destination::ServiceNow, Destination::OpenLineage].contains(&it);
    for scope in changes.iter().map(|it| it.scope.as_str()).collect::<std::collections::BTreeSet<_>>() {
        let (old, new) = (before.resolved(scope), after.resolved(scope));
        let describe = |destination| match (old.get(destination), new.get(destination)) {
            (old, new) if old == new => None,
            (_, Some(new)) => Some(format!("the {} is now {}", label(scope, destination), new.server(destination))),
            (_, None) => Some(format!("the {} was removed", label(scope, destination))),
        };
        let differences: Vec<String> = Destination::ALL.into_iter().filter_map(describe).collect();
        if differences.is_empty() {
            continue;
        }
        let about = format!("host {}", strongroom_host::system::host_name());
        let message = format!("its notifications were changed: {}", differences.join("; "));
        let event = Event {
            kind: Some(SENSITIVE_CHANGE.to_owned()),
            next: Some(IF_UNEXPECTED.to_owned()),
            ..Event::new(WARNING, about, message, client.clock.wall())
        };
        for (_, result) in crate::delivery::send_now(client, &old.only(takes_text), &event)? {
            if let Err(failure) = result {
                client.warn(format!("an earlier destination was not told of this change: {}", failure.why));
            }
        }
    }
    Ok(())
}

fn confirm(client: &Client) -> Result<(), Failure> {
    let mut coordinator = Coordinator::for_status(client)?;
    let mut waiting = coordinator.read("can't list the members", ask_leader)?.members;
    if waiting.len() < 2 {
        return Ok(());
    }
    let timer = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let (timer, began) = (timer.attempt(|| "failed to start the async runtime")?, client.clock.monotonic());
    while client.clock.monotonic().since(began) < CONFIRMATION_TIMEOUT
        && let Some(reports) = exchange(&mut coordinator, &[])?
    {
        let version = Routes::of_host(client)?.version();
        waiting.retain(|it| reports.members.get(&it.member).is_none_or(|report| report.version != version));
        if waiting.is_empty() {
            client.observer.notice("Every coordinator host now uses these notification settings.");
            return Ok(());
        }
        timer.block_on(async { strongroom_platform::clock::pause(CONFIRMATION_INTERVAL).await });
    }
    let names: Vec<String> =
        waiting.into_iter().map(|it| if it.name.is_empty() { it.member } else { it.name }).collect();
    client.warn(format!(
        "these members have not confirmed the notification settings: {}. They receive them once they and the leader run this release's `strongroom up`",
        names.join(", ")
    ));
    Ok(())
}
