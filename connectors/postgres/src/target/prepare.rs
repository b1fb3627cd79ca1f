//! Prepares a load: the roles, the database, its marker, and everything that must exist before the rows.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use strongroom_connector::source::SourceError;
use strongroom_connector::target::LoadPlan;
use strongroom_core::error::Code;

use super::clear::Inventory;
use super::create_table::Checks;
use super::load::PostgresLoad;
use super::locale::create_statement;
use super::location::Place;
use super::plan::Plan;
use super::pool::Pool;
use super::post_data::Deferred;
use super::publish::Site;
use super::routing::Routing;
use super::schedule::{Schedule, TargetFacts};
use super::statement::{Fallback, Runner, Statement};
use super::table::{Origin, TargetTable};
use super::{public_schema, state};
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::names::{class_name, quoted};
use crate::options::PostgresOptions;
use crate::session::Session;
use crate::{fingerprint, marker};

/// Settings of all sessions that load. Durability comes with publishing: a crash before it discards the place anyway.
const SETTINGS: &str = "SET default_transaction_read_only TO off; SET synchronous_commit TO off;\
    SET check_function_bodies TO off; SET maintenance_work_mem TO '256MB'; SET max_parallel_maintenance_workers TO 1";

/// Triggers stay silent, where the login may say so: rows are restored as they were, effects included.
const SILENT: &str = "SET session_replication_role TO replica";

/// Tables with their columns and how the server receives the columns' types; for a domain, those of the type below it.
/// For a table of an extension also the condition of its data rows, and whether the login can load and read them.
const TABLES: &str = "WITH RECURSIVE base (domain, oid) AS (
        SELECT oid, oid FROM pg_type
        UNION ALL SELECT b.domain, t.typbasetype FROM base b JOIN pg_type t ON t.oid = b.oid WHERE t.typtype = 'd')
    SELECT n.nspname, c.relname, a.attname, t.typreceive::text, c.oid, x.condition,
        x.condition IS NULL OR has_table_privilege(c.oid, 'INSERT') AND has_table_privilege(c.oid, 'SELECT')
            AND has_schema_privilege(n.oid, 'USAGE') AND NOT row_security_active(c.oid)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    LEFT JOIN (SELECT x.* FROM pg_extension e, unnest(e.extconfig, e.extcondition) AS x (config, condition)) x ON x.config = c.oid
    LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    LEFT JOIN base b ON b.domain = a.atttypid
    LEFT JOIN pg_type t ON t.oid = b.oid
    WHERE c.relkind = 'r' AND n.nspname !~ '^pg_' AND (a.attname IS NULL OR t.typtype <> 'd')";

/// Checks of domains whose result can change with time or with other tables.
const DOMAIN_CHECKS: &str = "SELECT k.contypid::regtype::text, quote_ident(k.conname), pg_get_constraintdef(k.oid)
    FROM pg_constraint k WHERE k.contype = 'c' AND k.contypid >= 16384 AND k.convalidated
        AND NOT EXISTS (SELECT FROM pg_depend x WHERE x.classid = 'pg_type'::regclass AND x.objid = k.contypid AND x.deptype = 'e')
        AND (pg_get_constraintdef(k.oid) ~ 'now[(]|CURRENT_|LOCALTIME' OR EXISTS (SELECT FROM pg_depend d
            WHERE d.classid = 'pg_constraint'::regclass AND d.objid = k.oid AND d.refclassid = 'pg_proc'::regclass))";

/// A session at the place that is loaded.
pub(super) fn session_at(place: &Endpoint) -> Result<Session, SourceError> {
    let mut session = Session::open(place, Side::Target)?;
    session.batch(SETTINGS)?;
    // A login without the right goes on with triggers that do not exist yet.
    let _ = session.try_batch(SILENT);
    Ok(session)
}

/// Makes the place and loads what must exist before the rows. On failure the place is removed again.
pub(super) fn begin(
    target: &Endpoint,
    options: &PostgresOptions,
    mut plan: Plan,
    load: &LoadPlan<'_>,
) -> Result<PostgresLoad, SourceError> {
    let at = plan.place.endpoint(target);
    plan.session.batch("SET default_transaction_read_only TO off")?;
    plan.findings = plan.roles.apply(&mut plan.session, &plan.contents.roles)?;
    if plan.place != Place::Direct {
        let create = create_statement(at.database(), &plan.database, plan.session.version());
        let next = "Create an empty database with a locale that the server has, and restore into it.";
        if let Err(error) = plan.session.batch(&create) {
            plan.roles.revert(&mut plan.session);
            return Err(error.advise(next));
        }
    }
    plan.session.close();
    let mut site = Site::new(target.clone(), at, plan.place.clone(), plan.roles.clone(), load.token);
    fill(&mut site, options, plan, load).inspect_err(|_| {
        // The first failure tells more than that of the clean-up, which the next plan finds.
        let _ = site.remove();
    })
}

