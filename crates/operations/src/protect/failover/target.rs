//! Selects the database into which this host restores a source that it takes over, and checks that it is ready.

use std::collections::BTreeSet;
use std::path::Path;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_connector::source::Severity;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::registry::Engine;
use strongroom_model::text;
use strongroom_proto::operators::v1::SourceRow;

use super::takeover::{Options, blocked};
use super::warm::WarmStandby;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{id_of, is_continuous, name};
use crate::installation::coordinator::topology::Topology;
use crate::read::profiles;
use crate::read::reader::SelectedSnapshot;
use crate::restore::Destination;
use crate::restore::full::{FullRequest, FullRestore};
use crate::sources::{NewSource, log, standby};

/// A login that is used for the restore of a move only, and is not saved.
#[derive(Clone, Copy, Debug)]
pub struct RestoreLogin<'a> {
    /// The URL of the source's new database, with that login.
    pub url: &'a str,
    /// A file with its password.
    pub password_file: Option<&'a Path>,
}

impl RestoreLogin<'_> {
    /// The target with this login. Any other database is refused, because backups would not read what was restored.
    pub(super) fn at(self, client: &Client, target: &StandbyTarget) -> Result<StandbyTarget, Failure> {
        let Self { url, password_file } = self;
        let details =
            NewSource { name: None, url, password_file, profile: profiles::AUTO, host_group: None, keyring: None };
        let given = standby::target_of(client, &details)?;
        let (found, expected) = (database(client, &given.url)?, database(client, &target.url)?);
        if found.is_some() && found == expected && address(&given.url) == address(&target.url) {
            return Ok(given);
        }
        let (found, expected) = (client.redact(&given.url), client.redact(&target.url));
        Err(Failure::new(Code::Usage, format!("--restore-url {found} is not another login for {expected}"))
            .advise("Write the same server and database in the same way, and change only the login. To move elsewhere, use --url."))
    }
}

/// The parts of a URL that select a host, a socket or a database. A connector's name for a server is not enough, because
/// it is the same for all local sockets with one port.
fn address(url: &str) -> BTreeSet<&str> {
    let (before, query) = url.split_once('?').unwrap_or((url, ""));
    let authority = before.split('/').nth(2).unwrap_or_default();
    let selects =
        |pair: &&str| ["host=", "hostaddr=", "socket=", "service=", "dbname="].iter().any(|it| pair.starts_with(it));
    query.split('&').filter(selects).chain(authority.rsplit('@').next()).collect()
}

/// The server and the name of the database at a URL, if the URL has both.
fn database<'u>(client: &Client, url: &'u str) -> Result<Option<(String, &'u str)>, Failure> {
    let connector = client.connector(url)?;
    let server = connector.server(url).attempt(|| format!("the URL {} is not valid", client.redact(url)))?;
    Ok(server.map(|server| (server, connector.default_name(url))).filter(|(_, name)| !name.is_empty()))
}

/// The result of checking a target.
pub struct Readiness {
    /// What would keep the application from working.
    pub problems: Vec<String>,
    /// A sentence that names what was not checked.
    pub unchecked: String,
}

/// The target of a source whose standby is this host's agent.
pub struct LocalStandby(StandbyTarget, SourceRow);

impl LocalStandby {
    /// The target that a failover would use. `None` on any other host than the standby's.
    pub fn of(client: &Client, source: &SourceRow) -> Result<Option<Self>, Failure> {
        let Some(folder) = client.agent_folder()? else { return Ok(None) };
        let topology = Topology::read(&mut Coordinator::look(client)?)?;
        let own = topology.agent(&folder.agent().to_string()).filter(|own| own.name == source.standby);
        own.map(|own| select(client, &folder, &own.name, source, None).map(|it| Self(it, source.clone()))).transpose()
    }

    /// Whether the target is the source's warm standby, which a failover may overwrite.
    #[doc(hidden)]
    pub fn is_warm(&self, client: &Client) -> Result<bool, Failure> {
        let (source, folder) = (id_of(&self.1)?, client.agent_folder()?);
        Ok(folder.is_some_and(|folder| WarmStandby::is_at(client, &folder, name(&self.1), source, &self.0)))
    }

