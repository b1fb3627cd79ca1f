//! Runs the statements of a restore so that a rejected one affects only its own object.
//!
//! ```text
//!   statement ── rejected ─► retry under the application's search path ── rejected ─► fallback ─► recorded
//!                                                                           retried at the end ◄──────┘
//! ```
//!
//! Only server and connection failures end the restore.

use std::sync::{Mutex, MutexGuard, PoisonError};

use strongroom_connector::comparison::Difference;
use strongroom_connector::source::{Finding, SourceError};
use tokio_postgres::error::SqlState;

use super::contents::Dialect;
use super::{create_table, secrets};
use crate::driver::Refusal;
use crate::raw_text;
use crate::session::Session;

/// Statements sent in one transaction: few enough for the server's table of locks.
const BATCH: usize = 100;

/// SQLSTATE classes that say nothing about the statement: connection, resources, operator intervention.
const FATAL_CLASSES: [&str; 3] = ["08", "53", "57"];

/// One statement, or several that succeed or fail together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Statement {
    /// The object that it creates, for messages.
    pub(super) subject: String,
    pub(super) sql: String,
    /// `SET` statements for its tablespace and access method.
    pub(super) settings: Vec<String>,
    /// Whether it is written in the dump's dialect.
    pub(super) is_dumped: bool,
    /// Whether its failure is only a warning.
    pub(super) is_optional: bool,
    /// For a statement that completes an object: the object's full definition, and what exists without the statement.
    pub(super) completes: Option<(String, String)>,
    pub(super) fallback: Option<Fallback>,
}

/// What to try when a statement is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    /// Other statements that serve as well.
    Equivalent(String),
    /// The constraint without a check of existing rows; holds the statement that checks them later.
    NotValid(String),
    /// The table without the properties that the server refuses.
    PlainTable,
}

impl Statement {
    pub(super) fn new(subject: impl Into<String>, sql: impl Into<String>) -> Self {
        Self { subject: subject.into(), sql: sql.into(), ..Self::default() }
    }

    /// Another statement about the same object.
    pub(super) fn with_sql(&self, sql: impl Into<String>) -> Self {
        Self { sql: sql.into(), fallback: None, ..self.clone() }
    }

    /// For a statement that adds a constraint: the one that adds it unchecked.
    pub(super) fn not_valid(&self) -> Self {
        self.with_sql(format!("{} NOT VALID;", self.sql.trim_end_matches(';')))
    }

    /// For a statement that adds a constraint: the one that completes [`Statement::not_valid`].
    pub(super) fn validation(&self, sql: &str) -> Self {
        Self { completes: Some((self.sql.clone(), self.not_valid().sql)), ..self.with_sql(sql) }
    }
}

/// A statement that the server refused.
#[derive(Clone, Debug)]
pub(super) struct Failed {
    pub(super) statement: Statement,
    pub(super) state: SqlState,
    pub(super) reason: String,
}

impl From<Failed> for Difference {
    fn from(Failed { mut statement, mut reason, .. }: Failed) -> Self {
        if let Some(masked) = secrets::masked(&statement.sql) {
            statement.sql = masked;
            let sentence = reason.trim_end_matches('.');
            reason = format!("{sentence}. Replace {} with the secret before you run the SQL", secrets::MASK);
        }
        let (expected, found) =
            statement.completes.map_or((statement.sql.clone(), None), |(all, part)| (all, Some(part)));
        Self {
            object: statement.subject,
            expected: Some(expected),
            found,
            reason: Some(reason),
            sql: Some(statement.sql),
        }
    }
}

/// What became of the statements so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) failed: Vec<Failed>,
    pub(super) notes: Vec<Finding>,
}

/// Runs statements on any of the restore's connections.
pub(super) struct Runner {
    dialect: Dialect,
    /// The value of `search_path` that the users' functions expect.
    search_path: String,
    /// Whether statements run inside a transaction, and so need savepoints.
    is_nested: bool,
    log: Mutex<Log>,
}

impl Runner {
    pub(super) fn new(dialect: Dialect, search_path: String) -> Self {
        Self { dialect, search_path, is_nested: false, log: Mutex::default() }
    }

    /// A runner with a log of its own, for use inside a transaction.
    pub(super) fn nested(&self) -> Self {
        Self { is_nested: true, ..Self::new(self.dialect.clone(), self.search_path.clone()) }
    }

