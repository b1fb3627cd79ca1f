//! Restores a whole snapshot, or classes and records of one, into a database. Every restore is planned first.

pub mod after_restore;
mod audit;
mod conflict_labels;
#[doc(hidden)]
pub mod delta;
mod environment;
pub mod freeze;
pub mod full;
pub mod full_undo;
pub mod history;
mod id_log;
mod safety_snapshot;
pub mod partial;
pub mod preview;
mod plan_filter;
pub mod rescue_hint;
pub mod revert;
#[doc(hidden)]
pub mod series;
mod session;
pub mod set;
mod snapshot_run;
pub(crate) mod standby;
pub mod summary;
mod target_source;
pub mod tiers;
pub mod undo;
pub mod versions;
mod diagnosis;
mod adaptation;
mod advice;
mod later;
mod aftermath;
pub mod verify;
pub mod rescue;

use crate::installation::server_url::ServerUrl;
use crate::installation::write_login;
use std::path::Path;
use strongroom_repository::manifests::selector::steps_back;

pub use adaptation::AdaptationRequest;
pub use advice::conflict_advice;
pub use audit::review;
pub use session::{Approve, ConflictRule, PartialReport, Subject, conflicts, require_possible};
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use crate::Client;
use crate::installation::login::Login;
use crate::installation::secret::first_line_of_file;
use crate::sources::registration::fit_name;

const MASKED: &str =
    "the snapshot was masked at capture: it restores pseudonyms and blank secrets, not the original values";

/// The database that a restore writes to.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    /// Its URL; the name of a source whose URL and password this host has; or `SOURCE/DATABASE`, another database on
    /// that source's server.
    pub url: &'a str,
    /// A file whose first line is its password.
    pub password_file: Option<&'a Path>,
    /// Its password, if there is no such file.
    pub password: Option<&'a str>,
    /// The role to assume after logging in.
    pub role: Option<&'a str>,
    /// Its environment, unless it is a source that has one.
    pub environment: Option<&'a str>,
    /// Whether a snapshot may be restored into it if it is in another environment.
    pub may_cross_environments: bool,
}

