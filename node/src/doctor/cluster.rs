//! Checks the key, the coordinator, and each source as its agent sees it.

use std::collections::BTreeSet;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::agent_job::Need;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::secret;
use strongroom_operations::protect::status;
use strongroom_operations::sources::inspect::through_agent;

use super::Check;
use super::checks::{failed, inspected};
use crate::room::Room;

/// Runs all checks.
pub(super) fn all(client: &Client, room: Option<&Room>) -> Vec<Check> {
    let mut checks = vec![key(client)];
    checks.extend(cluster(client, room).unwrap_or_else(|failure| vec![with_code(client, "coordinator", &failure)]));
    checks
}

/// A failed check. Without daemons, it has the general exit code, as in earlier releases.
fn with_code(client: &Client, name: &'static str, failure: &Failure) -> Check {
    Check { code: client.has_scheduler().then(|| failure.code()), ..failed(name, failure) }
}

fn key(client: &Client) -> Check {
    match client.key_path() {
        Some(path) if path.is_file() || secret::provider_url(&path).is_some() => {
            Check::ok("key", path.display().to_string())
        }
        Some(path) if client.location.key.is_none() => Check::warning(
            "key",
            format!("the room's key {} is not on this host", path.display()),
            "Backups need no key. For a restore, give --key FILE.",
        ),
        Some(path) => {
            let failure = Failure::new(Code::WrongKey, format!("the key file {} does not exist", path.display()));
            with_code(
                client,
                "key",
                &failure.advise("Give --key FILE, one of the files that `strongroom key create` made."),
            )
        }
        None => Check::warning("key", "none is given, so agents report only error codes", "Give --key FILE."),
    }
}

fn cluster(client: &Client, room: Option<&Room>) -> Result<Vec<Check>, Failure> {
    let embedded = room.filter(|_| !client.has_scheduler());
    embedded.map(super::coordinator::require_consistent).transpose()?;
    let mut coordinator = Coordinator::for_status(client)?;
    let (overview, findings) = status::evaluate(client, &mut coordinator, None)?;

    let members = text::plural(overview.members.len() as u64, "member", "members");
    let mut checks = vec![Check::ok("coordinator", format!("{members}, leader term {}", overview.term))];
    let active = overview.depots.iter().filter(|depot| depot.state == "active").count() as u64;
    checks.push(match active {
        0 => Check::warning("depots", "none is active", "Add one: strongroom token --site SITE --roles depot"),
        _ => Check::ok("depots", format!("{active} active")),
    });
    checks.extend(
        findings.into_iter().map(|it| Check::warning("status", format!("{}: {}", it.about, it.message), it.next)),
    );
    let sources = coordinator.sources()?;
    if let Some(room) = room {
        checks.extend(super::coordinator::compare(room, &mut coordinator, overview.depots.len() > 1)?);
    }
    drop(coordinator);
    if sources.is_empty() {
        checks.push(Check::warning("sources", "none is registered", "strongroom source add NAME URL"));
    }
    let (mut unavailable, mut reachable) = (BTreeSet::new(), Vec::new());
    for (name, row) in sources.into_iter().filter(|(_, row)| !row.is_imported) {
        let agent = row.facts.map_or_default(|facts| facts.agent);
        // The timeout for an agent is spent once.
        let seen = if unavailable.contains(&agent) {
            Err(Failure::new(Code::AgentUnavailable, format!("the agent of {name} is not available")))
        } else if embedded.is_some() {
            strongroom_operations::sources::inspect::inspect(client, &name, None, None)
        } else {
            through_agent(client, &name, None, Need::Optional)
        };
        if seen.as_ref().is_err_and(|failure| failure.code() == Code::AgentUnavailable) {
            unavailable.insert(agent);
        }
        reachable.extend(seen.is_ok().then(|| name.clone()));
        checks.push(seen.map_or_else(|failure| with_code(client, "source", &failure), |seen| inspected(&name, &seen)));
    }
    let recovery = super::recovery::all(client, &overview, &reachable);
    checks.extend(recovery.unwrap_or_else(|it| vec![Check::warning("recovery", it.chain().join(": "), it.next())]));
    let exposure = super::exposure::all(client, &overview);
    checks.extend(exposure.unwrap_or_else(|it| vec![Check::warning("exposure", it.chain().join(": "), it.next())]));
    Ok(checks)
}