fn fill(
    site: &mut Site,
    options: &PostgresOptions,
    plan: Plan,
    load: &LoadPlan<'_>,
) -> Result<PostgresLoad, SourceError> {
    let mut main = session_at(&site.at)?;
    site.inventory = Inventory::take(&mut main)?;
    let baseline = fingerprint::read(&mut main, plan.contents.dialect.encoding.is_some())?;
    let name = main.database()?;
    if site.place != Place::Direct && !plan.contents.database.schemas.iter().any(|schema| schema == "public") {
        // A login that does not own it leaves it.
        let _ = main.try_batch("DROP SCHEMA IF EXISTS public RESTRICT");
    }
    let mut schedule = Schedule::new(&plan.contents, &target_facts(&mut main, &plan)?, load.options);
    schedule.last.splice(0..0, database_statements(&name, &plan, load));
    if main.version() < public_schema::CLOSED_BY_DEFAULT_SINCE && !load.options.no_privileges {
        schedule.last.splice(0..0, public_schema::revocation(load.blobs));
    }
    mark(&mut main, site, &format!("restore {} of {}", load.token, load.facts.database))?;
    let runner = Arc::new(Runner::new(plan.contents.dialect.clone(), state::search_path(&plan.contents.database)));
    runner.log().notes.clone_from(&plan.findings);
    runner.run_all(&mut main, &std::mem::take(&mut schedule.before))?;
    schedule.checks.extend(defer_domain_checks(&mut main)?);
    let routing = Routing::find(&mut main, plan.sorts_differently())?;
    let tables = tables_of(&mut main, &mut site.inventory, &routing, load)?;
    require_tables(&site.at, &runner, &tables, load)?;
    let spare = main.spare_connections()?;
    let loaders = load.loaders.min(spare.div_ceil(2)).max(1);
    let lane = |_| {
        let mut lane = session_at(&site.at)?;
        // Generated columns and domains call the users' functions while rows are loaded.
        lane.batch(&format!("SET search_path TO {}", runner.search_path()))?;
        Ok(lane)
    };
    let lanes =
        (0..loaders).map(lane).map(|lane| lane.map(|it| Mutex::new(Some(it)))).collect::<Result<_, SourceError>>()?;
    let builders = (0..loaders.min(spare.saturating_sub(loaders))).map(|_| session_at(&site.at));
    Ok(PostgresLoad {
        pool: Mutex::new(Pool::new(builders.collect::<Result<_, _>>()?, &runner)),
        // Verification takes as many connections as the lanes had, and two more.
        deferred: Deferred::of(&schedule, spare >= 2 * loaders + 2),
        site: site.clone(),
        options: options.clone(),
        choices: load.options,
        main: Mutex::new(main),
        classes: load.classes.to_vec(),
        not_loaded: Mutex::default(),
        is_finished: false.into(),
        lanes,
        runner,
        tables,
        routing,
        schedule,
        baseline,
        login: plan.login.name,
        source_version: plan.source_version,
        contents: plan.contents,
    })
}

fn mark(main: &mut Session, site: &mut Site, remark: &str) -> Result<(), SourceError> {
    let refused =
        || SourceError::engine(Code::SourcePrivilege, site.at.to_string(), "the login may not create objects here");
    let mark = marker::possible(main)?.ok_or_else(refused)?;
    main.batch(&marker::create_statement(&mark, remark))?;
    site.unmark = format!("DROP {mark} RESTRICT;");
    let alter = format!("ALTER DATABASE {}", quoted(&main.database()?));
    // Only an owner may; without it the mark alone warns.
    if !matches!(site.place, Place::Staging { .. })
        && main.try_batch(&format!("{alter} SET default_transaction_read_only TO on")).is_ok()
    {
        site.unmark = format!("{} {alter} RESET default_transaction_read_only;", site.unmark);
    }
    Ok(())
}

fn target_facts(main: &mut Session, plan: &Plan) -> Result<TargetFacts, SourceError> {
    let mut facts = TargetFacts { login: plan.login.name.clone(), ..TargetFacts::default() };
    facts.schemas.extend(main.texts("SELECT nspname FROM pg_namespace")?);
    facts.extensions.extend(main.texts("SELECT extname FROM pg_extension")?);
    facts.tablespaces.clone_from(&plan.tablespaces);
    if plan.contents.extensions.iter().any(|extension| !facts.extensions.contains(&extension.name)) {
        for row in main.rows("SELECT name, version FROM pg_available_extension_versions", &[])? {
            facts.installable.insert((main.text(&row, 0)?, main.text(&row, 1)?));
        }
    }
    Ok(facts)
}