impl Destination<'_> {
    /// The source that it names, and the other database on that source's server if it names one.
    fn named(&self, client: &Client) -> Option<(&str, Option<&str>)> {
        let (source, database) = self.url.split_once('/').map_or((self.url, None), |(it, other)| (it, Some(other)));
        let is_path = database.is_some_and(|it| it.is_empty() || it.contains('/') || source.starts_with('.'));
        (!client.is_url(self.url) && !is_path && fit_name(source).is_ok()).then_some((source, database))
    }

    /// The source that it names, alone or as `SOURCE/DATABASE`.
    #[doc(hidden)]
    pub fn source_name(&self, client: &Client) -> Option<&str> {
        self.named(client).map(|(source, _)| source)
    }

    /// A selector or a range in which `latest` is the newest snapshot of the source that this names, if it names one.
    #[doc(hidden)]
    pub fn own_latest(&self, client: &Client, selector: &str) -> Result<String, Failure> {
        let qualified = |end: &str| match self.source_name(client) {
            // A mistyped name is reported as a wrong target, not as a missing snapshot.
            Some(source) if steps_back(end).is_some() => self.login(client).map(|_| format!("{source}@{end}")),
            _ => Ok(end.to_owned()),
        };
        Ok(selector.split("..").map(qualified).collect::<Result<Vec<_>, _>>()?.join(".."))
    }

    /// The URL and the stored password. A password file takes precedence.
    fn login(&self, client: &Client) -> Result<Login, Failure> {
        let Some((source, database)) = self.named(client) else {
            let password = self.password_file.map(first_line_of_file).transpose()?;
            let password = password.or_else(|| self.password.map(|text| text.to_owned().into()));
            return Ok(Login { url: self.url.to_owned().into(), password, profile: String::new() });
        };
        let unknown = |failure: Failure| {
            let what = format!("{source} is neither a URL nor a source whose URL this host has");
            Failure::because(Code::Usage, what, failure).advise(
                "Give the target's URL, such as postgres://USER@HOST/DATABASE or sqlite:PATH. A source's name works on its \
                 agent's host.",
            )
        };
        let mut client = client.clone();
        client.location.agent = client.location.agent.or_else(|| client.location.from_agent.clone());
        let login = write_login::find(&client, source, self.password_file).map_err(unknown)?;
        let Some(database) = database else { return Ok(login) };
        let has_databases = client.connector(&login.url)?.database(&login.url).is_some();
        let url = ServerUrl::parse(&login.url).filter(|_| has_databases).ok_or_else(|| {
            Failure::new(Code::Usage, format!("{source} is not on a server that has other databases"))
                .advise("Give the target's URL, such as sqlite:PATH.")
        })?;
        Ok(Login { url: url.with_database(database).to_string().into(), ..login })
    }

    /// The target's URL without secrets.
    fn shown(&self, client: &Client) -> Result<String, Failure> {
        Ok(client.redact(&self.login(client)?.url))
    }

    /// The same in a form that depends on neither the directory nor the environment, to which an approval can be bound.
    fn resolved(&self, client: &Client) -> Result<String, Failure> {
        let url = self.login(client)?.url;
        let resolved = client.connector(&url)?.resolve(&url).attempt(|| "the target's URL is not valid")?;
        Ok(client.redact(&resolved))
    }

    /// The command that undoes a restore into it.
    fn undo_command(&self, client: &Client, restore: RestoreId) -> String {
        format!("strongroom restore --undo {} --to {}", text::short(restore), self.shell_word(client))
    }

    /// What follows `--to` in a suggested command: its URL or name, with the options that its login needs.
    #[doc(hidden)]
    pub fn shell_word(&self, client: &Client) -> String {
        let url = if client.is_url(self.url) { client.redact(self.url) } else { self.url.to_owned() };
        let file = self.password_file.map(|it| it.display().to_string());
        let options = [("--password-file", file.as_deref()), ("--role", self.role)];
        let options = options.into_iter().filter_map(|(name, value)| Some(format!(" {name} {}", text::quoted(value?))));
        std::iter::once(text::quoted(&url)).chain(options).collect()
    }

    fn open<T>(
        &self,
        client: &Client,
        open: impl FnOnce(&dyn Connector, &str, &ConnectOptions) -> Result<T, SourceError>,
    ) -> Result<T, Failure> {
        let Login { url, password, .. } = self.login(client)?;
        let connector = client.connector(&url)?;
        if self.role.is_some() && !connector.has_roles() {
            let failure = Failure::new(Code::Usage, format!("{} has no roles", client.redact(&url)));
            return Err(failure.advise("Leave --role out."));
        }
        let options = ConnectOptions { password, role: self.role.map(str::to_owned), ..client.connect_options(None) };
        open(connector, &url, &options).attempt(|| format!("the target {} can't be used", client.redact(&url)))
    }

    /// Whether it is a source of the agent on this host.
    pub fn is_source(&self, client: &Client) -> Result<bool, Failure> {
        Ok(target_source::find(client, self, "")?.iter().any(|source| source.is_exact))
    }

    /// Opens it for a full restore.
    fn target(&self, client: &Client) -> Result<Box<dyn Target>, Failure> {
        self.open(client, |connector, url, options| connector.target(url, options))
    }

    /// Opens it for reading.
    fn source(&self, client: &Client) -> Result<Box<dyn Source>, Failure> {
        self.open(client, |connector, url, options| connector.source(url, options))
    }

    /// Its address without the login, where the connector has such a form.
    fn place(&self, client: &Client) -> Result<String, Failure> {
        self.live(client).map(|target| target.place()).or_else(|_| self.resolved(client))
    }

    /// Opens it for a partial restore.
    fn live(&self, client: &Client) -> Result<Box<dyn LiveTarget>, Failure> {
        self.open(client, |connector, url, options| connector.live_target(url, options))
    }
}
