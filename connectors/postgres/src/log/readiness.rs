//! Lists the settings and grants that a server lacks for continuous protection.

use strongroom_connector::log::{Prerequisite, Readiness};
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::{replication, slot, stamp, tables};
use crate::LARGE_OBJECT_CLASS;
use crate::endpoint::{Endpoint, WantedServer};
use crate::session::Session;

/// A condition that prevents following. All fields are SQL expressions, in which `slot` is the slot's name.
#[derive(PartialEq, Eq)]
struct Rule {
    is_broken: &'static str,
    problem: &'static str,
    remedy: &'static str,
}

const PRIMARY: Rule = Rule {
    is_broken: "pg_is_in_recovery()",
    problem: "'the server is a standby'",
    remedy: "'Name the primary in the source''s URL, or list all hosts and add target_session_attrs=primary.'",
};

const WAL_LEVEL: Rule = Rule {
    is_broken: "current_setting('wal_level') <> 'logical'",
    problem: "format('wal_level is %s, and must be logical', current_setting('wal_level'))",
    remedy: "'ALTER SYSTEM SET wal_level = logical; -- then restart the server'",
};

const BOUNDED_WAL: Rule = Rule {
    is_broken: "current_setting('max_slot_wal_keep_size') = '-1'",
    problem: "'max_slot_wal_keep_size is unlimited, so WAL could fill the disk while the agent is stopped'",
    remedy: "'ALTER SYSTEM SET max_slot_wal_keep_size = ''10GB''; -- then run SELECT pg_reload_conf(); \
        If the setting can''t be changed, add unlimited_wal=allow to the source''s URL.'",
};

/// The reader's `application_name` is the slot's name.
const ASYNCHRONOUS: Rule = Rule {
    is_broken: "current_setting('synchronous_standby_names') ~* ('[*]|' || slot)",
    problem: "format('synchronous_standby_names is %L, so commits could wait for the backup',
        current_setting('synchronous_standby_names'))",
    remedy: "'List the real standbys by name in synchronous_standby_names, then reload the server.'",
};

const FREE_SLOT: Rule = Rule {
    is_broken: "(SELECT count(*) FROM pg_replication_slots WHERE slot_name <> slot)
        >= current_setting('max_replication_slots')::int",
    problem: "format('max_replication_slots is %s, and no slot is free', current_setting('max_replication_slots'))",
    remedy: "format('ALTER SYSTEM SET max_replication_slots = %s; -- then restart the server',
        current_setting('max_replication_slots')::int + 4)",
};

const FREE_SENDER: Rule = Rule {
    is_broken: "(SELECT count(*) FROM pg_stat_replication WHERE application_name <> slot)
        >= current_setting('max_wal_senders')::int",
    problem: "format('max_wal_senders is %s, and no WAL sender is free', current_setting('max_wal_senders'))",
    remedy: "format('ALTER SYSTEM SET max_wal_senders = %s; -- then restart the server',
        current_setting('max_wal_senders')::int + 4)",
};

/// Amazon RDS grants replication through a role.
const REPLICATION: Rule = Rule {
    is_broken: "NOT EXISTS (SELECT FROM pg_roles WHERE rolname = session_user AND (rolsuper OR rolreplication)
        OR rolname = 'rds_replication' AND pg_has_role(oid, 'MEMBER'))",
    problem: "'the login lacks the REPLICATION attribute'",
    remedy: "format(CASE WHEN to_regrole('rds_replication') IS NULL THEN 'ALTER ROLE %I REPLICATION;'
        ELSE 'GRANT rds_replication TO %I;' END, session_user)",
};

fn broken(
    session: &mut Session,
    endpoint: &Endpoint,
    slot: &str,
    rules: &[Rule],
) -> Result<Vec<Prerequisite>, SourceError> {
    let mut missing = Vec::new();
    let applies = |rule: &&Rule| **rule != BOUNDED_WAL || !endpoint.allows_unlimited_wal();
    for Rule { is_broken, problem, remedy } in rules.iter().filter(applies) {
        let sql = format!("SELECT {problem}, {remedy} FROM (VALUES ($1)) AS given (slot) WHERE {is_broken}");
        for row in session.rows(&sql, &[(&slot, Type::TEXT)])? {
            missing.push(Prerequisite { problem: session.text(&row, 0)?, remedy: session.text(&row, 1)? });
        }
    }
    Ok(missing)
}

/// The missing settings and grants.
pub(super) fn missing(
    session: &mut Session,
    endpoint: &Endpoint,
    slot: &str,
) -> Result<Vec<Prerequisite>, SourceError> {
    let rules = [PRIMARY, WAL_LEVEL, BOUNDED_WAL, ASYNCHRONOUS, FREE_SLOT, FREE_SENDER, REPLICATION];
    broken(session, endpoint, slot, &rules)
}

