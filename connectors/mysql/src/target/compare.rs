//! Compares the definitions of a loaded database with those of the snapshot.
//!
//! The server stores views and programs as they were sent, so they only have to exist. It rewrites tables, so those are
//! compared part by part. Another product or version prints the same table differently; then only missing parts count.

use std::collections::BTreeMap;

use strongroom_connector::comparison::{Comparison, Difference};
use strongroom_connector::source::Finding;

use crate::definitions::Definitions;
use crate::lexer::{TokenKind, find, tokens};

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
    for (object, expected) in expected.fingerprint().objects {
        let kind = object.split(' ').next().unwrap_or_default();
        if kind == "grant" || comparison.differences.iter().any(|difference| difference.object == object) {
            continue;
        }
        // The target may store table names in lower case.
        let found = found.get(&object).or_else(|| folded.get(&object.to_lowercase()).copied());
        let is_compared = is_same_series && matches!(kind, "table" | "column" | "index" | "constraint" | "sequence");
        match found {
            None if kind == "event" => {
                let message = "was dropped by the server, because its schedule has ended and it is not preserved";
                comparison.notes.push(Finding::note(object, message));
            }
            Some(found) if kind == "table" && engine(found) != engine(&expected) => {
                let message =
                    format!("uses {}, because the target lacks the engine {}", engine(found), engine(&expected));
                comparison.notes.push(Finding::warning(object, message));
            }
            Some(found) if !is_compared || normalized(found) == normalized(&expected) => {}
            found => {
                let difference =
                    Difference { object, expected: Some(expected), found: found.cloned(), ..Difference::default() };
                comparison.differences.push(difference);
            }
        }
    }
    comparison
}

fn engine(options: &str) -> String {
    let tokens = tokens(options.as_bytes());
    find(&tokens, &["ENGINE", "="]).and_then(|at| tokens.get(at + 2)).map(crate::lexer::Token::text).unwrap_or_default()
}

/// The tokens of a definition without what changes when the server parses its own output: parentheses, character set
/// introducers, and the case of names.
fn normalized(sql: &str) -> Vec<String> {
    let tokens = tokens(sql.as_bytes());
    let significant = tokens.iter().filter(|token| {
        !(token.is("(") || token.is(")") || (token.kind == TokenKind::Word && token.bytes.starts_with(b"_")))
    });
    significant
        .map(|token| if token.kind == TokenKind::String { token.text() } else { token.text().to_lowercase() })
        .collect()
}
