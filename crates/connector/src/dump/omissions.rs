//! Collects what the load of a dump skips.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::error::Code;

use crate::caveat::Caveat;
use crate::source::{Finding, SourceError};

/// The items of one kind that a finding names.
const NAMED_MAX: usize = 50;
const EXCERPT_CHARS_MAX: usize = 100;

/// The skipped items by kind, such as `owners`.
#[derive(Debug, Default)]
pub struct Omissions(BTreeMap<&'static str, BTreeSet<String>>);

impl Omissions {
    /// Records an item.
    pub fn add(&mut self, kind: &'static str, item: impl Into<String>) {
        self.0.entry(kind).or_default().insert(item.into());
    }

    /// The items of a kind as text, if there are any.
    pub fn list(&self, kind: &str) -> Option<String> {
        let items = self.0.get(kind)?;
        let mut named: Vec<String> = items.iter().take(NAMED_MAX).cloned().collect();
        named.extend((items.len() > NAMED_MAX).then(|| format!("and {} more", items.len() - NAMED_MAX)));
        Some(named.join("; "))
    }

    /// One finding for each kind.
    pub fn findings(&self) -> Vec<Finding> {
        self.0.keys().filter_map(|kind| Some(Caveat::NotCaptured.finding(*kind, self.list(kind)?))).collect()
    }

    /// The error for a statement that can't be skipped. It names the skipped extensions, which may be the cause.
    pub fn failure(&self, line: u64, reason: &str) -> SourceError {
        let skipped = self.list("extensions").map_or_default(|it| format!(". Skipped extensions: {it}"));
        SourceError::engine(Code::DumpUnusable, format!("the statement in line {line}"), format!("{reason}{skipped}"))
    }
}

/// The start of a statement on one line. It ends before the first string, which may be a password.
pub fn excerpt(sql: &str) -> String {
    let words = sql.split(['\'', ';']).next().unwrap_or_default().split_whitespace();
    words.flat_map(|word| std::iter::once(' ').chain(word.chars())).skip(1).take(EXCERPT_CHARS_MAX).collect()
}
