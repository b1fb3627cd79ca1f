//! Validates, tests and changes the connection details of a source, which only its agent's host has.
//!
//! A change keeps the source's id, keys and checkpoint, so its history continues. The agent reads the details at the start
//! of each run, and needs no restart.

use std::path::Path;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::snapshot::profile::{is_masking, with_masking};
use strongroom_connector::source::Severity;
use strongroom_core::error::Code;
use strongroom_core::id::HostGroup;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ChangeSource, SourceFacts};

use super::{NewSource, registration};
use crate::Client;
use crate::installation::login::Login;
use crate::installation::schedule::Schedule;
use crate::installation::secret::{Secret, first_line_of_file, vault_url};
use crate::installation::source_url::host_group::host_group;
use crate::installation::stored_policy::KeyChange;
use crate::read::profiles;

/// Connection details whose form has been validated.
pub struct Connection {
    pub(crate) url: String,
    pub(crate) password: Option<Secret>,
    /// The absolute path of the file that the password came from.
    pub(crate) password_file: Option<String>,
    pub(crate) profile: String,
}

impl Connection {
    /// The connection details of a source that is being added.
    pub fn of_new(client: &Client, new: &NewSource<'_>) -> Result<Self, Failure> {
        Self {
            url: client.resolve_url(new.url)?,
            profile: profiles::remembered(new.profile)?,
            password: new.password_file.map(stored_password).transpose()?.flatten(),
            password_file: new.password_file.map(absolute),
        }
        .validated(client)
    }

    fn validated(self, client: &Client) -> Result<Self, Failure> {
        client.open_source(&self.url, &client.connect_options(self.password.as_ref().map(|text| text.as_str())))?;
        if is_masking(&self.profile) {
            crate::read::masking::require_maskable(client.connector(&self.url)?)?;
        }
        Ok(self)
    }

    pub(crate) fn login(&self) -> Result<Login, Failure> {
        let password = Login::password(self.password_file.as_deref(), self.password.as_ref())?;
        Ok(Login { url: self.url.clone().into(), password, profile: self.profile.clone() })
    }

    /// Connects, and warns of whatever a backup would miss or fail on. Returns whether it would run.
    pub fn test(&self, client: &Client, name: &str) -> bool {
        let problems: Vec<String> = match self.login().and_then(|login| login.inspect(client, None)) {
            Ok(report) => {
                for it in report.findings.iter().filter(|it| it.severity != Severity::Info) {
                    let effect = if it.severity == Severity::Incomplete { "be incomplete" } else { "warn" };
                    client.warn(text::shown(&format!(
                        "a backup of {name} would {effect}: {}: {}",
                        it.subject, it.message
                    )));
                }
                report.refusals.iter().map(|it| format!("({}): {}. {}", it.code, it.message, it.remedy)).collect()
            }
            Err(failure) => vec![format!("({}): {}. {}", failure.code(), failure.causes(), failure.next())],
        };
        for problem in &problems {
            client.warn(format!("a backup of {name} would fail now {}", text::shown(problem)));
        }
        problems.is_empty()
    }
}

/// The password in a file. One in Vault is only checked, because it is read again at each run.
fn stored_password(file: &Path) -> Result<Option<Secret>, Failure> {
    first_line_of_file(file).map(|password| vault_url(file).is_none().then_some(password))
}

fn absolute(path: &Path) -> String {
    let of_file = || std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string();
    vault_url(path).map_or_else(of_file, strongroom_keys::with_absolute_paths)
}

/// New connection details. What is not given stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionUpdate<'a> {
    /// The URL. The current one with its secrets hidden counts as unchanged.
    pub url: Option<&'a str>,
    /// A file that holds the password.
    pub password_file: Option<&'a Path>,
    /// Forget the stored password.
    pub no_password: bool,
    /// The profile.
    pub profile: Option<&'a str>,
    /// Whether the source is masked at capture.
    pub is_masked: Option<bool>,
    /// The host group.
    pub host_group: Option<&'a str>,
}

/// A validated change of a source's connection details.
pub struct ConnectionChange {
    folder: AgentFolder,
    source: RegisteredSource,
    /// What differs, without secrets.
    pub changes: Vec<KeyChange>,
}

