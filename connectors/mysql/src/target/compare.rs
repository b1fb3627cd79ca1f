//! Compares the definitions of a loaded database with those of the snapshot.
//!
//! Tables are compared part by part. Another product or version prints the same table differently; then only the keywords
//! that change its behaviour are compared. A view or stored program that the server has reworded is listed as adapted.
//!
//! A table is created with the statement that a dump has. So whatever differs right after that statement would also
//! differ after the server's own dump and load, and is listed as adapted. A later change is a difference.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::{Comparison, Difference};
use strongroom_connector::fingerprint::Fingerprint;

use crate::definitions::{Definitions, members, rewrite};
use crate::lexer::{TokenKind, find, tokens};

/// What a server may silently skip or change.
const ATTRIBUTES: [&str; 17] = [
    "AUTO_INCREMENT",
    "CASCADE",
    "COMPRESSED",
    "COMPRESSION",
    "DESC",
    "ENCRYPTION",
    "ENFORCED",
    "INVISIBLE",
    "JSON",
    "PARSER",
    "PARTITION",
    "SRID",
    "STORED",
    "UNIQUE",
    "UNSIGNED",
    "VERSIONING",
    "VIRTUAL",
];

/// The definitions at the stages of a restore.
pub(super) struct Stages<'a> {
    /// In the snapshot.
    pub(super) expected: &'a Definitions,
    /// Right after the tables were created.
    pub(super) created: &'a Fingerprint,
    /// At the end.
    pub(super) found: &'a Definitions,
}

/// `refused` are the objects that could not be created.
pub(super) fn compare(stages: &Stages<'_>, refused: Vec<Difference>, is_same_series: bool) -> Comparison {
    let (expected, created, found) = (stages.expected, &stages.created.objects, stages.found.fingerprint().objects);
    let folded: BTreeMap<String, &String> = found.iter().map(|(name, sql)| (name.to_lowercase(), sql)).collect();
    let created_folded: BTreeSet<String> = created.keys().map(|name| name.to_lowercase()).collect();
    let mut comparison = Comparison { differences: refused, ..Comparison::default() };
    if !is_same_series {
        let message = "types, defaults and expressions, and the text of views and stored programs, because this server \
                       prints them differently than the source's product and version";
        comparison.notes.push(Caveat::NotCompared.note("definitions", message));
    }
    let expected = expected.fingerprint().objects;
    let known: BTreeSet<String> = expected.keys().map(|object| object.to_lowercase()).collect();
    for (object, sql) in found.iter().filter(|(it, _)| is_table_part(it) && !known.contains(&it.to_lowercase())) {
        if !created.contains_key(object) {
            let (object, found) = (object.clone(), Some(sql.clone()));
            comparison.differences.push(Difference { object, found, ..Difference::default() });
        } else if object.starts_with("column ") {
            comparison.notes.push(Caveat::Adapted.finding(object, format!("the server has added it as {sql}")));
        }
    }
    for (object, expected) in expected {
        let kind = object.split(' ').next().unwrap_or_default();
        if kind == "grant" || comparison.differences.iter().any(|difference| difference.object == object) {
            continue;
        }
        // The target may store table names in lower case.
        let found = found.get(&object).or_else(|| folded.get(&object.to_lowercase()).copied());
        let is_table = is_table_part(&object) || matches!(kind, "table" | "sequence");
        let is_as_created =
            |sql: &String| created.get(&object).or_else(|| created.get(&object.to_lowercase())) == Some(sql);
        match found {
            None if kind == "event" => {
                let message = "it was dropped by the server, because its schedule has ended and it is not preserved";
                comparison.notes.push(Caveat::LeftOut.note(object, message));
            }
            Some(found) if kind == "table" && !engine(&expected).is_empty() && engine(found) != engine(&expected) => {
                let message = format!(
                    "it uses {}, because the target lacks or overrides the engine {}",
                    engine(found),
                    engine(&expected)
                );
                comparison.notes.push(Caveat::Adapted.finding(object, message));
            }
            Some(found) if kind == "database" || normalized(found) == normalized(&expected) => {}
            Some(found) if !(is_same_series && is_table) => {
                let differs = is_same_series || (is_table && attributes(found) != attributes(&expected));
                comparison.notes.extend(
                    differs.then(|| Caveat::Adapted.finding(object, format!("it is {found}, and was {expected}"))),
                );
            }
            Some(found) if is_as_created(found) => {
                comparison.notes.push(Caveat::Adapted.note(object, rewording(&expected, found)));
            }
            None if is_table_part(&object) && !created_folded.contains(&object.to_lowercase()) => {
                let message = format!("the server ignores {expected}, as it does when it loads a dump");
                comparison.notes.push(Caveat::LeftOut.finding(object, message));
            }
            found => {
                let difference =
                    Difference { object, expected: Some(expected), found: found.cloned(), ..Difference::default() };
                comparison.differences.push(difference);
            }
        }
    }
    comparison
}