    pub(super) fn search_path(&self) -> &str {
        &self.search_path
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs statements in order, in as few round trips as their success allows.
    pub(super) fn run_all(&self, session: &mut Session, statements: &[Statement]) -> Result<(), SourceError> {
        for batch in statements.chunks(BATCH) {
            let sql: String = batch.iter().map(|statement| self.wire_text(statement)).collect();
            if self.dialect.has_escapes || self.send(session, &sql)?.is_some() {
                batch.iter().try_for_each(|statement| self.run(session, statement))?;
            }
        }
        Ok(())
    }

    /// Runs a statement or its fallback, and records a failure.
    pub(super) fn run(&self, session: &mut Session, statement: &Statement) -> Result<(), SourceError> {
        let Some(mut failed) = self.attempt(session, statement)? else { return Ok(()) };
        let is_settled = match &statement.fallback {
            Some(Fallback::Equivalent(sql)) => self.attempt(session, &statement.with_sql(sql))?.is_none(),
            // A partition has already inherited the constraint from its parent.
            Some(Fallback::NotValid(_)) if failed.state == SqlState::DUPLICATE_OBJECT => true,
            Some(Fallback::NotValid(validate)) => {
                if self.attempt(session, &statement.not_valid())?.is_none() {
                    failed.statement = statement.validation(validate);
                }
                false
            }
            Some(Fallback::PlainTable) => create_table::create_plain(self, session, &failed)?,
            None => false,
        };
        if !is_settled {
            self.log().failed.push(failed);
        }
        Ok(())
    }

    /// Runs the refused statements again until none of them succeeds: what they need may exist by now. Rows that violate
    /// a constraint still do, and a table is of no use once its rows have been passed over.
    pub(super) fn retry(&self, session: &mut Session) -> Result<(), SourceError> {
        loop {
            let waiting = std::mem::take(&mut self.log().failed);
            let before = waiting.len();
            for failed in waiting {
                if failed.state.code().starts_with("23") || failed.statement.fallback == Some(Fallback::PlainTable) {
                    self.log().failed.push(failed);
                } else {
                    self.run(session, &failed.statement)?;
                }
            }
            if self.log().failed.len() == before {
                return Ok(());
            }
        }
    }

    /// Runs a statement, and returns its failure without recording it.
    pub(super) fn attempt(&self, session: &mut Session, statement: &Statement) -> Result<Option<Failed>, SourceError> {
        let has_escapes = self.dialect.has_escapes && statement.is_dumped;
        if has_escapes {
            session.batch("SET standard_conforming_strings TO off")?;
        }
        let sql = self.wire_text(statement);
        let mut refused = self.send(session, &sql).map_err(|error| error.about(&statement.subject))?;
        let undefined = [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_OBJECT];
        if refused.as_ref().is_some_and(|(state, _)| undefined.contains(state)) {
            // The dump's own names are qualified; those in the bodies of functions that it calls may not be.
            let path = &self.search_path;
            refused =
                self.send(session, &format!("SET LOCAL search_path TO {path}; {sql} SET LOCAL search_path TO ''"))?;
        }
        if has_escapes {
            session.batch("SET standard_conforming_strings TO on")?;
        }
        Ok(refused.map(|(state, reason)| Failed { statement: statement.clone(), state, reason }))
    }

    fn wire_text(&self, statement: &Statement) -> String {
        let sql = format!("{} {}", statement.settings.join(" "), statement.sql);
        match self.dialect.encoding.as_ref().filter(|_| statement.is_dumped) {
            Some(encoding) => format!("{};\n", raw_text::sendable(&sql, encoding)),
            None => format!("{sql};\n"),
        }
    }

    /// Sends statements as one transaction or savepoint. Returns the server's refusal.
    fn send(&self, session: &mut Session, sql: &str) -> Result<Option<(SqlState, String)>, SourceError> {
        if self.is_nested {
            session.batch("SAVEPOINT statement")?;
        }
        let refused = match session.try_batch(sql) {
            Ok(()) => None,
            Err(Refusal { state: Some(state), error: SourceError::Engine { message, .. } })
                if !FATAL_CLASSES.iter().any(|class| state.code().starts_with(class)) =>
            {
                Some((state, message))
            }
            Err(refusal) => return Err(refusal.error),
        };
        if self.is_nested {
            session.batch(if refused.is_some() {
                "ROLLBACK TO statement; RELEASE statement"
            } else {
                "RELEASE statement"
            })?;
        }
        Ok(refused)
    }
}