impl ConnectionChange {
    /// Plans a change, and tests the new connection if anything differs.
    pub fn plan(
        client: &Client,
        folder: &AgentFolder,
        mut source: RegisteredSource,
        update: &ConnectionUpdate<'_>,
    ) -> Result<Self, Failure> {
        let (facts, secrets) = (&source.facts, &source.secrets);
        let url =
            update.url.filter(|url| *url != facts.url && **url != *secrets.url).map(|url| client.resolve_url(url));
        if url.is_some() {
            source.require_database().attempt(|| "can't change the URL")?;
        }
        let (password, password_file) = match update.password_file {
            Some(file) => (stored_password(file)?, Some(absolute(file))),
            None if update.no_password => (None, None),
            None => (secrets.password.clone(), facts.password_file.clone()),
        };
        let profile = update.profile.map_or_else(|| Ok(facts.profile.clone()), profiles::remembered)?;
        let profile =
            with_masking(&profile, update.is_masked.unwrap_or(is_masking(&profile) || is_masking(&facts.profile)));
        let url = url.unwrap_or_else(|| Ok(secrets.url.to_string()))?;
        let new = Connection { url, password, password_file, profile }.validated(client)?;
        let (before, after) = (client.connector(&secrets.url)?.engine(), client.connector(&new.url)?.engine());
        if before != after {
            let what = format!("the engine of {} can't change from {before} to {after}", source.name);
            return Err(Failure::new(Code::Usage, what).advise("Register the new system under another name."));
        }
        let group = new_host_group(client, folder, &source, &new.url, update.host_group)?;
        let changes = differences(client, &source, &new, group);
        if !changes.is_empty() && !source.is_imported() {
            new.test(client, &source.name);
        }
        let Connection { url, password, password_file, profile } = new;
        if url != *source.secrets.url {
            source.facts.url = client.redact(&url);
        }
        (source.facts.profile, source.facts.password_file, source.facts.host_group) = (profile, password_file, group);
        (source.secrets.url, source.secrets.password) = (url.into(), password);
        Ok(Self { folder: folder.clone(), source, changes })
    }

    /// The details after the change.
    pub fn connection(&self) -> Connection {
        let RegisteredSource { facts, secrets, .. } = &self.source;
        let (password, password_file) = (secrets.password.clone(), facts.password_file.clone());
        Connection { url: secrets.url.to_string(), password, password_file, profile: facts.profile.clone() }
    }

    /// Saves the details in the agent's directory.
    pub fn save(&self) -> Result<(), Failure> {
        self.folder.keep(&self.source).attempt(|| format!("can't save the source {}", self.source.name))
    }

    /// Moves the source to its new host group in the coordinator, if that has changed.
    pub fn announce(&self, schedule: &mut Schedule) -> Result<(), Failure> {
        let id = self.source.facts.id;
        let host_group = self.source.facts.host_group.unwrap_or(HostGroup(id.0)).0.to_vec();
        let Some(facts) = schedule.row.facts.clone().filter(|facts| facts.host_group != host_group) else {
            return Ok(());
        };
        let change = ChangeSource { source: id.0.to_vec(), facts: Some(SourceFacts { host_group, ..facts }) };
        let what = format!("the host group of {} was not changed", self.source.name);
        schedule.coordinator.execute(Command::ChangeSource(change), &what)
    }
}

/// The host group of a source's URL, when none is given.
pub fn derived_host_group(client: &Client, folder: &AgentFolder, url: &str) -> Result<Option<HostGroup>, Failure> {
    host_group(client.connector(url)?, url, None, "", &folder.ensure_host_key().attempt(|| "this host has no key")?)
}

/// The given host group. Without one, a source follows its server, unless it was put into a group by name.
fn new_host_group(
    client: &Client,
    folder: &AgentFolder,
    source: &RegisteredSource,
    url: &str,
    given: Option<&str>,
) -> Result<Option<HostGroup>, Failure> {
    let what = || format!("the keys of {} can't be used", source.name);
    if given.is_some() {
        let keyring = folder.keyring(source.facts.id).attempt(what)?;
        let keyring = keyring.ok_or_else(|| Failure::new(Code::Busy, what()).advise("Take a backup of it first."))?;
        let installation = registration::installation(client, folder, &keyring);
        return host_group(client.connector(url)?, url, given, &installation, &folder.ensure_host_key().attempt(what)?);
    }
    let follows_server = source.facts.host_group == derived_host_group(client, folder, &source.secrets.url)?;
    if follows_server { derived_host_group(client, folder, url) } else { Ok(source.facts.host_group) }
}

fn differences(client: &Client, old: &RegisteredSource, new: &Connection, group: Option<HostGroup>) -> Vec<KeyChange> {
    let text = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let hidden = |password: &Option<Secret>, word: &str| text(password.as_ref().map(|_| word.to_owned()));
    let short = |group: Option<HostGroup>| text(group.map(text::short));
    let (facts, secrets) = (&old.facts, &old.secrets);
    [
        ("url", *secrets.url != new.url, facts.url.clone(), client.redact(&new.url)),
        (
            "password",
            secrets.password != new.password,
            hidden(&secrets.password, "(old)"),
            hidden(&new.password, "(new)"),
        ),
        (
            "password_file",
            facts.password_file != new.password_file,
            text(facts.password_file.clone()),
            text(new.password_file.clone()),
        ),
        ("profile", facts.profile != new.profile, facts.profile.clone(), new.profile.clone()),
        ("host_group", facts.host_group != group, short(facts.host_group), short(group)),
    ]
    .into_iter()
    .filter(|(_, differs, ..)| *differs)
    .map(|(key, _, before, after)| KeyChange { key: key.to_owned(), before, after })
    .collect()
}
