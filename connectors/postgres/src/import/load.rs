//! Runs a dump's statements as the unprivileged owner of an empty database.
//!
//! The server enforces the login's limits. Statements are classified only to decide what is listed and what is an error.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::dump::survey::UNNAMED;
use strongroom_connector::dump::{LOGIN, LoadedDump, Omissions, excerpt};
use strongroom_connector::source::{SourceError, SourceMetadata};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::script::{Item, Script, head};
use super::{OLDER_SERVER, SELECTED};
use crate::Endpoint;
use crate::driver::Refusal;
use crate::failure::Side;
use crate::failure::reason;
use crate::names::{literal, quoted};
use crate::query::IMPORTED_LOCALE;
use crate::sandbox::create_named_login;
use crate::session::Session;
use crate::target::location::maintenance;

/// The commands that `pg_dump` writes itself, which need no mention.
const USUAL_COMMANDS: [&str; 5] = ["\\connect", "\\c", "\\encoding", "\\restrict", "\\unrestrict"];
/// The other statements without which rows would be missing or wrong.
const ESSENTIAL: [&str; 7] = ["INSERT ", "COPY ", "SELECT ", "UPDATE ", "DELETE ", "WITH ", "DO "];

pub(super) fn creates_table(head: &str) -> bool {
    head.starts_with("CREATE TABLE ") || head.starts_with("CREATE UNLOGGED TABLE ")
}

/// Whether a statement defines something outside of any database.
pub(super) fn is_about_server(head: &str) -> bool {
    head.split(' ').nth(1).is_some_and(|it| ["DATABASE", "ROLE", "USER", "TABLESPACE"].contains(&it))
}

/// True if a statement starts a transaction, and false if it ends one.
pub(super) fn begins_transaction(head: &str) -> Option<bool> {
    match head.split(' ').next()? {
        "BEGIN" | "START" => Some(true),
        "COMMIT" | "END" => Some(false),
        _ => None,
    }
}

pub(super) fn load(mut script: Script, metadata: &SourceMetadata, admin_url: &str) -> Result<LoadedDump, SourceError> {
    let url = create_named_login(admin_url, LOGIN)?;
    let encoding = literal(metadata.settings.get("client_encoding").map_or("UTF8", String::as_str));
    let has_locale = create_database(&Endpoint::parse(admin_url, None)?, metadata, &encoding)?;
    let mut session = Session::open(&Endpoint::parse(&url, None)?, Side::Source)?;
    session.batch("SET synchronous_commit TO off; RESET search_path")?;
    let omissions = Omissions::default();
    let mut loader = Loader { session, encoding, omissions, is_cleaning: false, is_in_transaction: false };
    let selected = metadata.position.get(SELECTED).map_or(UNNAMED, String::as_str);
    let is_older = metadata.findings.iter().any(|it| it.subject == OLDER_SERVER);
    let hint =
        if is_older { ". The dump is from a newer PostgreSQL than this host has: install that version" } else { "" };
    while let Some(item) = script.read()? {
        let is_selected = script.database == selected;
        let result = match item {
            Item::Unfinished(_) => {
                loader.omissions.add("the text after the end of the dump", format!("from line {}", script.line()));
                Ok(())
            }
            Item::Comment(text) if text.starts_with(super::TITLE) => {
                loader.is_cleaning = text.ends_with("dump") && loader.is_empty()?;
                Ok(())
            }
            Item::Statement(sql) if is_selected || script.database == UNNAMED && head(&sql).starts_with("SET ") => {
                loader.statement(&sql)
            }
            Item::Copy(_) if !is_selected => {
                while script.row()?.is_some() {}
                Ok(())
            }
            Item::Copy(sql) => loader.copy(&sql, &mut script),
            Item::ClientCommand(name) if !USUAL_COMMANDS.contains(&name.as_str()) => {
                loader.omissions.add("client commands", name);
                Ok(())
            }
            Item::ClientCommand(_) | Item::Comment(_) | Item::Statement(_) => Ok(()),
        };
        result.map_err(|error| loader.omissions.failure(script.line(), &format!("{}{hint}", reason(error))))?;
    }
    // This fails inside a transaction, which the end of the session would roll back.
    let closed = loader.session.batch("DISCARD ALL");
    closed.map_err(|_| loader.omissions.failure(script.line(), "the dump ends inside a transaction"))?;
    let mut findings = loader.omissions.findings();
    let owner = format!("all objects belong to the role {LOGIN}, unless they are restored with --no-owner");
    findings.push(Caveat::NotCaptured.note("the original ownership", owner));
    let locale = "text sorts by its bytes, as in C. To restore with another locale, create the database first";
    findings.extend((!has_locale).then(|| Caveat::NotCaptured.note(IMPORTED_LOCALE, locale)));
    Ok(LoadedDump { url, findings })
}

