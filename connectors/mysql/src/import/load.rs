//! Runs a dump's statements as a login that has rights in one empty database only.
//!
//! The server enforces the login's limits. Statements are classified only to decide what is listed and what is an error.

use std::collections::BTreeSet;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::dump::{DumpFile, LOGIN, LoadedDump, Omissions, excerpt};
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};

use super::script::{Item, Script};
use super::statement::{Kind, head};
use crate::definitions::{Layout, rewrite};
use crate::endpoint::Endpoint;
use crate::failure::{Side, number};
use crate::lexer::{Token, find, replace, tokens};
use crate::quote;
use crate::sandbox::create_named_login;
use crate::server::Server;
use crate::session::Session;
use crate::target::{adapt, dialect, tables};

/// Errors for a missing privilege, or for a variable, mode, function or table that the sandbox lacks.
const LACKING: [u16; 10] = [1044, 1045, 1142, 1143, 1146, 1193, PRIVILEGE_NEEDED, 1231, 1305, 1370];
const PRIVILEGE_NEEDED: u16 = 1227;
const TABLE_EXISTS: u16 = 1050;
/// Warnings that a value was not stored as written.
const VALUE_CHANGED: [u16; 5] = [1048, OUT_OF_RANGE, 1265, 1292, 1366];
/// A server also reports this for its own dump of the largest value of a `FLOAT(M,D)`.
const OUT_OF_RANGE: u16 = 1264;

/// The setting of a header that has the character set of a script which states none, and is not UTF-8.
pub(super) const ASSUMED_CHARSET: &str = "assumed_charset";

pub(super) fn load(file: &DumpFile, metadata: &SourceMetadata, admin_url: &str) -> Result<LoadedDump, SourceError> {
    let url = create_named_login(admin_url, LOGIN)?;
    let mut admin = Session::open_server(&Endpoint::parse(admin_url, None)?, Side::Target)?;
    let database = quote::name(&metadata.database);
    admin.execute(format!("CREATE DATABASE {database} CHARACTER SET utf8mb4"))?;
    // In a grant, the name is a pattern that could match the server's own databases.
    let pattern = database.replace('\\', "\\\\").replace('_', "\\_").replace('%', "\\%");
    admin.execute(format!("GRANT ALL ON {pattern}.* TO {LOGIN}@localhost"))?;
    admin.execute("SET GLOBAL innodb_flush_log_at_trx_commit = 0, GLOBAL innodb_strict_mode = OFF")?;
    let is_other_product = !metadata.engine_version.is_empty()
        && Server::new(&metadata.engine_version).is_mariadb != admin.server.is_mariadb;
    let mut loader = Loader {
        session: Session::open(&Endpoint::parse(&url, None)?, Side::Target)?,
        collations: adapt::collations(&mut admin)?,
        is_other_product,
        is_transcoded: file.is_transcoded(),
        omissions: Omissions::default(),
        findings: Vec::new(),
    };
    // Not every program orders its tables by their references.
    loader.session.execute("SET foreign_key_checks = 0")?;
    if let Some(charset) = metadata.settings.get(ASSUMED_CHARSET) {
        loader.session.execute(format!("SET NAMES {charset}"))?;
        let message = format!("it is not UTF-8 and states no character set, so it was read as {charset}");
        loader.findings.push(Caveat::Adapted.finding("the text", message));
    }
    let mut script = Script::new(file.lines()?);
    while let Some(item) = script.read()? {
        let refusal = match item {
            Item::Statement(Kind::CreateDatabase(name), sql) if name == metadata.database => {
                loader.set_defaults(&sql)?
            }
            Item::Statement(Kind::Use(_) | Kind::CreateDatabase(_) | Kind::DropDatabase, _) | Item::Comment(_) => None,
            Item::Statement(kind, sql) if script.database() == metadata.database || kind == Kind::Set => {
                loader.run(&kind, &sql)?
            }
            Item::Statement(..) => None,
            Item::ClientCommand(name) => {
                loader.omissions.add("client commands", name);
                None
            }
            Item::Message(text) => {
                loader.omissions.add("what the dump program failed at", text);
                None
            }
            Item::Unfinished(_) => {
                loader.omissions.add("the text after the end of the dump", format!("from line {}", script.line()));
                None
            }
        };
        if let Some(reason) = refusal {
            return Err(loader.omissions.failure(script.line(), &reason));
        }
    }
    loader.session.execute("COMMIT")?;
    if is_other_product {
        let message = format!(
            "they are in the form of {}, in which the dump was loaded. JSON values and text may sort and compare \
             differently, and coordinates may be in another order",
            admin.server.name()
        );
        loader.findings.push(Caveat::Adapted.finding("definitions", message));
    }
    Ok(LoadedDump { url: admin_url.to_owned(), findings: [loader.omissions.findings(), loader.findings].concat() })
}

