//! Predicts the definitions that this login, or this server, will not be able to restore.

use std::collections::BTreeSet;

use crate::postgres::endpoint::Endpoint;
use crate::source::{Finding, SourceError};
use crate::target::RestoreOptions;

use super::ddl::Entry;
use super::lexer::{has_words, tokens};
use super::place::Place;
use super::plan::Plan;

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

/// A warning for each object that will be skipped.
pub(super) fn skipped(
    plan: &mut Plan,
    endpoint: &Endpoint,
    options: RestoreOptions,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = extensions(plan, endpoint)?;
    let is_direct = plan.place == Place::Direct;
    let owned: BTreeSet<String> = plan.contents.entries().filter_map(owner_of).collect();
    for role in &plan.roles.out_of_reach {
        // An existing database keeps its owner.
        if !is_direct || owned.contains(role) || *role != plan.contents.database.owner {
            let login = &plan.login.name;
            let instead = if options.no_owner { "--no-privileges" } else { "--no-owner" };
            let message = format!(
                "will not get its objects, because {login} is not a member of it: grant that, or use {instead}"
            );
            findings.push(Finding::warning(format!("role {role}"), message));
        }
    }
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
    }
    Ok(findings)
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
            "will be skipped, with what depends on it: the server does not have it. Install its package first"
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
