//! Errors of a scenario, and the search for the key and the line that each is about.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::document::{Bytes, Seconds};
use crate::limits::NAME_BYTES_MAX;
use crate::text::{grouped, listed};

/// The characters of a key or a problem that are shown, since both may quote the file.
const SHOWN_CHARS_MAX: usize = 500;

/// Why a scenario is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ScenarioError {
    /// The line of the key, or of its table if the key is missing. The first line is 1.
    pub line: Option<usize>,
    /// The key with its tables, such as `sources.cmdb.rpo`.
    pub key: Option<String>,
    /// What is wrong, and what is allowed.
    pub problem: String,
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.line, &self.key) {
            (Some(line), Some(key)) => write!(f, "line {line}, key {key}: {}", self.problem),
            (Some(line), None) => write!(f, "line {line}: {}", self.problem),
            (None, Some(key)) => write!(f, "key {key}: {}", self.problem),
            (None, None) => f.write_str(&self.problem),
        }
    }
}

impl ScenarioError {
    pub(super) fn of_toml(error: &toml::de::Error, text: &str) -> Self {
        let offset = error.span().map(|span| span.start);
        let keys = offset.and_then(|offset| keys_in_table(DeTable::parse_recoverable(text).0.get_ref(), offset));
        let problem = error.message().replace("unknown field", "unknown key").replace("missing field", "missing key");
        Self {
            line: offset.map(|offset| line_at(text, offset)),
            key: keys.map(|keys| shown(&keys)),
            problem: shown(&problem.replace("expected u64", "expected a whole number that is not negative")),
        }
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// Text from the file, shortened and without control characters.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

/// The dotted keys that lead to the innermost key or value at an offset.
fn keys_in_table(table: &DeTable<'_>, offset: usize) -> Option<String> {
    table.iter().find_map(|(key, value)| match keys_in_value(value, offset) {
        Some(inner) if !inner.is_empty() => Some(format!("{}.{inner}", key.get_ref())),
        inner => (inner.is_some() || key.span().contains(&offset)).then(|| key.get_ref().to_string()),
    })
}

fn keys_in_value(value: &Spanned<DeValue<'_>>, offset: usize) -> Option<String> {
    let inner = match value.get_ref() {
        DeValue::Table(table) => keys_in_table(table, offset),
        DeValue::Array(items) => items.iter().find_map(|item| keys_in_value(item, offset)),
        _ => None,
    };
    inner.or_else(|| value.span().contains(&offset).then(String::new))
}

#[derive(Clone, Debug)]
enum Step {
    Key(String),
    Item(usize),
}

/// The place of a value in the document.
#[derive(Clone, Debug)]
pub(super) struct KeyPath(Vec<Step>);

/// A value that is not allowed.
#[derive(Debug)]
pub(super) struct Invalid {
    path: KeyPath,
    problem: String,
}

impl Invalid {
    pub(super) fn locate(self, text: &str) -> ScenarioError {
        let root = DeValue::Table(DeTable::parse_recoverable(text).0.into_inner());
        let (mut value, mut offset) = (&root, None);
        for step in &self.path.0 {
            let inner = match step {
                Step::Key(key) => value.get(key.as_str()),
                Step::Item(position) => value.get(*position),
            };
            let Some(inner) = inner else { break };
            (value, offset) = (inner.get_ref(), Some(inner.span().start));
        }
        let keys =
            self.path.0.iter().filter_map(|step| if let Step::Key(key) = step { Some(key.as_str()) } else { None });
        ScenarioError {
            line: offset.map(|offset| line_at(text, offset)),
            key: Some(shown(&keys.collect::<Vec<_>>().join("."))),
            problem: shown(&self.problem),
        }
    }
}

impl KeyPath {
    pub(super) fn of(key: &str) -> Self {
        Self(vec![Step::Key(key.to_owned())])
    }

    pub(super) fn key(&self, key: &str) -> Self {
        Self([self.0.as_slice(), &[Step::Key(key.to_owned())]].concat())
    }

    pub(super) fn item(&self, position: usize) -> Self {
        Self([self.0.as_slice(), &[Step::Item(position)]].concat())
    }

    pub(super) fn invalid(&self, problem: impl Into<String>) -> Invalid {
        Invalid { path: self.clone(), problem: problem.into() }
    }

    fn within(&self, value: u64, allowed: RangeInclusive<u64>, show: fn(u64) -> String) -> Result<u64, Invalid> {
        if allowed.contains(&value) {
            return Ok(value);
        }
        let (min, max) = allowed.into_inner();
        Err(self.invalid(format!("{} is out of range; give {} to {}", show(value), show(min), show(max))))
    }

    pub(super) fn number(
        &self,
        value: Option<u64>,
        default: u64,
        allowed: RangeInclusive<u64>,
    ) -> Result<u64, Invalid> {
        self.within(value.unwrap_or(default), allowed, grouped)
    }

    pub(super) fn seconds(
        &self,
        value: Option<Seconds>,
        default: u64,
        allowed: RangeInclusive<u64>,
    ) -> Result<u64, Invalid> {
        self.within(value.map_or(default, |it| it.0), allowed, |it| Seconds(it).to_string())
    }

    pub(super) fn bytes(
        &self,
        value: Option<Bytes>,
        default: u64,
        allowed: RangeInclusive<u64>,
    ) -> Result<u64, Invalid> {
        self.within(value.map_or(default, |it| it.0), allowed, |it| Bytes(it).to_string())
    }

    pub(super) fn rate(&self, value: Option<u64>, default: u64) -> Result<u64, Invalid> {
        Some(value.unwrap_or(default)).filter(|rate| *rate > 0).ok_or_else(|| self.invalid("give a rate above 0"))
    }

    pub(super) fn at_most(&self, count: usize, max: usize, plural: &str) -> Result<(), Invalid> {
        if count > max {
            Err(self.invalid(format!("at most {} {plural} are allowed", grouped(max as u64))))
        } else {
            Ok(())
        }
    }

    pub(super) fn name(&self, name: &str) -> Result<String, Invalid> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(self.invalid(format!("a name has 1 to {NAME_BYTES_MAX} bytes and no control characters")));
        }
        Ok(name.to_owned())
    }

    /// Resolves the name of a `noun`.
    pub(super) fn find<T: Copy>(&self, noun: &str, name: &str, known: &BTreeMap<String, T>) -> Result<T, Invalid> {
        known.get(name).copied().ok_or_else(|| {
            let choices = if known.is_empty() { "none".to_owned() } else { listed(known.keys().map(String::as_str)) };
            self.invalid(format!("the {noun} {name:?} does not exist; the scenario has {choices}"))
        })
    }
}
