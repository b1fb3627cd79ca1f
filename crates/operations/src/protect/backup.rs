//! Takes a snapshot of a source now. Backups encrypt to a public key, so they need no passphrase.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use crate::Client;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;
use crate::installation::coordinator::Coordinator;
use crate::read::profiles;
use crate::sources::{self, NewSource, local};

/// Takes a snapshot, and returns when it can be read.
pub fn backup(client: &Client, request: &BackupRequest<'_>) -> Result<BackupReport, Failure> {
    if let Some(profile) = request.profile {
        // An unusable profile is refused before a new source is registered.
        profiles::choice(profile)?;
    }
    let source = &source_name(client, request)?;
    client.installation().agents.backup(client, &BackupRequest { source, ..*request }, new_run(client)?)
}

/// The name of the requested source. A URL that this host's agent does not know is registered first.
fn source_name(client: &Client, request: &BackupRequest<'_>) -> Result<String, Failure> {
    let BackupRequest { source: given, password_file, .. } = *request;
    if !client.is_url(given) {
        return Ok(given.to_owned());
    }
    client.require_installation()?;
    let agent = client.local_agent()?.ok_or_else(|| {
        let what = format!("{} is a URL, which only the source's agent knows", client.redact(given));
        Failure::new(Code::Usage, what)
            .advise("Give the source's name (`strongroom source ls`), or --agent DIR on the agent's host.")
    })?;
    let (url, rows) = (client.resolve_url(given)?, Coordinator::look(client)?.sources()?);
    let stored: Vec<_> = rows.values().filter_map(|row| local::of_row(&agent, row).transpose()).collect();
    let at = |url: &str| stored.iter().flatten().find(|it| *it.secrets.url == url).map(|it| it.name.clone());
    // Release 0.1.0 stored URLs without the defaults from the environment.
    if let Some(name) = at(given).filter(|_| url != given) {
        let other = client.redact(&url);
        client.warn(format!(
            "this URL is registered as {name}, which is backed up; this environment would make it {other}"
        ));
        return Ok(name);
    }
    if let Some(name) = at(&url) {
        return Ok(name);
    }
    stored.iter().filter_map(|it| it.as_ref().err()).for_each(|failure| client.warn(failure.chain().join(": ")));
    let new =
        NewSource { name: None, url: given, password_file, profile: profiles::AUTO, host_group: None, keyring: None };
    let name = sources::registration::add(client, &new, None)?.source.source;
    client.observer.notice(&format!("Registered {} as {name}.", client.redact(&url)));
    Ok(name)
}
