//! Reads the definitions of the current database with `SHOW CREATE`.

use std::collections::BTreeMap;

use strongroom_connector::source::Finding;

use super::{Context, Definitions, Kind, Object, rewrite};
use crate::catalog::{Table, TableKind};
use crate::failure::{Failure, number};
use crate::grants::Account;
use crate::session::{Session, TextRow};
use crate::{grants, marker, quote};

/// Reads the objects whose names are wanted. Findings name those that are unreadable or invalid.
pub(crate) fn read(
    session: &mut Session,
    tables: &[Table],
    is_wanted: impl Fn(&str) -> bool,
) -> Result<(Definitions, Vec<Finding>), Failure> {
    let database = session.value("SELECT DATABASE()")?;
    let sql = "SELECT default_collation_name FROM information_schema.schemata WHERE schema_name = ";
    let collation = session.value(&format!("{sql}{}", quote::text(&database)))?;
    let mut objects = list(session, &database, tables)?;
    let is_faulty = |it: &Object| {
        it.kind == Kind::Table && tables.iter().any(|table| table.fault.is_some() && table.name == it.name)
    };
    objects.retain(|object| is_wanted(&object.name) && !is_faulty(object));
    let grants = grants::read(session, &database)?;
    let mut reader = Reader {
        definitions: Definitions { database, collation, grants, ..Definitions::default() },
        findings: Vec::new(),
    };
    // Statements are returned in the character set in which they were created.
    session.execute("SET character_set_results = binary")?;
    let done = objects.into_iter().try_for_each(|object| {
        let label = object.label();
        let Err(failure) = reader.object(session, object) else { return Ok(()) };
        let message = format!("is not captured, because its definition can't be read: {}", failure.object_fault()?);
        reader.findings.push(Finding::incomplete(label, message));
        Ok::<_, Failure>(())
    });
    session.execute("SET character_set_results = utf8mb4")?;
    done?;
    order_views(&mut reader.definitions.objects);
    Ok((reader.definitions, reader.findings))
}

/// All objects without their statements, in the order of creation but for views. Triggers are in the order in which they fire.
pub(crate) fn list(session: &mut Session, database: &str, tables: &[Table]) -> Result<Vec<Object>, Failure> {
    let kind_of = |table: &Table| match table.kind {
        TableKind::Base | TableKind::Versioned => Kind::Table,
        TableKind::View => Kind::View,
        TableKind::Sequence => Kind::Sequence,
    };
    let tables = tables.iter().filter(|table| table.name != marker::TABLE);
    let mut names: Vec<(Kind, String)> = tables.map(|table| (kind_of(table), table.name.clone())).collect();
    let database = quote::text(database);
    let queries = [
        format!(
            "SELECT routine_type, routine_name FROM information_schema.routines WHERE routine_schema = {database} ORDER BY 2"
        ),
        format!(
            "SELECT 'TRIGGER', trigger_name FROM information_schema.triggers WHERE event_object_schema = {database} \
             ORDER BY event_object_table, CAST(action_timing AS CHAR), CAST(event_manipulation AS CHAR), action_order"
        ),
        format!("SELECT 'EVENT', event_name FROM information_schema.events WHERE event_schema = {database} ORDER BY 2"),
    ];
    let kinds = [Kind::Package, Kind::PackageBody, Kind::Function, Kind::Procedure, Kind::Trigger, Kind::Event];
    for sql in queries {
        for row in session.rows(&sql)? {
            names.extend(kinds.into_iter().find(|kind| kind.keyword() == row.text(0)).map(|kind| (kind, row.text(1))));
        }
    }
    names.sort_by_key(|(kind, _)| *kind);
    Ok(names.into_iter().map(|(kind, name)| Object { kind, name, sql: Vec::new(), context: None }).collect())
}

struct Reader {
    definitions: Definitions,
    findings: Vec<Finding>,
}

impl Reader {
    fn object(&mut self, session: &mut Session, mut object: Object) -> Result<(), Failure> {
        let kind = object.kind;
        let quoted = quote::name(&object.name);
        let rows = match session.rows(&format!("SHOW CREATE {} {quoted}", kind.keyword())) {
            Err(failure) if failure.is(&number::DENIED) => Vec::new(),
            shown => shown.map_err(|failure| failure.about(&object.label()))?,
        };
        let at = match kind {
            Kind::Table | Kind::Sequence | Kind::View => 1,
            Kind::Event => 3,
            _ => 2,
        };
        let Some((row, sql)) = rows.first().and_then(|row| Some((row, row.bytes(at).filter(|sql| !sql.is_empty())?)))
        else {
            let (own, login) = (quote::name(&self.definitions.database), Account::current(session)?);
            let needed = match kind {
                Kind::Table | Kind::Sequence | Kind::View => format!("SELECT, SHOW VIEW ON {own}.*"),
                Kind::Trigger | Kind::Event => format!("{} ON {own}.*", kind.keyword()),
                _ => "SELECT ON *.*".to_owned(),
            };
            let message = format!(
                "is not captured, because the login may not read its definition. Run: GRANT {needed} TO {login};"
            );
            self.findings.push(Finding::incomplete(object.label(), message));
            return Ok(());
        };
        let mut counter = None;
        object.sql = sql.to_vec();
        match kind {
            Kind::Table => (object.sql, counter) = rewrite::without_auto_increment(sql),
            Kind::Sequence => counter = Some(session.value(&format!("SELECT next_not_cached_value FROM {quoted}"))?),
            Kind::Trigger => object.sql = rewrite::unqualified_trigger(sql),
            Kind::View => self.findings.extend(invalid_view(session, &object)?),
            _ => {}
        }
        object.context = (!kind.holds_data()).then(|| context(row));
        self.definitions.counters.extend(counter.map(|next| (object.name.clone(), next)));
        self.definitions.objects.push(object);
        Ok(())
    }
}

/// Reports a view whose `SHOW CREATE` has just warned that it refers to something missing.
fn invalid_view(session: &mut Session, view: &Object) -> Result<Option<Finding>, Failure> {
    const INVALID: u16 = 1356;
    let message = "refers to a table, column or function that does not exist, so a restore can't create it";
    let is_invalid = session.warnings()?.iter().any(|(number, _)| *number == INVALID);
    Ok(is_invalid.then(|| Finding::warning(view.label(), message)))
}

fn context(row: &TextRow) -> Context {
    let setting = |name: &str| row.position(&[name]).map(|at| row.text(at));
    Context {
        sql_mode: setting("sql_mode"),
        character_set_client: setting("character_set_client"),
        collation_connection: setting("collation_connection"),
        database_collation: setting("Database Collation"),
        time_zone: setting("time_zone"),
    }
}

/// Moves each view behind the views that it selects from.
fn order_views(objects: &mut [Object]) {
    let views = objects.iter().filter(|object| object.kind == Kind::View);
    let mut waiting: BTreeMap<String, (Vec<String>, Object)> =
        views.map(|view| (view.name.clone(), (rewrite::relation_names(&view.sql), view.clone()))).collect();
    for slot in objects.iter_mut().filter(|object| object.kind == Kind::View) {
        let is_ready = |name: &&String| {
            waiting.get(*name).is_some_and(|(needs, _)| needs.iter().all(|it| it == *name || !waiting.contains_key(it)))
        };
        let next = waiting.keys().find(is_ready).or_else(|| waiting.keys().next()).cloned();
        if let Some((_, view)) = next.and_then(|name| waiting.remove(&name)) {
            *slot = view;
        }
    }
}