struct Loader {
    session: Session,
    collations: BTreeSet<String>,
    is_other_product: bool,
    is_transcoded: bool,
    omissions: Omissions,
    findings: Vec<Finding>,
}

impl Loader {
    /// Returns the reason if a statement fails and can't be skipped.
    fn run(&mut self, kind: &Kind, sql: &[u8]) -> Result<Option<String>, SourceError> {
        let refusal = match kind {
            Kind::Rows => self.insert(sql)?,
            Kind::Table { name, .. } => self.create_table(name, sql)?,
            _ => self.other(kind, sql)?,
        };
        if *kind == Kind::Set && self.is_transcoded {
            self.session.execute("SET character_set_client = utf8mb4, character_set_connection = utf8mb4")?;
        }
        Ok(refusal)
    }

    /// Applies the options of `CREATE DATABASE` to the database, which exists already.
    fn set_defaults(&mut self, sql: &[u8]) -> Result<Option<String>, SourceError> {
        let tokens: Vec<Token<'_>> = head(sql).into_iter().filter(|it| !it.is("=")).collect();
        let value = |words: &[&str]| Some(tokens.get(find(&tokens, words)? + words.len())?.text());
        let charset = value(&["CHARACTER", "SET"]).or_else(|| value(&["CHARSET"]));
        let options = [("CHARACTER SET", charset), ("COLLATE", value(&["COLLATE"]))];
        for (option, name) in options.into_iter().filter_map(|(option, name)| Some((option, name?))) {
            self.other(&Kind::Alter, format!("ALTER DATABASE {option} {}", quote::name(&name)).as_bytes())?;
        }
        Ok(None)
    }

    /// Returns the reason if the rows were not stored as written.
    fn insert(&mut self, sql: &[u8]) -> Result<Option<String>, SourceError> {
        if let Some(reason) = self.session.attempt(sql)? {
            return Ok(Some(reason));
        }
        let mut warnings = self.session.warnings()?;
        warnings.retain(|(number, _)| VALUE_CHANGED.contains(number));
        if !warnings.is_empty() {
            // A note reports a rounded number, which even a strict server accepts.
            let all = self.session.rows("SHOW WARNINGS")?;
            let is_note = |message: &str| all.iter().any(|it| it.text(0) == "Note" && it.text(2) == message);
            for (_, message) in warnings.extract_if(.., |(number, text)| *number == OUT_OF_RANGE || is_note(text)) {
                self.omissions.add("the exact values", message.split(" at row ").next().unwrap_or_default());
            }
            // An ENUM can hold the empty error value, which is stored again with a warning.
            let enums = self.session.rows(
                "SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND data_type = 'enum'",
            )?;
            warnings
                .retain(|(_, message)| !enums.iter().any(|it| message.contains(&format!("column '{}'", it.text(0)))));
        }
        Ok(warnings.pop().map(|(_, message)| message))
    }

