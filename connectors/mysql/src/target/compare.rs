//! Compares the definitions of a loaded database with those of the snapshot.
//!
//! Tables are compared part by part. Another product or version prints the same table differently; then only the keywords
//! that change its behaviour are compared. A view or stored program that the server has reworded is listed as adapted.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::{Comparison, Difference};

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

/// `refused` are the objects that could not be created.
pub(super) fn compare(
    expected: &Definitions,
    found: &Definitions,
    refused: Vec<Difference>,
    is_same_series: bool,
) -> Comparison {
    let found = found.fingerprint().objects;
    let folded: BTreeMap<String, &String> = found.iter().map(|(name, sql)| (name.to_lowercase(), sql)).collect();
    let mut comparison = Comparison { differences: refused, ..Comparison::default() };
    if !is_same_series {
        let message = "types, defaults and expressions, and the text of views and stored programs, because this server \
                       prints them differently than the source's product and version";
        comparison.notes.push(Caveat::NotCompared.note("definitions", message));
    }
    let expected = expected.fingerprint().objects;
    let known: BTreeSet<String> = expected.keys().map(|object| object.to_lowercase()).collect();
    for (object, sql) in found.iter().filter(|(it, _)| it.starts_with("column ") && !known.contains(&it.to_lowercase()))
    {
        comparison.notes.push(Caveat::Adapted.finding(object, format!("the server has added it as {sql}")));
    }
    for (object, expected) in expected {
        let kind = object.split(' ').next().unwrap_or_default();
        if kind == "grant" || comparison.differences.iter().any(|difference| difference.object == object) {
            continue;
        }
        // The target may store table names in lower case.
        let found = found.get(&object).or_else(|| folded.get(&object.to_lowercase()).copied());
        let is_table = matches!(kind, "table" | "column" | "index" | "constraint" | "sequence");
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
            found => {
                let difference =
                    Difference { object, expected: Some(expected), found: found.cloned(), ..Difference::default() };
                comparison.differences.push(difference);
            }
        }
    }
    comparison
}

fn attributes(sql: &str) -> [bool; ATTRIBUTES.len()] {
    let tokens = tokens(sql.as_bytes());
    ATTRIBUTES.map(|word| tokens.iter().any(|token| token.is(word)))
}

fn engine(options: &str) -> String {
    let tokens = tokens(options.as_bytes());
    find(&tokens, &["ENGINE", "="]).and_then(|at| tokens.get(at + 2)).map(crate::lexer::Token::text).unwrap_or_default()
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
