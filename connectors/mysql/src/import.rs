//! Reads SQL scripts for MySQL and MariaDB, whichever program has written them.

mod completeness;
mod load;
mod script;
mod statement;

use std::collections::BTreeSet;

use strongroom_connector::dump::survey::{Databases, dated_line, no_tables, repeated, unfinished, unproven};
use strongroom_connector::dump::{DumpFile, DumpHeader, DumpLoader, LoadedDump, PLACEHOLDER_DATABASE};
use strongroom_connector::source::SourceError;

use self::completeness::{Completeness, LAST_LINE};
use self::script::{Item, Script};
use self::statement::Kind;

pub(crate) struct MysqlDumps;

impl DumpLoader for MysqlDumps {
    fn recognises(&self, file: &DumpFile) -> bool {
        self.first_sign(file).is_some()
    }

    fn first_sign(&self, file: &DumpFile) -> Option<usize> {
        file.first_mention(&["mysql", "mariadb", "/*!", "`", "auto_increment"]).filter(|_| !file.head.contains(&0))
    }

    fn placeholder_url(&self) -> String {
        format!("mysql://none@localhost/{PLACEHOLDER_DATABASE}?socket=/dev/null&defaults-file=/dev/null")
    }

    fn inspect(&self, file: &DumpFile) -> Result<DumpHeader, SourceError> {
        let (mut survey, mut script) = (Survey::default(), Script::new(file.lines()?));
        while let Some(item) = script.read()? {
            match item {
                Item::Comment(text) => survey.comment(&text),
                Item::Statement(kind, sql) => survey.statement(&kind, &sql, &script)?,
                Item::Message(text) => survey.completeness.message(&text),
                // A script around the dump program may have added a line.
                Item::Unfinished(Kind::Other) if survey.completeness.is_closed() => {}
                Item::Unfinished(_) if survey.databases.has_tables() || survey.completeness.has_started() => {
                    return Err(unfinished(script.line()));
                }
                Item::Unfinished(_) | Item::ClientCommand(_) => {}
            }
        }
        let Survey { mut header, databases, completeness, date, .. } = survey;
        let doubt = completeness.conclude()?;
        if doubt.is_some() && !databases.has_tables() {
            return Err(no_tables());
        }
        let (database, others) = databases.select(file.database())?;
        header.metadata.database = database.unwrap_or_else(|| script.database().to_owned());
        header.metadata.findings.extend(others.into_iter().chain(doubt.map(unproven)));
        header.written = header.written.or(date);
        Ok(header)
    }

    fn load(&self, file: &DumpFile, header: &DumpHeader, admin_url: &str) -> Result<LoadedDump, SourceError> {
        load::load(file, &header.metadata, admin_url)
    }
}

/// The state of a pass over a script.
#[derive(Default)]
struct Survey {
    header: DumpHeader,
    databases: Databases,
    completeness: Completeness,
    /// A comment with a time, before the first table or after the last row.
    date: Option<String>,
    has_date_at_start: bool,
    /// The tables of the earlier dumps in the file, and those of the current one.
    earlier: BTreeSet<(String, String)>,
    tables: BTreeSet<(String, String)>,
    /// Whether the script sets its character set, or its current table may hold bytes that are no text.
    has_charset: bool,
    has_binary_column: bool,
}

impl Survey {
    fn comment(&mut self, text: &str) {
        self.completeness.comment(text);
        let version = &mut self.header.metadata.engine_version;
        if !self.databases.has_tables()
            && let Some(found) = server_version(text).filter(|_| version.is_empty())
        {
            *version = found;
        }
        if let Some(time) = text.strip_prefix(LAST_LINE).and_then(|rest| rest.strip_prefix(" on ")) {
            self.header.written = Some(time.trim().to_owned());
        } else if self.date.is_none() {
            self.date = dated_line(text);
            self.has_date_at_start = self.date.is_some() && !self.databases.has_tables();
        }
    }

