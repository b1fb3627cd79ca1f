//! Decides where a restore loads, and what it has to adapt. It writes nothing.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{LoadPlan, RestoreOptions};
use strongroom_core::error::Code;

use super::accounts::Accounts;
use super::{adapt, dialect, survey};
use crate::definitions::{Definitions, Kind, Object, rewrite};
use crate::endpoint::Endpoint;
use crate::failure::number;
use crate::lexer::tokens;
use crate::marker::{self, Stage};
use crate::place::Place;
use crate::privileges::Privileges;
use crate::server::Server;
use crate::session::Session;
use crate::staged::{self, Names};
use crate::{ENGINE, counters, grants, quote};

const SYSTEM_DATABASES: [&str; 4] = ["mysql", "sys", "information_schema", "performance_schema"];

/// The state of the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// It does not exist.
    Create,
    /// It is empty, or holds only an interrupted restore.
    InPlace,
    /// It holds data, so the restore loads a staging database.
    Replace,
    /// It holds data, and the restore loads it under temporary names.
    Overwrite,
}

impl Placement {
    pub(super) const fn replaces(self) -> bool {
        matches!(self, Self::Replace | Self::Overwrite)
    }
}

/// What a restore will do.
pub(super) struct RestorePlan {
    /// The snapshot's definitions, adapted to the target server.
    pub(super) definitions: Definitions,
    pub(super) placement: Placement,
    /// The database that is loaded.
    pub(super) loaded: String,
    pub(super) names: Names,
    pub(super) options: RestoreOptions,
    /// The database that keeps the replaced tables.
    pub(super) replaced: String,
    /// Staging databases of interrupted restores, which are dropped.
    pub(super) leftovers: Vec<String>,
    pub(super) accounts: Accounts,
    /// Whether the target server writes definitions as the source did.
    pub(super) is_same_series: bool,
    pub(super) findings: Vec<Finding>,
}

impl RestorePlan {
    /// An object of the definitions as it is created for loading.
    pub(super) fn as_loaded(&self, object: &Object) -> Object {
        let database = (!self.names.are_temporary()).then_some(self.loaded.as_str());
        self.names.apply(&self.definitions.prepared(object, database))
    }
}

/// Refuses a snapshot of another engine.
pub(super) fn require_engine(endpoint: &Endpoint, plan: &LoadPlan<'_>) -> Result<(), SourceError> {
    if plan.facts.engine == ENGINE {
        return Ok(());
    }
    let message = format!("the snapshot is of {}, and the target is MySQL or MariaDB", plan.facts.engine);
    Err(SourceError::engine(Code::Usage, endpoint.to_string(), message)
        .advise("Restore into the engine that the snapshot is of, or use `strongroom export --format jsonl`."))
}

/// Makes the plan. The session then holds a lock that keeps other restores out of this database.
pub(super) fn make(
    session: &mut Session,
    endpoint: &Endpoint,
    plan: &LoadPlan<'_>,
) -> Result<RestorePlan, SourceError> {
    let database = &endpoint.database;
    let refuse =
        |code, message: &str, next: &str| Err(SourceError::engine(code, endpoint.to_string(), message).advise(next));
    if SYSTEM_DATABASES.contains(&database.to_ascii_lowercase().as_str()) {
        return refuse(Code::Usage, "it is a system database", "Restore into a database with another name.");
    }
    let short: String = database.chars().filter(char::is_ascii_alphanumeric).take(20).collect();
    let prefix = format!("strongroom_{}_{:08x}_", short.to_ascii_lowercase(), crc32c::crc32c(database.as_bytes()));
    if session.value(&format!("SELECT GET_LOCK('{prefix}restore', 1)"))? != "1" {
        return refuse(Code::Busy, "another restore into it is running", "Wait for it to finish, or stop it.");
    }
    let mut findings = Vec::new();
    let mut placement = placement(session, endpoint, plan.over, &mut findings)?;
    let token: String = plan.token.chars().filter(char::is_ascii_alphanumeric).take(16).collect();
    let (staging, privileges) = (format!("{prefix}new_{token}"), Privileges::read(session)?);
    let mut needed = ["CREATE", "ALTER", "INSERT", "SELECT", "DROP"].into_iter();
    if let Some(missing) = needed.find(|privilege| !privileges.has(privilege, database)) {
        let (pattern, login) = (quote::name(&grants::escaped(database)), &privileges.login);
        let next = format!("Restore as an administrator, or first run: GRANT ALL ON {pattern}.* TO {login};");
        return refuse(Code::TargetFailed, &format!("the login lacks the {missing} privilege on the database"), &next);
    }
    let mut definitions = Definitions::from_blobs(plan.blobs)?;
    if placement == Placement::Replace {
        findings.extend(survey::losses(session, database, &definitions)?);
        findings.extend(resume(session, database, &mut definitions)?);
        if survey::is_replicated(session, database, &mut findings)? || !privileges.has("CREATE", &staging) {
            placement = Placement::Overwrite;
            let message = format!(
                "is loaded under the temporary names {}…, and its previous tables are then dropped",
                staged::PREFIX
            );
            findings.push(Finding::note(database, message));
        }
    }
    let (source, is_mariadb) = (Server::new(&plan.facts.engine_version), session.server.is_mariadb);
    let sequences = definitions.objects.iter().filter(|object| object.kind == Kind::Sequence && !is_mariadb);
    findings
        .extend(sequences.map(|it| Finding::warning(it.label(), "can't be restored, because MySQL has no sequences")));
    findings.extend(dialect::adapt(session, &source, &mut definitions)?);
    findings.extend(binlog_restriction(session, &privileges, &definitions)?);
    findings.extend(adapt::to_server(session, &mut definitions)?);
    findings.extend(program_findings(&definitions, database));
    let place = Place::read(session)?;
    findings.extend(place.role.target_finding(database));
    findings.extend(place.galera.iter().flat_map(|galera| galera.target_findings(&definitions)));
    let accounts = Accounts::plan(session, database, &mut definitions, plan.options, &mut findings)?;
    if definitions.database != *database && !definitions.grants.is_empty() {
        let message = format!("gets the grants of {}; --no-privileges leaves them out", definitions.database);
        findings.push(Finding::note(database, message));
    }
    Ok(RestorePlan {
        names: if placement == Placement::Overwrite {
            Names::temporary(&definitions, is_mariadb)
        } else {
            Names::default()
        },
        definitions,
        placement,
        loaded: if placement == Placement::Replace { staging } else { database.clone() },
        options: plan.options,
        replaced: format!("{prefix}old_{token}"),
        leftovers: leftovers(session, &prefix, &mut findings)?,
        accounts,
        is_same_series: source.name() == session.server.name(),
        findings,
    })
}

