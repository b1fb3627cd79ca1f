//! Checks a cluster: this host, the coordinator, the key, and each source as its agent sees it.

use std::collections::BTreeSet;

use strongroom_core::error::Code;

use super::checks::{clock, failed, inspected, tools};
use super::{Check, sockets};
use crate::coordinator::Coordinator;
use crate::failure::Failure;
use crate::remote::Need;
use crate::source::inspect::through_agent;
use crate::{Client, status, text};

/// Runs all checks.
pub(super) fn all(client: &Client) -> Vec<Check> {
    let mut checks = vec![clock(client), sockets::check()];
    if client.is_up_room() {
        checks.extend(tools(client));
    }
    checks.push(key(client));
    checks.extend(cluster(client).unwrap_or_else(|failure| vec![with_code("coordinator", &failure)]));
    checks
}

fn with_code(name: &'static str, failure: &Failure) -> Check {
    Check { code: Some(failure.code()), ..failed(name, failure) }
}

fn key(client: &Client) -> Check {
    match client.key_path() {
        Some(path) if path.is_file() || crate::keys::provider_url(&path).is_some() => {
            Check::ok("key", path.display().to_string())
        }
        Some(path) => {
            let failure = Failure::new(Code::WrongKey, format!("the key file {} does not exist", path.display()));
            with_code("key", &failure.advise("Give --key FILE, one of the files that `strongroom key create` made."))
        }
        None => Check::warning("key", "none is given, so agents report only error codes", "Give --key FILE."),
    }
}

fn cluster(client: &Client) -> Result<Vec<Check>, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let (overview, findings) = status::evaluate(client, &mut coordinator, None)?;
    let members = text::plural(overview.members.len() as u64, "member", "members");
    let mut checks = vec![Check::ok("coordinator", format!("{members}, leader term {}", overview.term))];
    let active = overview.depots.iter().filter(|depot| depot.state == "active").count() as u64;
    checks.push(match active {
        0 => Check::warning(
            "depots",
            "none is active",
            "Add one: strongroom agent token --for depot --region NAME --site NAME",
        ),
        _ => Check::ok("depots", format!("{active} active")),
    });
    checks.extend(
        findings.into_iter().map(|it| Check::warning("status", format!("{}: {}", it.about, it.message), it.next)),
    );
    let sources = coordinator.sources()?;
    if sources.is_empty() {
        checks.push(Check::warning("sources", "none is registered", "strongroom source add NAME URL"));
    }
    let mut unavailable = BTreeSet::new();
    for (name, row) in sources {
        let agent = row.facts.map(|facts| facts.agent).unwrap_or_default();
        // The timeout for an agent is spent once.
        let seen = if unavailable.contains(&agent) {
            Err(Failure::new(Code::AgentUnavailable, format!("the agent of {name} is not available")))
        } else {
            through_agent(client, &name, None, Need::Optional)
        };
        if seen.as_ref().is_err_and(|failure| failure.code() == Code::AgentUnavailable) {
            unavailable.insert(agent);
        }
        checks.push(seen.map_or_else(|failure| with_code("source", &failure), |seen| inspected(&name, &seen)));
    }
    Ok(checks)
}