/// The objects in which a database differs that was not just created from the snapshot, apart from grants and definers.
pub(super) fn with_existing(expected: &Definitions, found: &Definitions) -> Vec<Difference> {
    let mut differences = expected.fingerprint().differences(&found.fingerprint());
    differences.retain(|it| {
        !it.object.starts_with("grant ")
            && it.expected.as_deref().map(normalized) != it.found.as_deref().map(normalized)
    });
    differences.into_iter().map(Difference::from).collect()
}

fn is_table_part(object: &str) -> bool {
    ["column ", "index ", "constraint "].iter().any(|kind| object.starts_with(kind))
}

/// Describes only the words that differ, so that the same change of many objects gives the same note.
fn rewording(expected: &str, found: &str) -> String {
    let only = |text: &str, other: &str| {
        let words = text.split_whitespace().filter(|word| !other.split_whitespace().any(|it| it == *word));
        Some(words.collect::<Vec<_>>().join(" ")).filter(|words| !words.is_empty())
    };
    let what = match (only(expected, found), only(found, expected)) {
        (Some(before), Some(after)) => format!("writes {after} for {before}"),
        (Some(before), None) => format!("drops {before}"),
        (None, Some(after)) => format!("adds {after}"),
        (None, None) => format!("writes {found} for {expected}"),
    };
    format!("the server {what}, as it does when it loads a dump")
}

fn attributes(sql: &str) -> [bool; ATTRIBUTES.len()] {
    let tokens = tokens(sql.as_bytes());
    ATTRIBUTES.map(|word| tokens.iter().any(|token| token.is(word)))
}

fn engine(options: &str) -> String {
    let tokens = tokens(options.as_bytes());
    find(&tokens, &["ENGINE", "="]).and_then(|at| tokens.get(at + 2)).map_or_default(crate::lexer::Token::text)
}

/// The tokens of a definition without what changes when the server parses its own output: parentheses, character set
/// introducers, and the case of names. The plan lists changes of definers and of the status of events.
fn normalized(sql: &str) -> Vec<String> {
    let sql = rewrite::with_definer(members::as_printed(sql).as_bytes(), None);
    let sql = rewrite::disabled(&sql).unwrap_or(sql);
    let tokens = tokens(&sql);
    let significant = tokens.iter().filter(|token| {
        !(token.is("(") || token.is(")") || (token.kind == TokenKind::Word && token.bytes.starts_with(b"_")))
    });
    let mut words: Vec<String> = significant
        .map(|token| if token.kind == TokenKind::String { token.text() } else { token.text().to_lowercase() })
        .collect();
    // MariaDB's versions print this attribute in different places.
    words.sort_by_key(|word| word == "invisible");
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::{Kind, Object};

    fn table(parts: &str) -> Definitions {
        let sql = format!("CREATE TABLE `t` ({parts}) ENGINE=InnoDB").into_bytes();
        Definitions {
            objects: vec![Object { kind: Kind::Table, name: "t".into(), sql, context: None }],
            ..Definitions::default()
        }
    }

    #[test]
    fn only_what_changes_after_the_creation_is_a_difference() {
        let (expected, created) =
            (table("`a` int(11), `b` int, KEY `j` (`a`), KEY `k` (`b`)"), "`a` int, `b` int, KEY `k` (`b`)");
        let compared = |found: &str| {
            let stages = Stages { expected: &expected, created: &table(created).fingerprint(), found: &table(found) };
            let Comparison { differences, notes, .. } = compare(&stages, Vec::new(), true);
            (differences.into_iter().map(|it| it.object).collect::<Vec<_>>().join(", "), notes.len())
        };
        assert_eq!(compared(created), (String::new(), 2));
        assert_eq!(compared("`a` int, `b` bigint, KEY `l` (`b`)"), ("index t.l, column t.b, index t.k".to_owned(), 2));
    }
}
