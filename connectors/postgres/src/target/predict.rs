//! Predicts the definitions that this login, or this server, will not be able to restore.

use std::collections::BTreeSet;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::RestoreOptions;

use super::contents::Contents;
use super::ddl::{Entry, tablespace};
use super::lexer::{Token, has_words, tokens};
use super::location::Place;
use super::plan::Plan;
use crate::endpoint::Endpoint;
use crate::names::quoted;

/// Types of entries that only a superuser can create.
const SUPERUSER_KINDS: [&str; 10] = [
    "ACCESS METHOD",
    "EVENT TRIGGER",
    "FOREIGN DATA WRAPPER",
    "OPERATOR CLASS",
    "OPERATOR FAMILY",
    "PROCEDURAL LANGUAGE",
    "PUBLICATION TABLES IN SCHEMA",
    "SHELL TYPE",
    "TEXT SEARCH PARSER",
    "TEXT SEARCH TEMPLATE",
];

/// Types of entries that need a superuser if they have certain words.
const SUPERUSER_WORDS: [(&str, &[&str]); 7] = [
    ("CAST", &["WITHOUT", "FUNCTION"]),
    ("FUNCTION", &["LANGUAGE", "c"]),
    ("FUNCTION", &["LANGUAGE", "internal"]),
    ("FUNCTION", &["LEAKPROOF"]),
    ("PUBLICATION", &["FOR", "ALL", "TABLES"]),
    ("SUBSCRIPTION", &["CREATE"]),
    ("TYPE", &["INPUT", "="]),
];

/// A warning for each tablespace that the snapshot uses and the login can't.
pub(super) fn missing_tablespaces(contents: &Contents, usable: &BTreeSet<String>) -> Vec<Finding> {
    let used = contents.entries().flat_map(|entry| &entry.settings).filter_map(|setting| tablespace(setting));
    let message = "is missing or not accessible to this login, so its objects go to the default tablespace";
    let warning = |name| Caveat::Adapted.finding(format!("tablespace {name}"), message);
    used.collect::<BTreeSet<_>>().difference(usable).map(warning).collect()
}

/// A warning for each object that will be skipped.
pub(super) fn skipped(
    plan: &mut Plan,
    endpoint: &Endpoint,
    options: RestoreOptions,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = extensions(plan, endpoint)?;
    let is_direct = plan.place == Place::Direct;
    findings.extend(lost_owners(plan, options));
    if plan.login.is_superuser {
        return Ok(findings);
    }
    let verb = if plan.login.is_managed_administrator { "may" } else { "will" };
    for entry in plan.contents.entries().filter(|entry| needs_superuser(entry)) {
        findings.push(Finding::warning(entry.subject(), format!("{verb} be skipped: creating it needs a superuser")));
    }
    if is_direct {
        let closed = "SELECT nspname FROM pg_namespace WHERE NOT has_schema_privilege(oid, 'CREATE')";
        for schema in plan.session.texts(closed)? {
            let is_needed =
                plan.contents.entries().any(|entry| entry.kind != "ACL" && entry.schema.as_ref() == Some(&schema));
            let message = format!("will lack its objects, because {} has no CREATE privilege on it", plan.login.name);
            findings.extend(is_needed.then(|| Finding::warning(format!("schema {schema}"), message)));
        }
    } else {
        let is_granted = if plan.session.version() < 15 { "false" } else { "has_parameter_privilege(name, 'SET')" };
        let restricted = format!("SELECT name FROM pg_settings WHERE context LIKE 'superuser%' AND NOT {is_granted}");
        let settings: Vec<_> = plan.contents.database.settings.iter().flat_map(|it| &it.settings).collect();
        for name in plan.session.texts(&restricted)? {
            let is_set = settings.iter().any(|setting| setting.split_once('=').is_some_and(|(key, _)| key == name));
            let message = format!("{verb} be skipped: setting it needs a superuser");
            findings.extend(is_set.then(|| Finding::warning(format!("database setting {name}"), message)));
        }
    }
    Ok(findings)
}