/// Takes over from a restore that was interrupted while it replaced the database, if there was one.
fn resume(
    session: &mut Session,
    database: &str,
    definitions: &mut Definitions,
) -> Result<Option<Finding>, SourceError> {
    if marker::read(session, database)?.is_none() {
        return Ok(None);
    }
    counters::inherit(session, database, definitions)?;
    let message = "was partly replaced by an interrupted restore. Its earlier contents may exist only in the safety copy or \
                   the database that the plan of that restore named";
    Ok(Some(Finding::warning(database, message)))
}

/// Warns if the server keeps a binlog, and therefore lets only privileged logins create functions and triggers.
pub(super) fn binlog_restriction(
    session: &mut Session,
    privileges: &Privileges,
    definitions: &Definitions,
) -> Result<Option<Finding>, SourceError> {
    let is_affected = definitions.objects.iter().any(|object| matches!(object.kind, Kind::Function | Kind::Trigger))
        && !privileges.has("SUPER", "")
        && session.value("SELECT @@log_bin AND NOT @@log_bin_trust_function_creators")? == "1";
    let message = "can't be created without SUPER while the server keeps a binlog. Restore as an administrator, or first \
                   run: SET GLOBAL log_bin_trust_function_creators = 1";
    Ok(is_affected.then(|| Finding::warning("functions and triggers", message)))
}

fn placement(
    session: &mut Session,
    endpoint: &Endpoint,
    may_replace: bool,
    findings: &mut Vec<Finding>,
) -> Result<Placement, SourceError> {
    let database = &endpoint.database;
    let mut note = |placement, message: &str| {
        findings.push(Finding::note(database, message));
        Ok(placement)
    };
    match session.select(database) {
        Err(failure) if failure.is(&[number::UNKNOWN_DATABASE]) => {
            return note(Placement::Create, "does not exist and will be created");
        }
        selected => selected?,
    }
    if marker::read(session, database)? == Some(Stage::Loading) {
        return note(Placement::InPlace, "holds an interrupted restore, which will be removed");
    }
    let name = quote::text(database);
    let count = session.value(&format!(
        "SELECT (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = {name}) \
              + (SELECT COUNT(*) FROM information_schema.routines WHERE routine_schema = {name}) \
              + (SELECT COUNT(*) FROM information_schema.events WHERE event_schema = {name})"
    ))?;
    if count == "0" {
        return note(Placement::InPlace, "is empty and will be loaded in place");
    }
    let holds = format!("holds tables, views, routines or events ({count} in all)");
    if !may_replace {
        return Err(SourceError::engine(Code::TargetNotEmpty, endpoint.to_string(), format!("it {holds}")));
    }
    let message = format!("{holds}, which will be replaced once the restore is verified");
    findings.push(Finding::warning(database, message));
    Ok(Placement::Replace)
}

/// The marked staging databases of this target. Others may hold data that is still needed, and are only reported.
fn leftovers(session: &mut Session, prefix: &str, findings: &mut Vec<Finding>) -> Result<Vec<String>, SourceError> {
    let mut marked = Vec::new();
    for row in
        session.rows(&format!("SHOW DATABASES LIKE {}", quote::text(&format!("{}%", grants::escaped(prefix)))))?
    {
        let name = row.text(0);
        if marker::read(session, &name)? == Some(Stage::Loading) {
            findings.push(Finding::note(&name, "was left by an interrupted restore and will be dropped"));
            marked.push(name);
        } else {
            findings.push(Finding::note(name, "was kept by an earlier restore. Drop it when you no longer need it"));
        }
    }
    Ok(marked)
}

/// Reports the events that will be disabled, and stored programs that would still use the source's database.
fn program_findings(definitions: &Definitions, target: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for object in definitions.objects.iter().filter(|object| !object.kind.holds_data() && object.kind != Kind::View) {
        if object.kind == Kind::Event && rewrite::disabled(&object.sql).is_some() {
            let event = quote::qualified(target, &object.name);
            let message =
                format!("it is restored disabled. When the application is ready, run: ALTER EVENT {event} ENABLE");
            findings.push(Caveat::Adapted.finding(object.label(), message));
        }
        let source = &definitions.database;
        let names_source =
            |pair: &[crate::lexer::Token<'_>]| matches!(pair, [name, dot] if dot.is(".") && name.text() == *source);
        if source != target && tokens(&object.sql).windows(2).any(names_source) {
            let message =
                format!("names the database {source} in its body, and will go on using that instead of {target}");
            findings.push(Finding::warning(object.label(), message));
        }
    }
    findings
}