/// Returns whether the database has the dump's locale, which the dump may not state and this host may lack.
fn create_database(admin: &Endpoint, metadata: &SourceMetadata, encoding: &str) -> Result<bool, SourceError> {
    let mut server = maintenance(admin)?;
    let create =
        format!("CREATE DATABASE {} OWNER {LOGIN} TEMPLATE template0 ENCODING {encoding}", quoted(admin.database()));
    let locales = metadata.settings.iter().filter(|(name, _)| *name != "client_encoding");
    let mut options: Vec<String> = locales.map(|(name, value)| format!("{name} {}", literal(value))).collect();
    options.extend(metadata.settings.contains_key("ICU_LOCALE").then(|| "LOCALE_PROVIDER icu".to_owned()));
    let has_locale = !options.is_empty() && server.batch(&format!("{create} {}", options.join(" "))).is_ok();
    // The sandbox's own locale has the case rules of Unicode, but only suits that encoding.
    if !has_locale && server.batch(&create).is_err() {
        server.batch(&format!("{create} LC_CTYPE 'C'"))?;
    }
    // The capture must see all rows of tables that force row-level security on their owner.
    server.batch(&format!("ALTER ROLE {LOGIN} BYPASSRLS"))?;
    Ok(has_locale)
}

struct Loader {
    session: Session,
    /// The dump's encoding, as a literal.
    encoding: String,
    omissions: Omissions,
    /// Whether the statements of `pg_dump --clean` may follow, which precede the first object.
    is_cleaning: bool,
    is_in_transaction: bool,
}

impl Loader {
    /// Whether no table has been created.
    fn is_empty(&mut self) -> Result<bool, SourceError> {
        Ok(self.session.texts("SELECT tablename FROM pg_catalog.pg_tables WHERE tableowner = session_user")?.is_empty())
    }

    /// A statement in the session's encoding.
    fn decode(&mut self, sql: &[u8]) -> Result<String, SourceError> {
        let is_utf8 = self.encoding == literal("UTF8") && std::str::from_utf8(sql).is_ok();
        if is_utf8 || sql.is_ascii() || self.session.is_ascii() {
            return Ok(self.session.decode(sql));
        }
        let query = format!("SELECT pg_catalog.convert_from($1, {})", self.encoding);
        let row = self.session.one(&query, &[(&sql, Type::BYTEA)])?;
        self.session.text(&row, 0)
    }

    fn copy(&mut self, sql: &[u8], script: &mut Script) -> Result<(), SourceError> {
        let sql = self.decode(sql)?;
        let table = sql.split(' ').nth(1).unwrap_or_default();
        let refusal = self.attempt(&format!("SELECT {}::pg_catalog.regclass", literal(table)))?;
        if refusal.and_then(|it| it.state).is_some_and(|state| self.is_of_skipped_extension(&state)) {
            self.omissions.add("rows of extensions", table);
            while script.row()?.is_some() {}
            return Ok(());
        }
        let sql = format!("{} (ENCODING {})", sql.trim_end().trim_end_matches(';'), self.encoding);
        let mut copy = self.session.copy_in(&sql)?;
        while let Some(row) = script.row()? {
            copy.buffer().extend(row);
            copy.passed()?;
        }
        copy.finish().map(drop)
    }

    /// Every table that the dump defines has been created, so a missing one is an extension's, such as `cron.job`.
    fn is_of_skipped_extension(&self, state: &SqlState) -> bool {
        [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_SCHEMA].contains(state)
            && self.omissions.list("extensions").is_some()
    }

