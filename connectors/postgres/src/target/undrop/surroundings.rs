//! Keeps the target's default privileges and triggers from changing what is re-created.

use strongroom_connector::source::SourceError;
use strongroom_connector::undrop::{Dropped, Script, Statement};

use crate::names::{literal, parse_class_name, qualified, quoted};
use crate::session::Session;

const DEFAULT_GRANTEES: &str = "SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
    FROM pg_catalog.pg_default_acl d, pg_catalog.aclexplode(d.defaclacl) a
    WHERE pg_catalog.pg_get_userbyid(d.defaclrole) = current_user AND a.grantee <> d.defaclrole ORDER BY 1";

/// The roles that get privileges on what the login creates, as a list for `REVOKE`.
pub(super) fn default_grantees(session: &mut Session) -> Result<String, SourceError> {
    let rows = session.rows(DEFAULT_GRANTEES, &[])?;
    Ok(rows.iter().map(|row| session.text(row, 0)).collect::<Result<Vec<_>, _>>()?.join(", "))
}

/// Filling a column is no change that the application's triggers should see. Whoever may add it may disable them.
pub(super) fn disable_triggers(
    session: &mut Session,
    dropped: &[Dropped],
    script: &mut Script,
) -> Result<(), SourceError> {
    let mut tables = Vec::new();
    for it in dropped.iter().filter(|it| it.column.is_some()) {
        let (schema, name) = parse_class_name(&it.class).unwrap_or_default();
        let table = qualified(&schema, &name);
        if tables.contains(&table) {
            continue;
        }
        let sql = format!(
            "SELECT tgname::text, CASE tgenabled WHEN 'A' THEN 'ENABLE ALWAYS' ELSE 'ENABLE' END FROM pg_catalog.pg_trigger
             WHERE tgrelid = pg_catalog.to_regclass({}) AND NOT tgisinternal AND tgenabled IN ('O', 'A')",
            literal(&table)
        );
        for row in session.rows(&sql, &[])? {
            let trigger = quoted(&session.text(&row, 0)?);
            let switch =
                |action: &str| Statement::new(it.label(), format!("ALTER TABLE {table} {action} TRIGGER {trigger};"));
            script.before.push(switch("DISABLE"));
            script.after.push(switch(&session.text(&row, 1)?));
        }
        tables.push(table);
    }
    script.disables_triggers = true;
    Ok(())
}
