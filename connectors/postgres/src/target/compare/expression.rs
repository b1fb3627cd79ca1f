//! Decides whether two deparsed definitions are equivalent.
//!
//! A server that parses its own output may print it differently: `x IN ('a')` on a `varchar` gains casts, nested `AND`s
//! are flattened, and version 16 stopped qualifying the columns of simple views. Such a pair is equivalent if the
//! differing part of the source's text occurs in the statements that the server executed: the target's text is then its
//! rendering of the source's. The dump prints some constants under other settings than the fingerprint, so string
//! literals are excluded from that search and compared between the two texts instead.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use memchr::memmem;
use strongroom_connector::fingerprint::with_item_casts;

use crate::target::lexer::{Token, tokens};

/// Unchanged tokens on either side of a difference that must have been executed with it.
const CONTEXT: usize = 3;

/// The statements that were executed.
pub(super) struct Executed<'a> {
    statements: Vec<&'a str>,
    /// Their tokens; built only if something differs.
    canonical: OnceCell<String>,
    /// Whether the target may have changed since, so that its text need not be a rendering of them.
    may_be_outdated: bool,
}

/// The tokens of a definition, in the notation that it has after a server has parsed its own output.
fn as_parsed_again(definition: &str) -> Vec<String> {
    let text = with_item_casts(definition.trim_end().trim_end_matches(';'));
    let (all, mut open, mut redundant) = (tokens(&text), Vec::<(usize, Option<&str>)>::new(), BTreeSet::new());
    for (at, token) in all.iter().enumerate() {
        if token.is("(") {
            open.push((at, None));
        } else if token.is(")") {
            // `((a AND b) AND c)` becomes `(a AND b AND c)`.
            let Some((start, Some(operator))) = open.pop() else { continue };
            let is_first = open.last().is_some_and(|(outer, _)| outer + 1 == start);
            if is_first && all.get(at + 1).is_some_and(|next| next.text == operator) {
                redundant.extend([start, at]);
            }
        } else if let Some((_, operator)) = open.last_mut().filter(|_| ["AND", "OR"].contains(&token.text)) {
            *operator = (*operator).max(Some(token.text));
        }
    }
    all.iter().enumerate().filter(|(at, _)| !redundant.contains(at)).map(|(_, token)| token.text.to_owned()).collect()
}

/// Each token without its quotes, strings as `'`, between spaces.
fn canonical<'t>(tokens: impl IntoIterator<Item = &'t Token<'t>>) -> String {
    let mut text = " ".to_owned();
    for token in tokens {
        text.push_str(&if token.is_string() { "'".into() } else { token.name() });
        text.push(' ');
    }
    text
}

impl<'a> Executed<'a> {
    pub(super) fn new(statements: Vec<&'a str>) -> Self {
        Self { statements, canonical: OnceCell::new(), may_be_outdated: false }
    }

    /// The same for a target that others may have changed since.
    pub(super) fn long_ago(statements: Vec<&'a str>) -> Self {
        Self { may_be_outdated: true, ..Self::new(statements) }
    }

    /// Whether a string constant with this value was executed.
    pub(super) fn has_string(&self, value: &str) -> bool {
        let constant = format!("'{}'", value.replace('\'', "''"));
        self.statements.iter().any(|statement| statement.contains(&constant))
    }

    pub(super) fn means_the_same(&self, expected: &str, found: &str) -> bool {
        if self.may_be_outdated {
            return as_parsed_again(expected) == as_parsed_again(found);
        }
        let strings =
            |text| tokens(text).into_iter().filter(Token::is_string).map(|token| token.text).collect::<BTreeSet<_>>();
        // A function's arguments and body are in the dump, but not the lines between them.
        let by_line = || {
            expected.lines().count() == found.lines().count()
                && expected.lines().zip(found.lines()).all(|(expected, found)| self.was_executed(expected, found))
        };
        strings(expected) == strings(found) && (self.was_executed(expected, found) || by_line())
    }

    fn was_executed(&self, expected: &str, found: &str) -> bool {
        let [expected, found] = [expected, found].map(|text| tokens(text.trim_end().trim_end_matches(';')));
        let is_equal = |(left, right): &(&Token<'_>, &Token<'_>)| left.text == right.text;
        let head = expected.iter().zip(&found).take_while(is_equal).count();
        if head == expected.len() && head == found.len() {
            return true;
        }
        let tail = expected.iter().skip(head).rev().zip(found.iter().skip(head).rev()).take_while(is_equal).count();
        let differing = expected.iter().take(expected.len() - tail + CONTEXT).skip(head.saturating_sub(CONTEXT));
        let executed = self.canonical.get_or_init(|| self.statements.iter().map(|it| canonical(&tokens(it))).collect());
        let differing = canonical(differing);
        // Text that the target has beyond the end of the source's must not have been executed either.
        let continued = found.get(head).filter(|_| head == expected.len()).map(|next| canonical([next]));
        let was_continued = continued.is_some_and(|next| executed.contains(&format!("{}{next}", differing.trim_end())));
        memmem::find(executed.as_bytes(), differing.as_bytes()).is_some() && !was_continued
    }
}