    fn statement(&mut self, sql: &[u8]) -> Result<(), SourceError> {
        let head = head(sql);
        let sql = self.decode(sql)?;
        let sql = sql.trim().trim_end_matches(';');
        // Finds words in any case, which leaves the positions of ASCII text as they are.
        let after = |words: &str| sql.to_ascii_uppercase().rfind(words).and_then(|at| sql.get(at + words.len()..));
        let words: Vec<&str> = head.split_whitespace().collect();
        match words.as_slice() {
            ["ALTER", ..]
                if !sql.contains('\'')
                    && let Some(owner) = after(" OWNER TO ") =>
            {
                self.omissions.add("owners", owner);
            }
            ["SET", "SESSION", "AUTHORIZATION", _] => {
                self.omissions.add("owners", after("AUTHORIZATION ").unwrap_or_default().trim_matches('\''));
            }
            ["GRANT" | "REVOKE", ..] | ["ALTER", "DEFAULT", "PRIVILEGES", ..] => {
                let (verb, word) = after("REVOKE ").map_or(("to", " TO "), |_| ("revoked from", " FROM "));
                self.omissions.add("grants", format!("{verb} {}", after(word).unwrap_or_default()));
            }
            // The sandbox's database has another name.
            ["ALTER", "DATABASE", ..] if let Some((_, setting)) = sql.split_once(" SET ") => {
                return self.execute(&head, &format!("ALTER DATABASE {} SET {setting}", quoted(UNNAMED)));
            }
            ["ALTER", "DATABASE" | "ROLE", ..] | ["COMMENT", "ON", "DATABASE", ..] => {
                self.omissions.add("settings", excerpt(sql));
            }
            []
            | ["SET", "CLIENT_ENCODING" | "TRANSACTION_TIMEOUT", ..]
            | ["CREATE" | "DROP", "DATABASE", ..]
            | ["CREATE", "SCHEMA", "PUBLIC" | "\"PUBLIC\""]
            | ["COMMENT", "ON", "EXTENSION", ..] => {}
            ["DROP" | "ALTER", ..] | ["CREATE", "OR", ..] if self.is_cleaning => {}
            ["SELECT", call, ..] if call.starts_with("PG_CATALOG.LO_UNLINK(") => {}
            _ => return self.execute(&head, sql),
        }
        Ok(())
    }

    /// Runs a statement whose refusal leaves an open transaction usable.
    fn attempt(&mut self, sql: &str) -> Result<Option<Refusal>, SourceError> {
        if !self.is_in_transaction {
            return Ok(self.session.try_batch(sql).err());
        }
        let refusal = self.session.try_batch(&format!("SAVEPOINT import; {sql}\n; RELEASE import")).err();
        // A syntax error precedes the savepoint, and is never skipped.
        if refusal.as_ref().is_some_and(|it| it.state != Some(SqlState::SYNTAX_ERROR)) {
            self.session.batch("ROLLBACK TO import")?;
        }
        Ok(refusal)
    }

    fn execute(&mut self, head: &str, sql: &str) -> Result<(), SourceError> {
        self.is_cleaning &= !head.starts_with("CREATE ");
        if let Some(begins) = begins_transaction(head) {
            self.is_in_transaction = begins;
            return self.session.batch(sql);
        }
        let Some(refusal) = self.attempt(sql)? else { return Ok(()) };
        let is_skipped = |state: &SqlState| {
            may_skip(head, state) || head.starts_with("INSERT ") && self.is_of_skipped_extension(state)
        };
        if !refusal.state.as_ref().is_some_and(is_skipped) {
            return Err(refusal.error);
        }
        let reason = reason(refusal.error);
        let reason = reason.split(" (SQLSTATE").next().unwrap_or_default();
        match sql
            .strip_prefix("CREATE EXTENSION ")
            .and_then(|it| it.trim_start_matches("IF NOT EXISTS ").split(' ').next())
        {
            Some(name) => self.omissions.add("extensions", format!("{name} ({reason})")),
            None if head.starts_with("DROP ") => {}
            None => self.omissions.add("statements", format!("{} ({reason})", excerpt(sql))),
        }
        Ok(())
    }
}

/// Whether a refusal costs no rows, and is due to a right or an object that the sandbox lacks rather than to damage.
fn may_skip(head: &str, state: &SqlState) -> bool {
    let is_lacking = (state.code().starts_with("42") && *state != SqlState::SYNTAX_ERROR)
        || [SqlState::FEATURE_NOT_SUPPORTED, SqlState::UNDEFINED_FILE, SqlState::UNDEFINED_SCHEMA].contains(state)
        || head.starts_with("SET DEFAULT_TABLE");
    let sets_sequence = head.starts_with("SELECT ") && head.contains("SETVAL(");
    let is_essential = creates_table(head) || ESSENTIAL.iter().any(|start| head.starts_with(start));
    is_lacking && (sets_sequence || !is_essential)
}
