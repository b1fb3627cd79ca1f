//! Recognises a statement that scans one table once, and finds the columns that it can't read. Pure.
//!
//! The rule is narrow, because a wrong column would give a wrong answer: anything that could denote a whole row, such as
//! `*`, an alias or a second mention of the table, rules the statement out.

use std::collections::BTreeSet;

use strongroom_connector::fingerprint::Fingerprint;
use strongroom_core::record::{ClassSchema, ColumnId};

use super::needs::{CUT_NAME_BYTES_MIN, words};

/// The words that may follow the table.
const CLAUSES: [&str; 6] = ["where", "group", "having", "order", "limit", "offset"];

/// The columns of a class that a statement does not need; `None` unless it is one scan of that class.
pub(super) fn unread_columns(sql: &str, class: &ClassSchema, definitions: &Fingerprint) -> Option<Vec<ColumnId>> {
    let [table] = &words(class.name.rsplit('.').next()?).collect::<Vec<_>>()[..] else { return None };
    let is_namesake = |key: &&String| key.starts_with("relation ") && words(key).last().as_ref() == Some(table);
    if !is_single_scan(sql, table) || definitions.objects.keys().filter(is_namesake).count() != 1 {
        return None;
    }
    // Constraints, generated columns and partition keys read columns while the rows are loaded.
    let own = definitions.objects.iter().filter(|(key, text)| words(key).chain(words(text)).any(|word| word == *table));
    let own = own.filter(|(key, text)| !key.starts_with("index ") || words(text).any(|word| word == "unique"));
    let named: BTreeSet<String> = own.flat_map(|(_, text)| words(text)).chain(words(sql)).collect();
    let is_unread = |name: &str| {
        name.is_ascii() && name.len() < CUT_NAME_BYTES_MIN && words(name).any(|word| !named.contains(&word))
    };
    Some(class.columns.iter().filter(|column| is_unread(&column.name)).map(|column| column.id).collect())
}

fn is_single_scan(sql: &str, table: &str) -> bool {
    let text = sql.to_lowercase().replace("count(*)", "count");
    let all: Vec<String> = words(&text).collect();
    let count = |wanted: &str| all.iter().filter(|word| *word == wanted).count();
    let Some(at) = all.iter().position(|word| word == table) else { return false };
    let follows_from = all.iter().take(at).rev().take(2).any(|word| word == "from");
    let after = text.rsplit(table).next().unwrap_or_default().trim_start_matches('"').trim_start();
    let has_no_alias = all.get(at + 1).is_none_or(|next| CLAUSES.contains(&next.as_str()))
        && CLAUSES.iter().all(|clause| !text.contains(&format!("\"{clause}\"")))
        && !after.starts_with([',', '(']);
    all.first().is_some_and(|first| first == "select")
        && [count("select"), count("from"), count(table)] == [1, 1, 1]
        && count("table") + count("join") == 0
        && follows_from
        && has_no_alias
        && !["*", "--", "u&"].iter().any(|it| text.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_statement_that_names_its_columns_and_one_table_is_a_single_scan() {
        for sql in ["SELECT count(*) FROM ci", "select a, max(b) from public.\"ci\"\nWHERE c > 1 GROUP BY a;"] {
            assert!(is_single_scan(sql, "ci"), "{sql}");
        }
        for sql in [
            "SELECT * FROM ci",
            "SELECT ci FROM ci",
            "SELECT t FROM ci t",
            "SELECT t FROM ci AS t",
            "SELECT t FROM ci /* where */ t",
            "SELECT \"where\" FROM ci \"where\"",
            "SELECT a FROM ci NATURAL JOIN site",
            "SELECT a FROM site, ci WHERE EXISTS (SELECT 1)",
            "SELECT a FROM ci UNION TABLE site",
            "TABLE ci",
        ] {
            assert!(!is_single_scan(sql, "ci"), "{sql}");
        }
    }
}