/// A warning for each role to which the login can't give its objects.
pub(super) fn lost_owners(plan: &Plan, options: RestoreOptions) -> Vec<Finding> {
    let owned: BTreeSet<String> = plan.contents.entries().filter_map(owner_of).collect();
    // An existing database keeps its owner.
    let is_needed =
        |role: &&String| plan.place != Place::Direct || owned.contains(*role) || **role != plan.contents.database.owner;
    let login = &plan.login.name;
    let instead = if options.no_owner { "--no-privileges" } else { "--no-owner" };
    let warning = |role: &String| {
        let sql = format!("GRANT {} TO {};", quoted(role), quoted(login));
        let message =
            format!("will not own its objects, because {login} is not a member of it: use {instead}, or run: {sql}");
        Finding::warning(format!("role {role}"), message)
    };
    plan.roles.out_of_reach.iter().filter(is_needed).map(warning).collect()
}

/// The owner that an entry sets, other than of schema `public`, which every target has already.
fn owner_of(entry: &Entry) -> Option<String> {
    let statement = entry.split_owner().1.filter(|_| entry.kind != "SCHEMA" || entry.name != "public")?;
    tokens(statement).iter().nth_back(1).map(|role| role.name().into_owned())
}

fn needs_superuser(entry: &Entry) -> bool {
    let mut rules = SUPERUSER_WORDS.iter().filter(|(kind, _)| *kind == entry.kind);
    SUPERUSER_KINDS.contains(&entry.kind.as_str()) || rules.any(|(_, words)| has_words(&tokens(&entry.body), words))
}

/// Extensions that the target has in another schema than the snapshot's definitions name.
pub(super) fn misplaced_extensions(plan: &mut Plan) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    let installed = "SELECT extname, nspname FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace";
    for row in plan.session.rows(installed, &[])? {
        let (name, schema) = (plan.session.text(&row, 0)?, plan.session.text(&row, 1)?);
        let entry = plan.contents.entries().find(|entry| entry.kind == "EXTENSION" && entry.name == name);
        let all = entry.map_or_default(|entry| tokens(&entry.body));
        let wanted = all.iter().skip_while(|token| !token.is("SCHEMA")).nth(1).map(Token::name);
        if let Some(wanted) = wanted.filter(|wanted| *wanted != schema) {
            let message = format!(
                "is installed in the schema {schema}, so definitions that use it in {wanted} will be skipped. First \
                 run: ALTER EXTENSION {} SET SCHEMA {}",
                quoted(&name),
                quoted(&wanted)
            );
            findings.push(Finding::warning(format!("extension {name}"), message));
        }
    }
    Ok(findings)
}

fn extensions(plan: &mut Plan, endpoint: &Endpoint) -> Result<Vec<Finding>, SourceError> {
    let session = &mut plan.session;
    let installed =
        if plan.place == Place::Direct { session.texts("SELECT extname FROM pg_extension")? } else { Vec::new() };
    let available = session.texts("SELECT name FROM pg_available_extensions")?;
    let trusted = session.texts("SELECT name FROM pg_available_extension_versions WHERE trusted OR NOT superuser")?;
    let cron_database = session.texts("SELECT setting FROM pg_settings WHERE name = 'cron.database_name'")?.pop();
    let loaded = plan.place.endpoint(endpoint);
    let mut findings = Vec::new();
    for name in
        plan.contents.extensions.iter().map(|extension| &extension.name).filter(|name| !installed.contains(name))
    {
        let message = if !available.contains(name) {
            "will be skipped, with its dependent objects: it is not available on the server. Install its package first"
        } else if name == "pg_cron" && cron_database.as_deref() != Some(loaded.database()) {
            "will be skipped, with its jobs: restore into a new or empty database that cron.database_name names"
        } else if !plan.login.is_superuser && !trusted.contains(name) && name != "plpgsql" {
            "needs a superuser, and is skipped without one: restore into an empty database in which it is installed"
        } else {
            continue;
        };
        findings.push(Finding::warning(format!("extension {name}"), message));
    }
    Ok(findings)
}
