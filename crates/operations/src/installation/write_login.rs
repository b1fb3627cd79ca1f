//! Finds and checks the login with which restores write into a source.
//!
//! In order, it is one that a person has typed for this command or session, the one that is stored for the source, or the
//! source's own.

use std::path::Path;
use std::time::Duration;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_agent_state::write_login::WriteLogin;
use strongroom_connector::WriteAccess;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use super::server_url::ServerUrl;
use crate::Client;
use crate::installation::login::Login;
use crate::installation::secret::{Secret, first_line_of_file};

/// How long a check waits for the server. Commands that only print advice must not hang with it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of a database without the login.
pub(crate) fn address(client: &Client, url: &str) -> String {
    let target = client.connector(url).ok().and_then(|it| it.live_target(url, &client.connect_options(None)).ok());
    target.map_or_else(|| client.redact(url), |it| it.place())
}

/// The stored login of a source, unless the source has moved to another database since it was saved.
pub fn stored(client: &Client, folder: &AgentFolder, source: &RegisteredSource) -> Result<Option<WriteLogin>, Failure> {
    let name = &source.name;
    let login = folder.write_login(name).attempt(|| format!("can't read the login for writing into {name}"));
    Ok(login
        .map_err(|it| it.advise(set_command(name)))?
        .filter(|it| it.source_address == address(client, &source.secrets.url)))
}

/// The command that stores a login for writing.
pub fn set_command(source: &str) -> String {
    format!("strongroom source set {} --write-url URL --write-password-file FILE", text::quoted(source))
}

pub(crate) fn login_of(stored: &WriteLogin, password_file: Option<&Path>) -> Result<Login, Failure> {
    let password = match password_file {
        Some(file) => Some(first_line_of_file(file)?),
        None => Login::password(stored.password_file.as_deref(), stored.password.clone().map(Secret::new).as_ref())?,
    };
    Ok(Login { url: stored.url.clone().into(), password, profile: String::new() })
}

/// The login with which to write into a source. A password file replaces its stored password.
pub(crate) fn find(client: &Client, name: &str, password_file: Option<&Path>) -> Result<Login, Failure> {
    if let Some((url, password)) = client.typed_login(name) {
        return Ok(Login { url, password, profile: String::new() });
    }
    if let Some((folder, source)) = local_source(client, name)
        && let Some(stored) = stored(client, &folder, &source)?
    {
        return login_of(&stored, password_file);
    }
    Login::find(client, name, password_file)
}

fn local_source(client: &Client, name: &str) -> Option<(AgentFolder, RegisteredSource)> {
    let folder = client.local_agent().ok()??;
    let source = folder.named(name).ok()??;
    Some((folder, source))
}

/// Asks the server whether a login may write.
fn check(client: &Client, login: &Login) -> Result<WriteAccess, Failure> {
    let what = || format!("can't check the privileges of {}", client.redact(&login.url));
    let (connectors, url) = (std::sync::Arc::clone(&client.connectors), login.url.clone());
    let options = client.connect_options(login.password.as_ref().map(|it| it.as_str()));
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let ask = move || sender.send(connectors.for_url(&url).and_then(|it| it.write_access(&url, &options))).is_ok();
    std::thread::Builder::new().spawn(ask).attempt(what)?;
    let silent = |_| Failure::because(Code::SourceUnreachable, what(), "the server did not answer in time");
    receiver.recv_timeout(CHECK_TIMEOUT).map_err(silent)?.attempt(what)
}

/// Whether a restore into a source of this host needs a login that a person must give. Connects to the source.
pub fn is_missing(client: &Client, name: &str) -> bool {
    let Some((folder, source)) = local_source(client, name).filter(|_| client.typed_login(name).is_none()) else {
        return false;
    };
    matches!(stored(client, &folder, &source), Ok(None))
        && matches!(Login::of(source).and_then(|own| check(client, &own)), Ok(WriteAccess::ReadOnly(_)))
}

/// Says how to give a login for writing, if the lack of one explains why a restore into a source has failed.
pub fn advise(client: &Client, name: &str, failure: Failure) -> Failure {
    if !matches!(failure.code(), Code::TargetFailed | Code::SourcePrivilege) || !is_missing(client, name) {
        return failure;
    }
    failure.advise(format!(
        "The login of {name} may only read. Run the command on a terminal, which asks for another, or store one: {}",
        set_command(name)
    ))
}

/// What follows `--to` in a printed command that writes into a source: its name, or else where to put a login.
pub fn target_words(client: &Client, name: &str) -> String {
    let url = || Some(ServerUrl::parse(&local_source(client, name)?.1.facts.url)?.with_user("WRITER").to_string());
    match is_missing(client, name).then(url).flatten() {
        Some(url) => format!("{} --password-file WRITER_PASSWORD_FILE", text::quoted(&url)),
        None => text::quoted(name),
    }
}

/// Checks a login that a person has typed, and keeps it in this client and its clones. Nothing is stored.
pub fn use_typed(client: &Client, name: &str, user: &str, password: Secret) -> Result<(), Failure> {
    let own = Login::find(client, name, None)?;
    let url = ServerUrl::parse(&own.url).ok_or_else(|| Failure::new(Code::Usage, format!("{name} has no logins")))?;
    let password = Some(password).filter(|it| !it.is_empty());
    let login = Login { url: url.with_user(user).to_string().into(), password, profile: String::new() };
    require_writable(client, &login)
        .map_err(|it| it.advise("Check the user name and the password, or give another login."))?;
    client.keep_typed_login(name, login.url, login.password);
    Ok(())
}

pub(crate) fn require_writable(client: &Client, login: &Login) -> Result<WriteAccess, Failure> {
    match check(client, login)? {
        WriteAccess::ReadOnly(grants) => {
            let failure = Failure::new(Code::TargetFailed, format!("{} may only read", client.redact(&login.url)));
            Err(failure
                .advise(format!("Give a login that may write. These statements create one: {}", grants.join(" "))))
        }
        access => Ok(access),
    }
}

/// Checks the login that a restore into a source would use, and remembers the result for `status`. A stored login that
/// may only read is an error.
pub fn verify(client: &Client, name: &str) -> Result<WriteAccess, Failure> {
    let Some((folder, source)) = local_source(client, name).filter(|(_, it)| !it.is_imported()) else {
        return Ok(WriteAccess::Unknown);
    };
    if let Some(stored) = stored(client, &folder, &source)? {
        return require_writable(client, &login_of(&stored, None)?);
    }
    let access = check(client, &Login::of(source)?)?;
    let is_read_only = matches!(access, WriteAccess::ReadOnly(_));
    if folder.is_read_only(name) != is_read_only {
        folder.set_read_only(name, is_read_only).attempt(|| format!("can't save the state of {name}"))?;
    }
    Ok(access)
}