/// The properties of the database. In one that an administrator prepared, they are theirs to give.
fn database_statements(name: &str, plan: &Plan, load: &LoadPlan<'_>) -> Vec<Statement> {
    let mut statements = state::database(name, &plan.contents.database, load.options);
    let owner = &plan.contents.database.owner;
    if plan.place == Place::Direct {
        for statement in &mut statements {
            statement.is_optional = true;
        }
    } else if plan.database.owner != *owner && !load.options.no_owner {
        let sql = format!("ALTER DATABASE {} OWNER TO {};", quoted(name), quoted(owner));
        statements.push(Statement::new("owner of the database", sql));
    }
    statements
}

/// Drops the checks of domains that rows could fail, and returns the statements that add them again.
fn defer_domain_checks(main: &mut Session) -> Result<Vec<Checks>, SourceError> {
    let mut deferred = Vec::new();
    for row in main.rows(DOMAIN_CHECKS, &[])? {
        let (domain, name, check) = (main.text(&row, 0)?, main.text(&row, 1)?, main.text(&row, 2)?);
        let validate = format!("ALTER DOMAIN {domain} VALIDATE CONSTRAINT {name};");
        // The server can't validate a domain that is used in an array or a composite type: its checks stay.
        if main.try_batch(&format!("{validate} ALTER DOMAIN {domain} DROP CONSTRAINT {name}")).is_ok() {
            let sql = format!("ALTER DOMAIN {domain} ADD CONSTRAINT {name} {check};");
            let together = Statement::new(format!("constraint {name} on {domain}"), sql);
            let each = vec![Statement { fallback: Some(Fallback::NotValid(validate)), ..together.clone() }];
            deferred.push(Checks { together, each });
        }
    }
    Ok(deferred)
}

/// The tables that can take the rows of their classes.
fn tables_of(
    main: &mut Session,
    inventory: &mut Inventory,
    routing: &Routing,
    load: &LoadPlan<'_>,
) -> Result<BTreeMap<String, TargetTable>, SourceError> {
    let mut tables: BTreeMap<String, TargetTable> = BTreeMap::new();
    let mut installed = BTreeMap::new();
    for row in main.rows(TABLES, &[])? {
        let (schema, name) = (main.text(&row, 0)?, main.text(&row, 1)?);
        let class = class_name(&schema, &name);
        if !main.cell::<bool>(&row, 6)? {
            continue;
        }
        let table = tables.entry(class.clone()).or_default();
        if let Some(condition) = main.cell::<Option<String>>(&row, 5)? {
            let rows = format!("FROM ONLY {}.{} {condition}", quoted(&schema), quoted(&name));
            if inventory.has(main.cell(&row, 4)?) {
                table.origin = Origin::Extension { clear: None };
                installed.insert(class, rows);
            } else {
                table.origin = Origin::Extension { clear: Some(format!("DELETE {rows}")) };
            }
        } else if let Some(root) = routing.root_of(&class) {
            table.origin = Origin::Partition { root: root.to_owned() };
        }
        if let Some(column) = main.cell::<Option<String>>(&row, 2)? {
            table.receive.insert(column, main.cell(&row, 3)?);
        }
    }
    // Rows that the administrator put into an extension's table are theirs: the snapshot's are then not loaded.
    for (class, rows) in installed {
        if main.rows(&format!("SELECT {rows} LIMIT 1"), &[])?.is_empty() {
            inventory
                .deletions
                .push(format!("DO $$BEGIN DELETE {rows}; EXCEPTION WHEN insufficient_privilege THEN END$$"));
        } else {
            tables.remove(&class);
        }
    }
    let classes: BTreeMap<&String, _> = load.classes.iter().map(|class| (&class.name, &class.columns)).collect();
    tables.retain(|name, table| {
        classes.get(name).is_some_and(|columns| columns.iter().all(|column| table.receive.contains_key(&column.name)))
    });
    Ok(tables)
}

/// Ends the restore at once if a table of the snapshot's own can't be created in any form: its rows would be missing.
fn require_tables(
    at: &Endpoint,
    runner: &Runner,
    tables: &BTreeMap<String, TargetTable>,
    load: &LoadPlan<'_>,
) -> Result<(), SourceError> {
    let log = runner.log();
    for class in load.classes.iter().filter(|class| !tables.contains_key(&class.name)) {
        let (schema, name) = crate::parse_class_name(&class.name).unwrap_or_default();
        let subjects = [format!("schema {schema}"), format!("table {schema}.{name}")];
        if let Some(failed) = log.failed.iter().find(|failed| subjects.contains(&failed.statement.subject)) {
            let message =
                format!("the table {} can't be created, so its rows would be lost: {}", class.name, failed.reason);
            let next = "Grant the login CREATE on the database and on the table's schema, or restore as their owner (--role NAME).";
            return Err(SourceError::engine(Code::TargetFailed, at.to_string(), message).advise(next));
        }
    }
    Ok(())
}
