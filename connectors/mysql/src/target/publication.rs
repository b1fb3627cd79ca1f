//! The last steps of a restore, once its tables have their final names.

use strongroom_connector::source::{Finding, Severity, SourceError};

use super::plan::RestorePlan;
use super::{accounts, definers, programs};
use crate::definitions::{Kind, Layout, Object, set_database_collation};
use crate::session::Session;
use crate::{marker, quote};

/// Corrects the names within tables that were staged, and creates the views and stored programs in the current database.
pub(super) fn redefine(
    session: &mut Session,
    target: &str,
    plan: &RestorePlan,
    staged: &[Object],
) -> Result<Vec<Finding>, SourceError> {
    let definitions = &plan.definitions;
    let objects = definitions.objects_for(Some(target));
    session.execute(set_database_collation(&definitions.collation))?;
    let loaded: Vec<Object> = definitions.objects.iter().map(|object| plan.as_loaded(object)).collect();
    let mut findings = run_all(session, target, &corrections(&objects, &loaded))?;
    for object in objects.iter().filter(|object| !object.kind.holds_data()) {
        let Some(refused) = programs::create(session, object, &definitions.collation)? else { continue };
        // The others are reported as differences already.
        if staged
            .iter()
            .any(|it| it.kind == object.kind && plan.names.original(&it.name).eq_ignore_ascii_case(&object.name))
        {
            let (reason, sql) = (refused.reason.unwrap_or_default(), refused.sql.unwrap_or_default());
            findings.push(Finding::incomplete(refused.object, format!("could not be created: {reason}. Run:\n{sql}")));
        }
    }
    Ok(findings)
}

/// Restores the grants, and removes the marker.
pub(super) fn open(session: &mut Session, target: &str, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let mut findings = accounts::grant(session, target, &plan.definitions.grants)?;
    let severity = if plan.options.no_privileges { Severity::Warning } else { Severity::Incomplete };
    findings.extend(definers::check(session, target, &plan.definitions, severity)?);
    marker::remove(session, target)?;
    Ok(findings)
}

/// Runs statements, and reports each that fails.
pub(super) fn run_all(
    session: &mut Session,
    target: &str,
    statements: &[Vec<u8>],
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    for statement in statements {
        let (refusal, sql) = (session.attempt(statement)?, String::from_utf8_lossy(statement));
        findings.extend(
            refusal.map(|reason| Finding::incomplete(target, format!("this statement failed: {sql}: {reason}"))),
        );
    }
    Ok(findings)
}

/// Reports a failure after the target was changed.
pub(super) fn interrupted(target: &str, error: &SourceError) -> Finding {
    Finding::incomplete(target, format!("the restore failed while it replaced the contents: {error}. Restore it again"))
}

/// Statements for what does not follow a renamed table: sequences in defaults, names of constraints, and merged tables.
pub(super) fn corrections(wanted: &[Object], loaded: &[Object]) -> Vec<Vec<u8>> {
    let mut statements = Vec::new();
    for (table, loaded) in
        wanted.iter().zip(loaded).filter(|(it, loaded)| it.kind == Kind::Table && it.sql != loaded.sql)
    {
        let parts = Layout::parse("", &table.sql).parts;
        // The server can't alter a MERGE table whose members were renamed. It has no rows of its own.
        if parts.iter().any(|part| part.has(&["UNION", "="])) {
            statements.extend([table.drop_statement().into_bytes(), table.sql.clone()]);
            continue;
        }
        let parts = parts.into_iter().zip(Layout::parse("", &loaded.sql).parts);
        let changes = parts.filter(|(part, loaded)| part.sql != loaded.sql).filter_map(|(part, loaded)| {
            let verb = match part.kind {
                "column" => "MODIFY ".to_owned(),
                "table" => String::new(),
                _ if part.own_name == loaded.own_name => return None,
                _ if part.has(&["FOREIGN", "KEY"]) => {
                    format!("DROP FOREIGN KEY {}, ADD ", quote::name(&loaded.own_name))
                }
                _ => format!("DROP CHECK {}, ADD ", quote::name(&loaded.own_name)),
            };
            Some([verb.into_bytes(), part.sql].concat())
        });
        let changes = changes.collect::<Vec<_>>().join(&b',');
        if !changes.is_empty() {
            statements.push([format!("ALTER TABLE {} ", quote::name(&table.name)).into_bytes(), changes].concat());
        }
    }
    statements
}
