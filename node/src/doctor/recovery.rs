//! Checks whether each source could be recovered now.

use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::source::write_login;
use strongroom_operations::status::model::Overview;

use super::Check;
use crate::readiness::{self, Advice};

const NAME: &str = "recovery";

/// One warning for each weakness, and one line for each source that has none. `reachable` are the sources that this run
/// has connected to.
pub(super) fn all(client: &Client, overview: &Overview, reachable: &[String]) -> Result<Vec<Check>, Failure> {
    let (mut checks, mut weak) = (Vec::new(), Vec::new());
    for name in reachable {
        if let Err(failure) = write_login::verify(client, name) {
            let message = format!("{name}: the login for writing does not work: {}", failure.chain().join(": "));
            checks.push(Check::warning(NAME, message, format!("Correct it: {}", write_login::set_command(name))));
            weak.push(name.clone());
        }
    }
    readiness::check_key_copy(client)?;
    let advice = readiness::by_source(client, overview)?;
    let is_ready = |name: &&String| {
        let is_protected = overview.sources.iter().any(|it| it.name == **name && it.protected && it.debt_ms == 0);
        is_protected
            && !weak.contains(name)
            && advice.iter().all(|it| !it.sources.is_empty() && !it.sources.contains(name))
    };
    // Only the host of a room can check all of it.
    for name in reachable.iter().filter(is_ready).filter(|_| client.installation().defaults.has_owner) {
        let message =
            format!("{name} has a login that may write, a copy and a key off this host, alerts, and a recent drill");
        checks.push(Check::ok(NAME, message));
    }
    checks.extend(advice.into_iter().map(|Advice { message, next, .. }| Check::warning(NAME, message, next)));
    Ok(checks)
}
