//! Validates and saves the login with which restores write into a source.

use std::path::Path;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::write_login::WriteLogin;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use crate::Client;
use crate::installation::login::Login;
use crate::installation::stored_policy::KeyChange;
use crate::installation::write_login::{address, login_of, require_writable, set_command};
use crate::sources::NewSource;
use crate::sources::connection::Connection;

/// A new login for writing. What is not given stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteLoginUpdate<'a> {
    /// Its URL, or `none` to remove the login.
    pub url: Option<&'a str>,
    /// A file that holds its password.
    pub password_file: Option<&'a Path>,
}

/// A validated login for writing, and how it differs from the stored one.
pub struct WriteLoginChange {
    folder: AgentFolder,
    source: String,
    login: Option<WriteLogin>,
    /// The settings that change, without secrets.
    pub changes: Vec<KeyChange>,
    /// False if the new login has failed its test.
    pub works: bool,
}

impl WriteLoginChange {
    /// Validates the login of a source whose URL is, or will be, `source_url`. A login that does not work now is a
    /// warning, because it may be created later.
    pub fn plan(
        client: &Client,
        name: &str,
        source_url: Option<&str>,
        update: WriteLoginUpdate<'_>,
    ) -> Result<Self, Failure> {
        let folder = super::thresholds::local_agent(client, name, "the login for writing", source_url.is_some())?;
        let before = folder.write_login(name).ok().flatten();
        let login = match (update.url, &before) {
            (None, _) if update.password_file.is_none() => None,
            (Some("none"), _) => None,
            (None, None) => {
                let failure = Failure::new(Code::Usage, format!("{name} has no login for writing"));
                return Err(failure.advise(format!("Give its URL too: {}", set_command(name))));
            }
            (None, Some(before)) => Some(validated(client, name, source_url, &before.url, update.password_file)?),
            (Some(url), _) => Some(validated(client, name, source_url, url, update.password_file)?),
        };
        let failure =
            login.as_ref().and_then(|it| login_of(it, None).and_then(|it| require_writable(client, &it)).err());
        if let Some(failure) = &failure {
            client.warn(text::shown(&format!("a restore into {name} would fail now: {}", failure.chain().join(": "))));
        }
        let shown =
            |login: &Option<WriteLogin>| login.as_ref().map_or_else(|| "-".to_owned(), |it| client.redact(&it.url));
        let (key, before_text, after) = match (shown(&before), shown(&login)) {
            (old, new) if old == new => ("write_password", "(old)".to_owned(), "(new)".to_owned()),
            (old, new) => ("write_url", old, new),
        };
        let changes = (before != login).then(|| KeyChange { key: key.to_owned(), before: before_text, after });
        Ok(Self {
            folder,
            source: name.to_owned(),
            login,
            changes: changes.into_iter().collect(),
            works: failure.is_none(),
        })
    }

    /// Saves the login in the agent's directory.
    pub fn save(&self) -> Result<(), Failure> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let saved = self.folder.set_write_login(&self.source, self.login.as_ref());
        saved.attempt(|| format!("can't save the login for writing into {}", self.source))
    }
}

fn validated(
    client: &Client,
    name: &str,
    source_url: Option<&str>,
    url: &str,
    password_file: Option<&Path>,
) -> Result<WriteLogin, Failure> {
    let source_url = match source_url {
        Some(url) => client.resolve_url(url)?,
        None => Login::find(client, name, None)?.url.to_string(),
    };
    let details = NewSource { name: None, url, password_file, profile: "none", host_group: None, keyring: None };
    let Connection { url, password, password_file, .. } = Connection::of_new(client, &details)?;
    let [own, other] = [client.connector(&source_url)?, client.connector(&url)?];
    if own.engine() != other.engine() || own.database(&source_url) != other.database(&url) {
        let what = format!("{} is not the database of {name}, {}", client.redact(&url), client.redact(&source_url));
        return Err(Failure::new(Code::Usage, what).advise("Give --write-url the source's URL with another login."));
    }
    let (source_address, write_address) = (address(client, &source_url), address(client, &url));
    if source_address != write_address {
        client.warn(format!("{name} is read from {source_address}, and its restores will write into {write_address}"));
    }
    Ok(WriteLogin { url, password: password.map(|it| it.to_string()), password_file, source_address })
}