/// The settings under which an existing slot must be given up.
pub(super) fn hazards(
    session: &mut Session,
    endpoint: &Endpoint,
    slot: &str,
) -> Result<Vec<Prerequisite>, SourceError> {
    broken(session, endpoint, slot, &[PRIMARY, BOUNDED_WAL, ASYNCHRONOUS])
}

/// What the way in which the server is deployed means for its journal.
fn deployment_findings(session: &mut Session, endpoint: &Endpoint) -> Result<Vec<Finding>, SourceError> {
    let mut messages = Vec::new();
    if endpoint.allows_unlimited_wal()
        && !session.rows(&format!("SELECT WHERE {}", BOUNDED_WAL.is_broken), &[])?.is_empty()
    {
        messages.push(
            "has no limit on the WAL that the replication slot retains, so its disk can fill up while the agent is \
             stopped. Monitor its free space, and turn continuous protection off before a long stop"
                .to_owned(),
        );
    }
    if endpoint.addresses().len() > 1 && endpoint.wanted() == WantedServer::Any {
        messages
            .push("may become a standby. To follow a switchover, add target_session_attrs=primary to the URL".into());
    }
    messages.extend(slot::patroni_advice(session)?.map(|advice| format!("seems to be managed by Patroni. {advice}")));
    Ok(messages.into_iter().map(|message| Finding::warning("the server", message)).collect())
}

/// Fails if anything is missing.
pub(super) fn require(endpoint: &Endpoint, missing: &[Prerequisite]) -> Result<(), SourceError> {
    if missing.is_empty() {
        return Ok(());
    }
    let (problems, remedies): (Vec<_>, Vec<_>) = missing.iter().map(|it| (&*it.problem, &*it.remedy)).unzip();
    let error = SourceError::engine(Code::ContinuousNotReady, endpoint.to_string(), problems.join("; "));
    Err(error.advise(remedies.join("\n")))
}

/// Checks the settings and the plugin, from any database of the server.
pub(super) fn check_server(
    session: &mut Session,
    endpoint: &Endpoint,
    slot: &str,
) -> Result<Vec<Prerequisite>, SourceError> {
    let missing = missing(session, endpoint, slot)?;
    Ok(if missing.is_empty() { try_plugin(session)?.into_iter().collect() } else { missing })
}

/// Checks the settings, tries what no setting shows, and lists the tables that the log does not fully describe.
pub(super) fn check(session: &mut Session, endpoint: &Endpoint, slot: &str) -> Result<Readiness, SourceError> {
    let mut missing = missing(session, endpoint, slot)?;
    let exists = "SELECT FROM pg_replication_slots WHERE slot_name = $1";
    if missing.is_empty() && session.rows(exists, &[(&slot, Type::TEXT)])?.is_empty() {
        missing.extend(try_plugin(session)?);
        missing.extend(replication::connect(session, endpoint, slot).err().map(|error| Prerequisite {
            problem: format!("the replication connection failed: {error}"),
            remedy: "Connect to the server itself, not through a pooler or proxy.".into(),
        }));
    }
    missing.extend(stamp::read(session).err().map(|error| Prerequisite {
        problem: format!("the system catalogs can't be read: {}", without_subject(error)),
        remedy: "Grant the login SELECT on that catalog.".into(),
    }));
    let mut findings = tables::findings(session)?;
    findings.extend(deployment_findings(session, endpoint)?);
    if !session.rows("SELECT FROM pg_largeobject_metadata LIMIT 1", &[])?.is_empty() {
        findings.push(Finding::warning(LARGE_OBJECT_CLASS, tables::not_covered(tables::LARGE_OBJECTS)));
    }
    Ok(Readiness { missing, findings })
}

/// Loads the plugin by creating a temporary slot. The server does so before it waits for writers, so a timeout is fine.
fn try_plugin(session: &mut Session) -> Result<Option<Prerequisite>, SourceError> {
    let sql = "SET LOCAL lock_timeout TO 1; SELECT pg_drop_replication_slot(slot_name)
        FROM pg_create_logical_replication_slot('strongroom_check_' || pg_backend_pid(), 'test_decoding', true)";
    let Err(refusal) = session.try_batch(sql) else { return Ok(None) };
    let remedy = match refusal.state {
        Some(SqlState::LOCK_NOT_AVAILABLE | SqlState::QUERY_CANCELED) => return Ok(None),
        Some(SqlState::UNDEFINED_FILE) => "Install PostgreSQL's contrib package on the server.",
        Some(SqlState::INSUFFICIENT_PRIVILEGE) => {
            "Add test_decoding to output_plugin_libraries, then reload the server."
        }
        _ => return Err(refusal.error),
    };
    let problem = format!("the plugin test_decoding can't be loaded: {}", without_subject(refusal.error));
    Ok(Some(Prerequisite { problem, remedy: remedy.into() }))
}

fn without_subject(error: SourceError) -> String {
    match error {
        SourceError::Engine { message, .. } => message,
        other => other.to_string(),
    }
}
