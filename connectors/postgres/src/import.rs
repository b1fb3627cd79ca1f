//! Reads SQL scripts for PostgreSQL, and the archives of `pg_dump`. `pg_restore` turns an archive into a script, without
//! connecting to anything.

mod load;
mod script;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::dump::survey::{
    Databases, NO_CLOSING_LINES, UNNAMED, dated_line, no_tables, repeated, unfinished, unproven,
};
use strongroom_connector::dump::{
    DumpFile, DumpHeader, DumpLoader, Lines, LoadedDump, PLACEHOLDER_DATABASE, truncated, unusable,
};
use strongroom_connector::source::{SourceError, SourceMetadata};

use self::script::{Item, Script, first_name, head};
use crate::sandbox::{newest_if_older_than, pg_restore};

/// The start of the first and the last comment of `pg_dump` and `pg_dumpall`.
const TITLE: &str = "-- PostgreSQL database ";
/// The key under which a header's position names the selected database. The sandbox's own has another name, because the
/// selected one may be `postgres`.
const SELECTED: &str = "database";
/// The subject of the finding for a dump that is newer than every installed server.
const OLDER_SERVER: &str = "the server version";

pub(crate) struct PostgresDumps;

impl DumpLoader for PostgresDumps {
    fn recognises(&self, file: &DumpFile) -> bool {
        self.first_sign(file).is_some()
    }

    fn first_sign(&self, file: &DumpFile) -> Option<usize> {
        let signs = ["postgresql", "pg_catalog", "\\connect", "nextval('", "\"public\"."];
        archive_format(file).map(|_| 0).or_else(|| file.first_mention(&signs))
    }

    fn placeholder_url(&self) -> String {
        format!("postgres://none@%2Fdev%2Fnull:5432/{PLACEHOLDER_DATABASE}")
    }

    fn inspect(&self, file: &DumpFile) -> Result<DumpHeader, SourceError> {
        let (mut survey, mut script) = (Survey::default(), script(file)?);
        survey.header.written = archive_time(file)?;
        while let Some(item) = script.read()? {
            match item {
                Item::Comment(text) => survey.comment(&text),
                Item::Statement(sql) => survey.statement(&sql, &script)?,
                Item::Copy(sql) => {
                    survey.statement(&sql, &script)?;
                    while script.row()?.is_some() {}
                }
                // A script around the dump program may have added a line.
                Item::Unfinished(head) if survey.is_complete() && !has_content(&head) => {}
                Item::Unfinished(_) if survey.databases.has_tables() || survey.dumps > 0 => {
                    return Err(unfinished(script.line()));
                }
                Item::Unfinished(_) | Item::ClientCommand(_) => {}
            }
        }
        let mut header = survey.conclude(file)?;
        fall_back_to_older_server(&mut header.metadata);
        Ok(header)
    }

    fn load(&self, file: &DumpFile, header: &DumpHeader, admin_url: &str) -> Result<LoadedDump, SourceError> {
        load::load(script(file)?, &header.metadata, admin_url)
    }
}

/// Most scripts of a newer version also load into an older server, so that server decides.
fn fall_back_to_older_server(metadata: &mut SourceMetadata) {
    let Some(newest) = newest_if_older_than(&metadata.engine_version) else { return };
    let dumped = std::mem::replace(&mut metadata.engine_version, newest.to_string());
    let message = format!("the dump is from PostgreSQL {dumped}, and this host's newest server is version {newest}");
    metadata.findings.push(Caveat::Adapted.finding(OLDER_SERVER, message));
}

/// The state of a pass over a script.
#[derive(Default)]
struct Survey {
    header: DumpHeader,
    databases: Databases,
    /// The encoding and the locale of each database.
    settings: BTreeMap<String, BTreeMap<String, String>>,
    /// The titles so far, and those whose last line has not followed.
    dumps: usize,
    open: Vec<String>,
    /// The number of the dump that has created the tables of each database.
    origins: BTreeMap<String, usize>,
    is_in_transaction: bool,
    /// Whether a statement follows the last line of the last dump.
    has_tail: bool,
}

fn has_content(head: &str) -> bool {
    ["CREATE ", "COPY ", "INSERT "].iter().any(|it| head.starts_with(it))
}

impl Survey {
    const fn is_complete(&self) -> bool {
        self.dumps > 0 && self.open.is_empty() && !self.has_tail
    }

