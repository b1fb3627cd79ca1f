//! Checks whether each source could be recovered now.

use std::collections::BTreeMap;

use strongroom_connector::WriteAccess;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::write_login;
use strongroom_operations::protect::status::model::Overview;

use super::Check;
use crate::readiness::{self, Advice};

const NAME: &str = "recovery";

/// One warning for each weakness, and one line for each source that has none. `reachable` are the sources that this run
/// has connected to.
pub(super) fn all(client: &Client, overview: &Overview, reachable: &[String]) -> Result<Vec<Check>, Failure> {
    let (mut checks, mut logins) = (Vec::new(), BTreeMap::new());
    for name in reachable {
        match write_login::verify(client, name) {
            Ok(access) => drop(logins.insert(name, access)),
            Err(failure) => {
                let message = format!("{name}: the login for writing does not work: {}", failure.chain().join(": "));
                checks.push(Check::warning(NAME, message, format!("Correct it: {}", write_login::set_command(name))));
            }
        }
    }
    readiness::check_key_copy(client)?;
    let advice = readiness::by_source(client, overview)?;
    let is_ready = |name: &String| {
        let is_protected = overview.sources.iter().any(|it| it.name == *name && it.protected && it.debt_ms == 0);
        is_protected && advice.iter().all(|it| !it.sources.is_empty() && !it.sources.contains(name))
    };
    // Only the host of a room can check all of it.
    for (name, access) in
        logins.into_iter().filter(|(name, _)| is_ready(name) && client.installation().defaults.has_owner)
    {
        let rest = "a copy and a key off this host, alerts, and a recent drill";
        let message = match access {
            WriteAccess::Allowed => format!("{name} has a login that may write, {rest}"),
            WriteAccess::ReadOnly(_) => format!("{name} has {rest}; a repair will ask for a login that may write"),
            _ => format!("{name} has {rest}; the right to write into it was not checked"),
        };
        checks.push(Check::ok(NAME, message));
    }
    checks.extend(advice.into_iter().map(|Advice { message, next, .. }| Check::warning(NAME, message, next)));
    Ok(checks)
}
