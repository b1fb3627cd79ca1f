//! What a pass over a script finds in any engine: its databases, its date, and whether it is complete.

use std::collections::BTreeSet;

use super::unusable;
use crate::caveat::Caveat;
use crate::source::{Finding, SourceError};

/// The name of a database that the script does not name.
pub const UNNAMED: &str = "imported";

/// The subject of the finding that names the databases which were not selected.
pub const OTHER_DATABASES: &str = "the file's other databases";

/// The databases in which a script defines or stores something.
#[derive(Debug, Default)]
pub struct Databases {
    with_tables: BTreeSet<String>,
    all: BTreeSet<String>,
}

impl Databases {
    /// Records a definition, or rows.
    pub fn add(&mut self, database: &str, is_table: bool) {
        self.all.insert(database.to_owned());
        self.with_tables.extend(is_table.then(|| database.to_owned()));
    }

    /// Whether the script creates a table.
    pub fn has_tables(&self) -> bool {
        !self.with_tables.is_empty()
    }

    /// The database to load, if there is any, and a finding that names the others.
    pub fn select(&self, wanted: Option<&str>) -> Result<(Option<String>, Option<Finding>), SourceError> {
        let candidates = if self.has_tables() { &self.with_tables } else { &self.all };
        let list = |names: &mut dyn Iterator<Item = &String>| names.cloned().collect::<Vec<_>>().join(", ");
        let (names, only) = (list(&mut candidates.iter()), candidates.first().filter(|_| candidates.len() == 1));
        let selected = match (wanted.map(|name| (name, self.all.get(name))), only) {
            _ if candidates.is_empty() => None,
            (Some((_, Some(name))), _) | (None, Some(name)) => Some(name),
            (Some(_), Some(name)) if name == UNNAMED => Some(name),
            (Some((name, None)), _) => {
                return Err(unusable(format!("it has no database {name}, only {names}"))
                    .advise("Give one of these names with --database."));
            }
            (None, None) => {
                return Err(unusable(format!("it holds more than one database: {names}"))
                    .advise("Select one with --database NAME, and give each database its own --source."));
            }
        };
        let others = Some(list(&mut self.all.iter().filter(|it| Some(*it) != selected))).filter(|it| !it.is_empty());
        let report = if wanted.is_some() { Caveat::note } else { Caveat::finding };
        Ok((selected.cloned(), others.map(|names| report(Caveat::NotCaptured, OTHER_DATABASES, names))))
    }
}

/// The error for a text that is no dump.
pub fn no_tables() -> SourceError {
    unusable("it has no statement that creates a table").advise(
        "Give a file of SQL with definitions and rows. If it is encrypted, or packed with anything but zip, tar, gzip, \
         zstd, xz, bzip2 or lz4, unpack it first.",
    )
}

/// The error for a script whose last statement has no end.
pub fn unfinished(line: u64) -> SourceError {
    unusable(format!("it is truncated: it ends inside the statement that starts in line {line}"))
        .advise("If only the last semicolon of a file is missing, add it. Otherwise, use an intact copy.")
}

/// The error for dumps of one database that were appended to each other.
pub fn repeated(line: u64) -> SourceError {
    unusable(format!("it holds more than one dump: another one starts near line {line}"))
        .advise("Split the file there, and import the parts.")
}

/// The doubt about a script whose program writes no closing lines.
pub const NO_CLOSING_LINES: &str =
    "the file has no closing lines that prove it complete, so tables or rows may be missing at its end";

/// The finding for a script that may be incomplete.
pub fn unproven(doubt: &str) -> Finding {
    Caveat::NotConfirmed.finding("completeness", doubt)
}

/// The first line of a comment that has a year and a time of day.
pub fn dated_line(comment: &str) -> Option<String> {
    let is_year = |number: &str| number.len() == 4 && (number.starts_with("19") || number.starts_with("20"));
    let is_clock = |it: &[u8]| matches!(it, [b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9']);
    let is_dated = |line: &&str| {
        line.split(|it: char| !it.is_ascii_digit()).any(is_year) && line.as_bytes().windows(4).any(is_clock)
    };
    comment.lines().find(is_dated).map(|line| line.trim().to_owned())
}