    fn comment(&mut self, text: &str) {
        if text.starts_with(TITLE) && text.ends_with("dump") {
            self.dumps += 1;
            self.open.push(text.trim_start_matches("-- ").to_owned());
        } else if text.starts_with(TITLE) && text.ends_with("dump complete") {
            self.has_tail &= self.open.pop().is_none();
        } else if let Some(version) = text.strip_prefix("-- Dumped from database version ") {
            version.clone_into(&mut self.header.metadata.engine_version);
        } else if let Some(time) = text.strip_prefix("-- Started on ") {
            self.header.written = Some(time.to_owned());
        } else if self.dumps == 0 && self.header.written.is_none() {
            self.header.written = dated_line(text);
        }
    }

    fn statement(&mut self, sql: &[u8], script: &Script) -> Result<(), SourceError> {
        let head = head(sql);
        self.has_tail = true;
        self.is_in_transaction = load::begins_transaction(&head).unwrap_or(self.is_in_transaction);
        if head.starts_with("SET CLIENT_ENCODING ") || head.starts_with("CREATE DATABASE ") {
            let sql = String::from_utf8_lossy(sql);
            let database = sql.strip_prefix("CREATE DATABASE ").map_or_else(|| script.database.clone(), first_name);
            let settings = self.settings.entry(database).or_default();
            for name in ["client_encoding", "LOCALE", "LC_COLLATE", "LC_CTYPE", "ICU_LOCALE"] {
                let value = sql.split_once(&format!(" {name} = '")).and_then(|(_, rest)| rest.split('\'').next());
                settings.extend(value.map(|value| (name.to_owned(), value.to_owned())));
            }
        } else if has_content(&head) && !load::is_about_server(&head) {
            let is_table = load::creates_table(&head);
            self.databases.add(&script.database, is_table);
            if is_table && self.origins.insert(script.database.clone(), self.dumps).is_some_and(|it| it != self.dumps) {
                return Err(repeated(script.line()));
            }
        }
        Ok(())
    }

    fn conclude(mut self, file: &DumpFile) -> Result<DumpHeader, SourceError> {
        if let Some(title) = self.open.last() {
            return Err(truncated(&format!("{title} complete")));
        }
        if self.is_in_transaction {
            return Err(unusable("it is truncated: it ends inside a transaction"));
        }
        let is_complete = self.is_complete();
        if !is_complete && !self.databases.has_tables() {
            return Err(no_tables());
        }
        let (database, others) = self.databases.select(file.database())?;
        let (metadata, database) = (&mut self.header.metadata, database.unwrap_or_else(|| UNNAMED.to_owned()));
        metadata.settings =
            [UNNAMED, &database].into_iter().filter_map(|it| self.settings.remove(it)).flatten().collect();
        metadata.settings.retain(|name, _| !(file.is_transcoded() && name == "client_encoding"));
        metadata.findings.extend(others.into_iter().chain((!is_complete).then(|| unproven(NO_CLOSING_LINES))));
        metadata.position.insert(SELECTED.to_owned(), database);
        UNNAMED.clone_into(&mut metadata.database);
        Ok(self.header)
    }
}

fn archive_format(file: &DumpFile) -> Option<&'static str> {
    if file.head.starts_with(b"PGDMP") {
        Some(if file.path.ends_with("toc.dat") { "directory" } else { "custom" })
    } else {
        file.head.starts_with(b"toc.dat\0").then_some("tar")
    }
}

/// The output of `pg_restore`, if the file is an archive.
fn unpack(file: &DumpFile, option: &str) -> Result<Option<Lines>, SourceError> {
    let Some(format) = archive_format(file) else { return Ok(None) };
    let mut command = Command::new(pg_restore());
    command.args(["--file=-", "--format", format, option]);
    command.args(file.path.parent().filter(|_| format == "directory").map(|it| Path::new(".").join(it)));
    file.lines()?.through(&mut command).map(Some)
}

fn script(file: &DumpFile) -> Result<Script, SourceError> {
    unpack(file, "--create")?.map_or_else(|| file.lines(), Ok).map(Script::new)
}

fn archive_time(file: &DumpFile) -> Result<Option<String>, SourceError> {
    let Some(mut lines) = unpack(file, "--list")? else { return Ok(None) };
    while let Some(line) = lines.read()? {
        if let Some(time) = line.strip_prefix(b"; Archive created at ") {
            return Ok(Some(String::from_utf8_lossy(time).trim().to_owned()));
        }
    }
    Ok(None)
}
