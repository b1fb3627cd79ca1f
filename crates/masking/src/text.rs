//! Finds what must be masked in free text: e-mail addresses, patterns, credentials and copies of masked values.

use std::ops::Range;
use std::sync::OnceLock;

use regex::Regex;

use crate::column::{Flag, LeftoverKind};
use crate::credentials;
use crate::dictionary::{Dictionary, Occurrence, Shape};
use crate::error::MaskError;
use crate::marks::Mark;

/// The top-level domain starts with a letter, which excludes package versions such as `lodash@4.17.21`.
const EMAIL: &str = r"[\p{L}\p{N}._%+-]+(?:'[\p{L}\p{N}._%+-]+)?@(?:[\p{L}\p{N}-]+\.)+\p{L}[\p{L}\p{N}-]*";

/// A part of a text that should not be in the output.
pub(crate) struct Match {
    pub(crate) range: Range<usize>,
    pub(crate) mark: Mark,
    pub(crate) kind: LeftoverKind,
    pub(crate) origin: Option<u32>,
    /// False if it may be a keyword or an identifier on which the application depends.
    pub(crate) is_certain: bool,
}

impl Match {
    /// An e-mail address, or a text that a rule describes.
    pub(crate) const fn personal(range: Range<usize>) -> Self {
        Self { range, mark: Mark::Personal, kind: LeftoverKind::Address, origin: None, is_certain: true }
    }
}

/// The search that all columns of a source share.
pub(crate) struct Scrubber {
    email: Regex,
    /// Each with whether it has matched.
    pub(crate) patterns: Vec<(Regex, Flag)>,
    pub(crate) dictionary: OnceLock<Dictionary>,
}

impl Scrubber {
    pub(crate) fn new<'a>(patterns: impl Iterator<Item = &'a String>) -> Result<Self, MaskError> {
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|source| MaskError::Pattern { pattern: pattern.to_owned(), source })
        };
        let patterns = patterns.map(|it| Ok((compile(it)?, Flag::default()))).collect::<Result<_, MaskError>>()?;
        Ok(Self { email: compile(EMAIL)?, patterns, dictionary: OnceLock::new() })
    }

    /// Finds e-mail addresses and copies.
    pub(crate) fn find_people(&self, text: &str, found: &mut Vec<Match>) {
        if text.as_bytes().contains(&b'@') {
            found.extend(self.email.find_iter(text).map(|it| Match::personal(it.range())));
        }
        let Some(dictionary) = self.dictionary.get() else { return };
        let mut is_prose = None;
        dictionary.find(text, |Occurrence { range, original, is_exact }| {
            let is_prose = *is_prose.get_or_insert_with(|| text.trim().contains(char::is_whitespace));
            let is_certain = match original.shape {
                Shape::Word => is_exact && is_prose,
                Shape::Distinctive => is_exact || is_prose,
                Shape::Beginning => false,
            };
            let (mark, origin) = (original.mark, Some(original.column));
            found.push(Match { range, mark, kind: LeftoverKind::Copy, origin, is_certain });
        });
    }

    /// Finds credentials and the matches of patterns.
    pub(crate) fn find_values(&self, text: &str, found: &mut Vec<Match>) {
        credentials::find(text, |range| {
            found.push(Match { mark: Mark::Secret, kind: LeftoverKind::Credential, ..Match::personal(range) });
        });
        for (pattern, matched) in self.patterns.iter().filter(|(pattern, _)| pattern.is_match(text)) {
            for it in pattern.find_iter(text).filter(|it| !it.is_empty()) {
                matched.set();
                found.push(Match::personal(it.range()));
            }
        }
    }
}

/// The names that follow a prefix. One that ends the text may contain spaces, if the prefix starts the text.
pub(crate) fn names_after<'a>(prefix: &'a str, text: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
    text.match_indices(prefix).filter_map(move |(at, _)| {
        let start = at + prefix.len();
        let is_end = |c: char| "),\"<>]".contains(c) || (at > 0 && (c.is_whitespace() || c == '/'));
        let name = text.get(start..)?.split(is_end).next()?.trim_end_matches(['.', '\'']);
        (!name.is_empty()).then_some(start..start + name.len())
    })
}