    /// Creates a table as a restore does: without the parts that the server refuses, which are listed.
    fn create_table(&mut self, name: &str, sql: &[u8]) -> Result<Option<String>, SourceError> {
        let mut sql = with_engine_option(&self.with_known_collations(sql));
        if self.is_other_product && self.session.server.is_mariadb {
            let (translated, changes) = dialect::table_for_mariadb(name, &sql);
            self.findings.extend(changes);
            sql = translated;
        }
        let Err(failure) = self.session.execute(&sql) else { return Ok(None) };
        let is_final = failure.is(&[TABLE_EXISTS]) || failure.is(&number::DENIED);
        let (reason, layout) = (failure.reason()?, Layout::parse(name, &sql));
        // Without quotes, a column can't be told from an index, and might be left out.
        if is_final || layout.parts.first().is_none_or(|it| it.kind != "column") {
            return Ok(Some(reason));
        }
        let reduced = tables::reduce(&layout, &reason, &mut |sql| {
            self.session.execute(format!("DROP TABLE IF EXISTS {}", quote::name(name)))?;
            self.session.attempt(sql)
        })?;
        let Some((_, lost)) = reduced else { return Ok(Some(reason)) };
        for it in lost {
            let [part, reason] = [it.expected, it.reason].map(Option::unwrap_or_default);
            let kept = it.found.map_or_default(|kept| format!("; it is {kept}"));
            self.findings.push(Caveat::NotCaptured.finding(it.object, format!("{part}, because: {reason}{kept}")));
        }
        Ok(None)
    }

    /// Runs a statement that adds no rows. A syntax error is evidence of damage, unless the statement's kind is clear.
    fn other(&mut self, kind: &Kind, sql: &[u8]) -> Result<Option<String>, SourceError> {
        let mut sql = self.with_known_collations(sql);
        if let Some((_, account)) = rewrite::definer(&sql) {
            self.omissions.add("owners", account.to_string());
            sql = rewrite::with_definer(&sql, None);
        }
        let Err(failure) = self.session.execute(&sql) else { return Ok(None) };
        let may_skip = match kind {
            Kind::Drop => return failure.reason().map(|_| None),
            // Such a setting belongs to the server, as do those for replication.
            Kind::Set if failure.is(&[PRIVILEGE_NEEDED]) => return Ok(None),
            Kind::Other => failure.is(&LACKING) || sql.starts_with(b"CHANGE "),
            Kind::Alter => self.is_other_product || !failure.is(&[number::SYNTAX]),
            _ => true,
        };
        let reason = failure.reason()?;
        if !may_skip {
            return Ok(Some(reason));
        }
        let kind = if *kind == Kind::Grant { "grants" } else { "statements" };
        self.omissions.add(kind, format!("{} ({reason})", excerpt(&String::from_utf8_lossy(&sql))));
        Ok(None)
    }

    fn with_known_collations(&mut self, sql: &[u8]) -> Vec<u8> {
        let mut substitute = |name: &str| {
            let other = adapt::substitute(name, &self.collations)?;
            self.omissions.add("collations", format!("{name} (replaced by {other})"));
            Some(other)
        };
        let sql = rewrite::with_collations(sql, &mut substitute);
        let tokens = tokens(&sql);
        let setting = find(&tokens, &["collation_connection", "="]).and_then(|at| tokens.get(at + 2));
        replace(&sql, setting.and_then(|name| Some((name.span(), substitute(&name.text())?))))
    }
}

/// A table's statement with `ENGINE` for `TYPE`, as MySQL called that option before version 4.1.
fn with_engine_option(sql: &[u8]) -> Vec<u8> {
    let tokens = tokens(sql);
    let option = rewrite::end_of_columns(&tokens).and_then(|at| tokens.get(at + 1)).filter(|it| it.is("TYPE"));
    replace(sql, option.map(|it| (it.span(), "ENGINE".to_owned())))
}
