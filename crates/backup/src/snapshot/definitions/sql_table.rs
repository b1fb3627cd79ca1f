//! Splits `CREATE TABLE` statements into columns and constraints. SQLite's catalog has only the whole statement.

use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::sql_text::{starts_constraint, table_items, unquoted};

/// Replaces each table that is defined by a statement with its parts.
pub(super) fn with_tables_split(fingerprint: Fingerprint) -> Fingerprint {
    let mut split = Fingerprint::default();
    for (object, sql) in fingerprint.objects {
        let Some(table) = object.strip_prefix("table ").filter(|_| sql.starts_with("CREATE TABLE")) else {
            split.objects.insert(object, sql);
            continue;
        };
        let (items, options) = table_items(&sql);
        for item in items {
            put_item(&mut split, table, &item);
        }
        split.put("table", table, options.concat().trim());
    }
    split
}

fn put_item(fingerprint: &mut Fingerprint, table: &str, item: &[&str]) {
    let text = item.concat();
    let mut words = item.iter().copied().filter(|token| !token.trim().is_empty());
    let first = words.next().unwrap_or_default();
    let (kind, name) = match first.to_ascii_lowercase().as_str() {
        "constraint" => ("constraint", format!("{} on {table}", unquoted(words.next().unwrap_or_default()))),
        word if starts_constraint(word) => ("constraint", format!("{} on {table}", text.trim())),
        _ => ("column", format!("{table}.{}", unquoted(first))),
    };
    // SQLite allows two constraints of one name.
    fingerprint.objects.entry(format!("{kind} {name}")).or_default().push_str(text.trim());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_texts_comments_and_parentheses_do_not_split() {
        let mut table = Fingerprint::default();
        let sql =
            "CREATE TABLE \"t(\" ([a b] decimal(5,2), -- it's, c\n é DEFAULT ',)', CONSTRAINT u UNIQUE (a,é)) STRICT";
        table.put("table", "t", sql);
        let split = with_tables_split(table).objects;
        assert_eq!(split.keys().collect::<Vec<_>>(), ["column t.a b", "column t.é", "constraint u on t", "table t"]);
        assert_eq!((split["column t.é"].as_str(), split["table t"].as_str()), ("é DEFAULT ',)'", "STRICT"));
    }
}
