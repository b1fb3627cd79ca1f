//! Finds the sources on this host whose database is the target of a restore.

use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};

use super::Destination;
use crate::Client;

/// A source whose database is the target.
pub(super) struct TargetSource {
    pub(super) id: SourceId,
    pub(super) name: String,
    /// Whether the target is its name or URL. Otherwise the URL differs, for example in the login.
    pub(super) is_exact: bool,
}

/// The exact matches or, without any, the others. The source named `preferred` comes first. Nothing connects.
pub(super) fn find(client: &Client, to: &Destination<'_>, preferred: &str) -> Result<Vec<TargetSource>, Failure> {
    let Some(folder) = client.local_agent()? else { return Ok(Vec::new()) };
    let url = match to.named(client) {
        Some((_, Some(_))) => to.login(client).ok().map(|it| it.url.to_string()),
        _ => client.is_url(to.url).then(|| client.resolve_url(to.url).ok()).flatten(),
    };
    let wanted = url.as_deref().and_then(|url| database(client, url));
    let mut found = Vec::new();
    for it in folder.all().attempt(|| "can't read the agent's sources")?.into_values().flatten() {
        let is_exact = it.name == to.url || url.as_deref() == Some(&it.secrets.url);
        if is_exact || (wanted.is_some() && database(client, &it.secrets.url) == wanted) {
            found.push(TargetSource { id: it.facts.id, name: it.name, is_exact });
        }
    }
    if found.iter().any(|it| it.is_exact) {
        found.retain(|it| it.is_exact);
    }
    found.sort_by_key(|it| it.name != preferred);
    Ok(found)
}

/// The sources whose database has this address.
pub(super) fn at(client: &Client, place: &str) -> Result<Vec<SourceId>, Failure> {
    let Some(folder) = client.local_agent()? else { return Ok(Vec::new()) };
    let all = folder.all().attempt(|| "can't read the agent's sources")?.into_values().flatten();
    Ok(all.filter(|it| database(client, &it.secrets.url).as_deref() == Some(place)).map(|it| it.facts.id).collect())
}

/// A database's address without the login.
fn database(client: &Client, url: &str) -> Option<String> {
    Some(client.connector(url).ok()?.live_target(url, &client.connect_options(None)).ok()?.place())
}
