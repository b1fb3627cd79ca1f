//! Finds what a backup can't capture with this login, and what will get in the way of a restore.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity, SourceError};
use tokio_postgres::error::SqlState;

use super::catalog::Table;
use super::names::{class_name, qualified};
use super::session::Session;

/// What the login can't see. The condition on user mappings is that of the view `pg_user_mappings`.
const HIDDEN: &str = "
    SELECT format('user mapping for %I on server %I', u.usename, u.srvname),
        'its options (remote user and password) are hidden from this login and are not captured: back up as a superuser, '
            || 'or as the mapped role'
    FROM pg_user_mappings u JOIN pg_foreign_server s ON s.oid = u.srvid
    WHERE NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user)
        AND NOT (u.umuser = 0 AND pg_has_role(s.srvowner, 'USAGE'))
        AND NOT (u.usename = current_user AND (pg_has_role(s.srvowner, 'USAGE') OR has_server_privilege(s.oid, 'USAGE')))
    UNION ALL SELECT 'sequence ' || c.oid::regclass, 'belongs to the extension ' || e.extname
        || ' and is not captured, because this login may not read it. Run: '
        || format('GRANT SELECT ON SEQUENCE %s TO %I', c.oid::regclass, current_user)
    FROM pg_extension e JOIN pg_class c ON c.oid = ANY (e.extconfig)
    WHERE c.relkind = 'S' AND NOT (has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE'))
    ORDER BY 1";

/// The subscriptions that `pg_dump` leaves out with this login.
const UNREAD_SUBSCRIPTIONS: &str = "SELECT 'subscription ' || quote_ident(s.subname)
    FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid AND d.datname = current_database()
    WHERE NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) ORDER BY 1";

/// What a restore will skip, or may have to. The last branch lists constraints that the server checked once, with a
/// function that may answer differently by now.
const WARNINGS: &str = "
    SELECT 'extension pg_cron', 'can be created only in the database that cron.database_name names: restore '
        || 'into a new or empty database of that name, not with --over'
    FROM pg_extension WHERE extname = 'pg_cron'
    UNION ALL SELECT DISTINCT format('constraint %I on %s', k.conname, k.conrelid::regclass),
        'is not enforced, because its triggers are disabled: if rows violate it, a restore leaves it NOT VALID'
    FROM pg_trigger t JOIN pg_constraint k ON k.oid = t.tgconstraint AND k.contype = 'f' WHERE t.tgenabled = 'D'
    UNION ALL SELECT DISTINCT
        format('constraint %I on %s', k.conname, coalesce(nullif(k.conrelid, 0)::regclass::text, k.contypid::regtype::text)),
        'calls a function that is not immutable: if rows violate it by now, a restore leaves it NOT VALID'
    FROM pg_constraint k JOIN pg_depend d ON d.classid = 'pg_constraint'::regclass AND d.objid = k.oid
    JOIN pg_proc p ON d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid
    WHERE k.contype = 'c' AND k.convalidated AND k.conislocal AND p.provolatile <> 'i'
    ORDER BY 1";

/// What a restore adapts, or can do only with a superuser's help.
const NOTES: &str = "
    SELECT 'subscription ' || quote_ident(s.subname), 'is restored disabled, so that a copy pulls no changes'
    FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid AND d.datname = current_database()
    WHERE (SELECT rolsuper FROM pg_roles WHERE rolname = current_user)
    UNION ALL SELECT 'event trigger ' || quote_ident(evtname), 'only a superuser can restore it' FROM pg_event_trigger
    UNION ALL SELECT 'extension ' || quote_ident(e.extname),
        'is not trusted: a restore needs a superuser, or an empty database in which an administrator has installed it'
    FROM pg_extension e JOIN pg_available_extension_versions v ON v.name = e.extname AND v.version = e.extversion
    WHERE v.superuser AND NOT v.trusted AND e.extname <> 'plpgsql'
    ORDER BY 1";

/// The findings. Must be called inside a transaction.
pub(super) fn findings(leader: &mut Session, tables: &[Table]) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    for (sql, severity) in [(HIDDEN, Severity::Incomplete), (WARNINGS, Severity::Warning), (NOTES, Severity::Info)] {
        for row in leader.rows(sql, &[])? {
            findings.push(Finding { severity, subject: leader.text(&row, 0)?, message: leader.text(&row, 1)? });
        }
    }
    let unread = "pg_dump reads subscriptions only as a superuser: create it again after a restore";
    findings.extend(leader.texts(UNREAD_SUBSCRIPTIONS)?.into_iter().map(|it| Caveat::NotCaptured.finding(it, unread)));
    for table in tables.iter().filter(|table| table.plans_user_code && table.is_readable) {
        // Planning inlines the functions of the table's indexes, as building them does. `inspect` waits for no lock.
        let plan =
            format!("SET LOCAL lock_timeout TO 1; EXPLAIN SELECT FROM ONLY {}", qualified(&table.schema, &table.name));
        let state = leader.probe(&plan)?.and_then(|refusal| refusal.state);
        if matches!(state, Some(SqlState::UNDEFINED_FUNCTION | SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_OBJECT))
        {
            let message = "has an index whose function depends on search_path; PostgreSQL 17 and later can't build it. \
                           Fix the path with ALTER FUNCTION … SET search_path";
            findings.push(Finding::warning(class_name(&table.schema, &table.name), message));
        }
    }
    Ok(findings)
}
