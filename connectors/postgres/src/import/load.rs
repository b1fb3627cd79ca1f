//! Runs a dump's statements as the unprivileged owner of an empty database.
//!
//! The server enforces the login's limits. Statements are classified only to decide what is listed and what is an error.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::dump::{LOGIN, LoadedDump, Omissions, excerpt};
use strongroom_connector::source::{SourceError, SourceMetadata};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::script::{Item, Script};
use crate::Endpoint;
use crate::failure::Side;
use crate::failure::reason;
use crate::names::{literal, quoted};
use crate::sandbox::create_named_login;
use crate::session::Session;
use crate::target::location::maintenance;

/// The commands that `pg_dump` writes itself, which need no mention.
const USUAL_COMMANDS: [&str; 4] = ["\\connect", "\\encoding", "\\restrict", "\\unrestrict"];
/// The statements without which rows would be missing.
const ESSENTIAL: [&str; 5] = ["CREATE TABLE ", "CREATE UNLOGGED TABLE ", "INSERT ", "COPY ", "SELECT "];
/// Enough words to classify a statement.
const WORDS_MAX: usize = 4;

pub(super) fn load(mut script: Script, metadata: &SourceMetadata, admin_url: &str) -> Result<LoadedDump, SourceError> {
    let url = create_named_login(admin_url, LOGIN)?;
    let encoding = literal(metadata.settings.get("client_encoding").map_or("UTF8", String::as_str));
    let has_locale = create_database(&Endpoint::parse(admin_url, None)?, metadata, &encoding)?;
    let mut session = Session::open(&Endpoint::parse(&url, None)?, Side::Source)?;
    session.batch("SET synchronous_commit TO off")?;
    let mut loader = Loader { session, encoding, omissions: Omissions::default(), has_created: false };
    while let Some(item) = script.read()? {
        let result = match item {
            Item::Statement(sql) => loader.statement(&sql),
            Item::Copy(sql) => loader.copy(&sql, &mut script),
            Item::ClientCommand(name) if !USUAL_COMMANDS.contains(&name.as_str()) => {
                loader.omissions.add("client commands", name);
                Ok(())
            }
            Item::ClientCommand(_) | Item::Comment(_) => Ok(()),
        };
        result.map_err(|error| loader.omissions.failure(script.line, &reason(error)))?;
    }
    // This fails inside a transaction, which the end of the session would roll back.
    let closed = loader.session.batch("DISCARD ALL");
    closed.map_err(|_| loader.omissions.failure(script.line, "the dump ends inside a transaction"))?;
    let mut findings = loader.omissions.findings();
    let owner = format!("all objects belong to the role {LOGIN}, unless they are restored with --no-owner");
    findings.push(Caveat::NotCaptured.note("the original ownership", owner));
    let locale = "a restore that creates its database uses C; create the database first to choose another";
    findings.extend((!has_locale).then(|| Caveat::NotCaptured.note("the database's locale", locale)));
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
    if !has_locale {
        server.batch(&create)?;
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
    /// Whether the statements of `--clean`, which precede the first object, are over.
    has_created: bool,
}

impl Loader {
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
        let refusal = self.session.try_batch(&format!("SELECT {}::pg_catalog.regclass", literal(table))).err();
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
        let sql = self.decode(sql)?;
        let sql = sql.trim().trim_end_matches(';');
        let after = |words: &str| sql.rsplit_once(words).map_or("", |(_, rest)| rest);
        let words: Vec<&str> = sql.split_whitespace().take(WORDS_MAX).collect();
        match words.as_slice() {
            ["ALTER", ..] if !sql.contains('\'') && !after(" OWNER TO ").is_empty() => {
                self.omissions.add("owners", after(" OWNER TO "));
            }
            ["SET", "SESSION", "AUTHORIZATION", role] => self.omissions.add("owners", role.trim_matches('\'')),
            ["GRANT" | "REVOKE", ..] | ["ALTER", "DEFAULT", "PRIVILEGES", ..] => {
                let (verb, word) = if sql.contains("REVOKE ") { ("revoked from", " FROM ") } else { ("to", " TO ") };
                self.omissions.add("grants", format!("{verb} {}", after(word)));
            }
            ["ALTER", "DATABASE" | "ROLE", ..] | ["COMMENT", "ON", "DATABASE", ..] => {
                self.omissions.add("settings", excerpt(sql));
            }
            ["SET", "client_encoding" | "transaction_timeout", ..]
            | ["CREATE" | "DROP", "DATABASE", ..]
            | ["CREATE", "SCHEMA", "public" | "\"public\""]
            | ["COMMENT", "ON", "EXTENSION", ..] => {}
            ["DROP" | "ALTER", ..] | ["CREATE", "OR", ..] if !self.has_created => {}
            ["SELECT", call, ..] if call.starts_with("pg_catalog.lo_unlink(") => {}
            _ => return self.execute(sql),
        }
        Ok(())
    }

    fn execute(&mut self, sql: &str) -> Result<(), SourceError> {
        self.has_created |= sql.starts_with("CREATE ");
        let Err(refusal) = self.session.try_batch(sql) else { return Ok(()) };
        let is_data = sql.starts_with("INSERT ") || sql.starts_with("SELECT pg_catalog.setval(");
        if !refusal.state.as_ref().is_some_and(|it| may_skip(sql, it) || is_data && self.is_of_skipped_extension(it)) {
            return Err(refusal.error);
        }
        let reason = reason(refusal.error);
        let reason = reason.split(" (SQLSTATE").next().unwrap_or_default();
        match sql.strip_prefix("CREATE EXTENSION IF NOT EXISTS ").and_then(|rest| rest.split(' ').next()) {
            Some(name) => self.omissions.add("extensions", format!("{name} ({reason})")),
            None => self.omissions.add("statements", format!("{} ({reason})", excerpt(sql))),
        }
        Ok(())
    }
}

/// Whether a refusal costs no rows, and is due to a right or an object that the sandbox lacks rather than to damage.
fn may_skip(sql: &str, state: &SqlState) -> bool {
    let is_lacking = (state.code().starts_with("42") && *state != SqlState::SYNTAX_ERROR)
        || [SqlState::FEATURE_NOT_SUPPORTED, SqlState::UNDEFINED_FILE, SqlState::UNDEFINED_SCHEMA].contains(state)
        || sql.starts_with("SET default_table");
    is_lacking && !ESSENTIAL.iter().any(|start| sql.starts_with(start))
}
