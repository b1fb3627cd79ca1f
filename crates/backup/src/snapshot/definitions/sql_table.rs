//! Splits `CREATE TABLE` statements into columns and constraints. SQLite's catalog has only the whole statement.

use strongroom_connector::fingerprint::Fingerprint;

/// The first words of a constraint that has no name.
const CONSTRAINTS: [&str; 4] = ["primary", "unique", "check", "foreign"];

/// Replaces each table that is defined by a statement with its parts.
pub(super) fn with_tables_split(fingerprint: Fingerprint) -> Fingerprint {
    let mut split = Fingerprint::default();
    for (object, sql) in fingerprint.objects {
        let Some(table) = object.strip_prefix("table ").filter(|_| sql.starts_with("CREATE TABLE")) else {
            split.objects.insert(object, sql);
            continue;
        };
        let (mut depth, mut item) = (0_usize, Vec::new());
        for token in tokens(&sql).skip_while(|token| *token != "(") {
            match (token, depth) {
                ("(", 0) => {}
                ("," | ")", 1) => put_item(&mut split, table, &std::mem::take(&mut item)),
                _ if token.starts_with("--") || token.starts_with("/*") => item.push(" "),
                _ => item.push(token),
            }
            depth = (depth + usize::from(token == "(")).saturating_sub(usize::from(token == ")"));
        }
        split.put("table", table, item.concat().trim());
    }
    split
}

fn put_item(fingerprint: &mut Fingerprint, table: &str, item: &[&str]) {
    let text = item.concat();
    let mut words = item.iter().copied().filter(|token| !token.trim().is_empty());
    let first = words.next().unwrap_or_default();
    let unquoted = |name: &str| name.trim_matches(['"', '`', '\'', '[', ']']).to_owned();
    let (kind, name) = match first.to_ascii_lowercase().as_str() {
        "constraint" => ("constraint", format!("{} on {table}", unquoted(words.next().unwrap_or_default()))),
        word if CONSTRAINTS.contains(&word) => ("constraint", format!("{} on {table}", text.trim())),
        _ => ("column", format!("{table}.{}", unquoted(first))),
    };
    // SQLite allows two constraints of one name.
    fingerprint.objects.entry(format!("{kind} {name}")).or_default().push_str(text.trim());
}

/// Words, quoted texts, comments and single characters.
fn tokens(mut sql: &str) -> impl Iterator<Item = &str> {
    const ENCLOSED: [(&str, &str); 6] = [("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/")];
    std::iter::from_fn(move || {
        let first = sql.chars().next()?;
        let enclosed = ENCLOSED.iter().find_map(|(open, close)| {
            Some(sql.strip_prefix(open)?.find(close).map_or(sql.len(), |at| open.len() + at + close.len()))
        });
        let word = || sql.find(|it: char| !it.is_alphanumeric() && !"_$".contains(it)).unwrap_or(sql.len());
        let (token, rest) = sql.split_at(enclosed.unwrap_or_else(word).max(first.len_utf8()));
        sql = rest;
        Some(token)
    })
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