    fn statement(&mut self, kind: &Kind, sql: &[u8], script: &Script) -> Result<(), SourceError> {
        if self.completeness.is_closed() {
            self.earlier.append(&mut self.tables);
        }
        self.completeness.statement(kind, sql);
        if kind.has_content() && !self.has_date_at_start {
            self.date = None;
        }
        self.has_charset |= *kind == Kind::Set && statement::sets_charset(sql);
        if *kind == Kind::Rows && !self.has_charset && !self.has_binary_column && std::str::from_utf8(sql).is_err() {
            self.header.metadata.settings.insert(load::ASSUMED_CHARSET.to_owned(), "latin1".to_owned());
        }
        if let Kind::Table { name, .. } = kind {
            let text = String::from_utf8_lossy(sql).to_lowercase();
            self.has_binary_column = ["blob", "binary(", "bit("].iter().any(|it| text.contains(it));
            let table = (script.database().to_owned(), name.clone());
            if self.earlier.contains(&table) {
                return Err(repeated(script.line()));
            }
            self.tables.insert(table);
            let version = &mut self.header.metadata.engine_version;
            if version.is_empty() && text.contains("utf8mb4_0900_") {
                "8.0".clone_into(version);
            }
        }
        if matches!(kind, Kind::Table { .. } | Kind::Definition | Kind::Rows) {
            self.databases.add(script.database(), matches!(kind, Kind::Table { .. }));
        }
        Ok(())
    }
}

/// The version of the server that a comment names, as in `Server version: 8.0.36` or `(MySQL 5.7.44)`.
fn server_version(comment: &str) -> Option<String> {
    let words: Vec<&str> = comment
        .split(|it: char| it.is_whitespace() || ":()".contains(it))
        .filter(|it| !["", "-"].contains(it))
        .collect();
    // The version of the dump program itself is followed by a comma.
    if let Some(word) = words.iter().find(|it| it.contains("-MariaDB") && !it.ends_with(',')) {
        return Some((*word).to_owned());
    }
    let is_label = |before: &[&str]| match before {
        [.., server, version] if version.eq_ignore_ascii_case("version") => server.eq_ignore_ascii_case("server"),
        [.., product] => product.eq_ignore_ascii_case("mysql"),
        [] => false,
    };
    let is_number = |word: &str| word.starts_with(|it: char| it.is_ascii_digit());
    let (_, word) =
        words.iter().enumerate().find(|(at, it)| is_number(it) && words.get(..*at).is_some_and(is_label))?;
    // Navicat writes 80036 for 8.0.36, and does not name the product.
    let version =
        word.parse::<u32>().map_or_else(|_| (*word).to_owned(), |it| format!("{}.{}", it / 10_000, it / 100 % 100));
    let is_mariadb = ["10.", "11.", "12."].iter().any(|it| version.starts_with(it));
    Some(if is_mariadb { format!("{version}-MariaDB") } else { version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_is_found_in_the_comments_of_any_program() {
        for (comment, expected) in [
            ("-- MySQL dump 10.13  Distrib 8.0.36, for Linux", None),
            ("-- MariaDB dump 10.19  Distrib 10.11.6-MariaDB, for Linux", None),
            ("-- Server version\t8.0.36-0ubuntu0", Some("8.0.36-0ubuntu0")),
            ("-- Version du serveur : 10.4.28-MariaDB", Some("10.4.28-MariaDB")),
            ("-- Adminer 4.8.1 MySQL 5.5.5-10.4.28-MariaDB dump", Some("5.5.5-10.4.28-MariaDB")),
            ("# Host: db (MySQL 5.7.44)", Some("5.7.44")),
            ("/*\n Source Server Version : 100428\n*/", Some("10.4-MariaDB")),
            ("-- PHP Version: 8.2.4", None),
        ] {
            assert_eq!(server_version(comment).as_deref(), expected, "{comment}");
        }
    }
}