    /// What would keep the application from working after a failover to a snapshot. Nothing is written.
    pub fn readiness(
        &self,
        client: &Client,
        selected: SelectedSnapshot,
        options: Options,
    ) -> Result<Readiness, Failure> {
        let mut readiness = readiness(client, selected, request(&self.0, options))?;
        readiness.problems.extend(journal_problems(client, &self.0, &self.1));
        Ok(readiness)
    }
}

/// What would keep a continuous source's journal from continuing at a target. A failed check is such a problem, so that
/// it stops no failover.
pub(super) fn journal_problems(client: &Client, target: &StandbyTarget, row: &SourceRow) -> Vec<String> {
    if !is_continuous(row) {
        return Vec::new();
    }
    let obstacles = id_of(row).and_then(|id| log::obstacles(client, target, id));
    obstacles.unwrap_or_else(|failure| vec![text::shown(&failure.chain().join(": "))])
}

/// The target: the given one, else the standby target, else the database that this host backed up before.
pub(super) fn select(
    client: &Client,
    folder: &AgentFolder,
    agent: &str,
    row: &SourceRow,
    given: Option<&NewSource<'_>>,
) -> Result<StandbyTarget, Failure> {
    let source = name(row);
    let former = folder.source(id_of(row)?).attempt(|| format!("can't read this host's state for {source}"))?;
    let former = former.map(|it| StandbyTarget {
        url: it.secrets.url.to_string(),
        password: it.secrets.password.as_ref().map(|text| text.to_string()),
        password_file: it.facts.password_file,
        profile: it.facts.profile,
    });
    let standby = standby::saved(folder, source)?;
    let known = if row.standby == agent { standby.or(former) } else { former.or(standby) };
    let profile = known.as_ref().map_or(profiles::AUTO, |it| &it.profile);
    let given = given.map(|given| standby::target_of(client, &NewSource { profile, ..*given })).transpose()?;
    let target = given.or(known).ok_or_else(|| {
        let next = format!("On this host, run: strongroom source set {source} --standby-url URL");
        blocked(format!("this host has no database for {source}"), next)
    })?;
    let engine = Engine::named(client.connector(&target.url)?.engine()).word();
    match &row.facts {
        Some(facts) if facts.engine != engine => {
            let what = format!("{source} is a {} source, but its target here is {engine}", facts.engine);
            Err(blocked(what, format!("Correct it: strongroom source set {source} --standby-url URL")))
        }
        _ => Ok(target),
    }
}

/// The restore into a target.
pub(super) fn request(target: &StandbyTarget, options: Options) -> FullRequest<'_> {
    let to = Destination {
        url: &target.url,
        password: target.password.as_deref(),
        password_file: target
            .password_file
            .as_deref()
            .filter(|it| strongroom_keys::is_vault_url(it))
            .map(AsRef::as_ref),
        role: None,
        environment: None,
        may_cross_environments: false,
    };
    FullRequest {
        to,
        replace: options.replace,
        loaders: None,
        options: options.restore,
        masking: None,
        ignores_app_version: true,
    }
}

/// Plans a restore, and describes what would keep the application from working after it.
pub(super) fn readiness(
    client: &Client,
    selected: SelectedSnapshot,
    request: FullRequest<'_>,
) -> Result<Readiness, Failure> {
    let findings = FullRestore::prepare(client, selected, request)?.readiness_problems()?;
    let mut unchecked = vec!["the application's own credentials and its path to the target".to_owned()];
    let mut problems = Vec::new();
    for finding in findings {
        if finding.severity == Severity::Info {
            unchecked.push(text::shown(&finding.message));
        } else {
            problems.push(text::shown(&format!("{}: {}", finding.subject, finding.message)));
        }
    }
    Ok(Readiness { problems, unchecked: format!("not checked: {}", unchecked.join("; ")) })
}
