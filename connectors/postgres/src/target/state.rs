//! Builds the statements for state that a schema dump omits.
//!
//! This covers sequence values, owners of large objects, rows of materialised views, and the database's own settings,
//! grants and comment.

use strongroom_connector::target::RestoreOptions;

use super::contents::Contents;
use super::statement::Statement;
use crate::blobs::model::{Database, Grant};
use crate::names::{literal, qualified, quoted};

/// Settings that are lists of names: their stored form is quoted as names, not as text.
const NAME_LISTS: [&str; 5] = [
    "search_path",
    "temp_tablespaces",
    "local_preload_libraries",
    "session_preload_libraries",
    "shared_preload_libraries",
];

pub(super) fn sequences(contents: &Contents) -> Vec<Statement> {
    let statements = contents.sequences.iter().map(|state| {
        let name = literal(&qualified(&state.schema, &state.name));
        let sql = format!("SELECT pg_catalog.setval({name}::regclass, {}, {});", state.last_value, state.is_called);
        Statement::new(format!("value of sequence {}.{}", state.schema, state.name), sql)
    });
    statements.collect()
}

/// Sets the sequences that are behind the snapshot. One that cycles has no order, and gets the snapshot's position.
pub(super) fn sequence_advances(contents: &Contents) -> Vec<Statement> {
    let statements = contents.sequences.iter().zip(sequences(contents)).map(|(state, set)| {
        let (name, last, is_called) = (qualified(&state.schema, &state.name), state.last_value, state.is_called);
        let sql = format!(
            "{} FROM {name} s, pg_catalog.pg_sequence q WHERE q.seqrelid = {}::regclass AND (q.seqcycle OR \
             (q.seqincrement::numeric * ({last}), {is_called}) > (q.seqincrement::numeric * s.last_value, s.is_called));",
            set.sql.trim_end_matches(';'),
            literal(&name)
        );
        Statement::new(set.subject, sql)
    });
    statements.collect()
}

/// The comment, owner and grants of each large object.
pub(super) fn large_objects(contents: &Contents, options: RestoreOptions) -> Vec<Statement> {
    let mut all = Vec::new();
    for one in &contents.large_objects {
        let object = format!("LARGE OBJECT {}", one.id);
        let comment = one.comment.as_ref().map(|comment| format!("COMMENT ON {object} IS {};", literal(comment)));
        let owner = (!options.no_owner).then(|| format!("ALTER {object} OWNER TO {};", quoted(&one.owner)));
        let grants = grant_statements(&object, &one.owner, one.grants.as_deref(), options);
        let subject = format!("large object {}", one.id);
        all.extend([comment, owner, grants].into_iter().flatten().map(|sql| Statement::new(subject.clone(), sql)));
    }
    all
}

/// The statements that replace the default privileges of an object, if it has others.
fn grant_statements(object: &str, owner: &str, grants: Option<&[Grant]>, options: RestoreOptions) -> Option<String> {
    let grants = grants.filter(|_| !options.no_privileges)?;
    let is_former_owner = |grant: &&Grant| options.no_owner && grant.grantee.as_deref() == Some(owner);
    let from = if options.no_owner { "PUBLIC".to_owned() } else { format!("PUBLIC, {}", quoted(owner)) };
    let statements = grants.iter().filter(|grant| !is_former_owner(grant)).map(|grant| {
        let grantee = grant.grantee.as_deref().map_or_else(|| "PUBLIC".to_owned(), quoted);
        let option = if grant.grantable { " WITH GRANT OPTION" } else { "" };
        format!(" GRANT {} ON {object} TO {grantee}{option};", grant.privilege)
    });
    Some(format!("REVOKE ALL ON {object} FROM {from};{}", statements.collect::<String>()))
}

/// Refreshes the materialised views that held rows.
pub(super) fn refreshes(contents: &Contents) -> Vec<Statement> {
    let statements = contents.views.iter().filter(|view| view.populated).map(|view| {
        let sql = format!("REFRESH MATERIALIZED VIEW {};", qualified(&view.schema, &view.name));
        Statement::new(format!("rows of materialized view {}.{}", view.schema, view.name), sql)
    });
    statements.collect()
}

/// Gives the database `name` the settings, grants, comment and connection limit of the snapshot's.
pub(super) fn database(name: &str, like: &Database, options: RestoreOptions) -> Vec<Statement> {
    let object = format!("DATABASE {}", quoted(name));
    let mut all = Vec::new();
    for setting in &like.settings {
        let whose = setting.role.as_ref().map_or(object.clone(), |role| format!("ROLE {} IN {object}", quoted(role)));
        for (key, value) in setting.settings.iter().filter_map(|setting| setting.split_once('=')) {
            let sql = format!("ALTER {whose} SET {} TO {};", quoted(key), setting_value(key, value));
            // A restore without owners does not create the role.
            let is_optional = setting.role.is_some() && options.no_owner;
            all.push(Statement { is_optional, ..Statement::new(format!("database setting {key}"), sql) });
        }
    }
    let comment = like.comment.as_ref().map(|comment| format!("COMMENT ON {object} IS {};", literal(comment)));
    all.extend(comment.map(|sql| Statement::new("comment on the database", sql)));
    let limit = like.connection_limit;
    let limit = (limit >= 0).then(|| format!("ALTER {object} CONNECTION LIMIT {limit};"));
    all.extend(limit.map(|sql| Statement::new("connection limit of the database", sql)));
    let grants = grant_statements(&object, &like.owner, like.grants.as_deref(), options);
    all.extend(grants.map(|sql| Statement::new("privileges on the database", sql)));
    all
}

/// The search path under which the users' functions are likely to work: the one that the source's sessions had,
/// followed by all other schemas.
pub(super) fn search_path(database: &Database) -> String {
    let settings =
        database.settings.iter().rev().filter(|it| it.role.as_ref().is_none_or(|role| *role == database.owner));
    let configured = settings.flat_map(|it| &it.settings).find_map(|setting| setting.strip_prefix("search_path="));
    let configured = configured.unwrap_or("\"$user\", public").replace("\"$user\"", &quoted(&database.owner));
    let others = database.schemas.iter().map(|schema| literal(schema));
    [setting_value("search_path", &configured)].into_iter().chain(others).collect::<Vec<_>>().join(", ")
}

fn setting_value(key: &str, value: &str) -> String {
    if !NAME_LISTS.contains(&key) {
        return literal(value);
    }
    let mut names = vec![String::new()];
    let (mut is_quoted, mut previous) = (false, ' ');
    for c in value.chars() {
        match c {
            '"' if previous == '"' && !is_quoted => {
                is_quoted = true;
                names.last_mut().into_iter().for_each(|name| name.push(c));
            }
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => names.push(String::new()),
            c if c.is_whitespace() && !is_quoted => {}
            c => names.last_mut().into_iter().for_each(|name| name.push(c)),
        }
        previous = c;
    }
    names.iter().map(|name| literal(name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_names_are_given_back_name_by_name() {
        assert_eq!(setting_value("search_path", "\"$user\", public"), "'$user', 'public'");
        assert_eq!(setting_value("search_path", "\"a, \"\"b\",c"), "'a, \"b', 'c'");
        assert_eq!(setting_value("work_mem", "64MB"), "'64MB'");
    }
}
