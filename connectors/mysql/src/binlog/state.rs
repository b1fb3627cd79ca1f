//! Checks that a server logs every change, and that the login may read the log.

use std::borrow::Cow;
use std::collections::BTreeMap;

use strongroom_connector::log::Prerequisite;

use crate::failure::Failure;
use crate::place::Place;
use crate::privileges::Privileges;
use crate::session::Session;

const SETTINGS: [&str; 9] = [
    "log_bin",
    "binlog_format",
    "binlog_row_image",
    "binlog_row_value_options",
    "log_slave_updates",
    "log_replica_updates",
    "log_bin_compress",
    "binlog_transaction_compression",
    "lower_case_table_names",
];

/// The settings of a server's binlog.
#[derive(Clone)]
pub(crate) struct LogState {
    values: BTreeMap<String, String>,
}

impl LogState {
    pub(crate) fn read(session: &mut Session) -> Result<Self, Failure> {
        Ok(Self { values: session.variables(&SETTINGS)? })
    }

    fn value(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    fn is_on(&self, name: &str) -> bool {
        self.value(name) == "ON"
    }

    /// The name of a database or table in the form in which the server compares it.
    pub(crate) fn fold<'n>(&self, name: &'n str) -> Cow<'n, str> {
        if self.value("lower_case_table_names") == "0" { name.into() } else { name.to_lowercase().into() }
    }

    /// The settings and privileges that are missing for reading the keys of a database's changed rows.
    pub(crate) fn missing(
        &self,
        session: &mut Session,
        place: &Place,
        database: &str,
    ) -> Result<Vec<Prerequisite>, Failure> {
        let mut missing = Vec::new();
        if !self.is_on("log_bin") {
            missing.push(lacks("the server keeps no binlog", "Start it with log_bin and binlog_format = ROW"));
        }
        missing.extend(self.require("binlog_format", "ROW"));
        if self.is_on("log_bin_compress") || self.is_on("binlog_transaction_compression") {
            missing.push(uncompressed(session.server.is_mariadb));
        }
        if database.eq_ignore_ascii_case("mysql") {
            missing
                .push(lacks("the server does not log the rows of its system tables", "Back them up with full scans"));
        }
        if let Some(grant) = missing_grant(session, self.logs_replicated())? {
            missing.push(grant);
            return Ok(missing);
        }
        // Any filter can hide a change, because statements are filtered by their session's default database.
        let status = session.rows(session.server.binlog_status())?;
        if status.iter().any(|row| !row.text(2).is_empty() || !row.text(3).is_empty()) {
            missing.push(lacks("the binlog is filtered", "Start the server without binlog-do-db and binlog-ignore-db"));
        }
        missing.extend(self.unlogged_replication(place));
        Ok(missing)
    }

    /// The same for reading whole rows.
    pub(crate) fn missing_for_rows(
        &self,
        session: &mut Session,
        place: &Place,
        database: &str,
    ) -> Result<Vec<Prerequisite>, Failure> {
        let mut missing = self.missing(session, place, database)?;
        missing.extend(self.require("binlog_row_image", "FULL"));
        missing.extend(self.require("binlog_row_value_options", "''"));
        Ok(missing)
    }

    fn require(&self, name: &str, literal: &str) -> Option<Prerequisite> {
        let found = self.value(name);
        (found != literal.trim_matches('\'')).then(|| Prerequisite {
            problem: format!("the server's {name} is {found}"),
            remedy: format!(
                "Set {name} = {literal} in its option file and with SET GLOBAL, then reconnect the application"
            ),
        })
    }

    fn logs_replicated(&self) -> bool {
        self.is_on("log_slave_updates") || self.is_on("log_replica_updates")
    }

    /// Reports a server whose log lacks the commits that it receives. A running server can become a replica.
    pub(crate) fn unlogged_replication(&self, place: &Place) -> Option<Prerequisite> {
        let problem = match place.galera {
            _ if self.logs_replicated() || !place.receives_commits() => return None,
            Some(_) => "the server is a Galera node that does not log the writes of other nodes",
            None => "the server is a replica that does not log its updates",
        };
        let is_renamed = self.values.contains_key("log_replica_updates");
        Some(lacks(
            problem,
            if is_renamed { "Start it with log_replica_updates" } else { "Start it with log_slave_updates" },
        ))
    }
}

fn lacks(problem: &str, remedy: impl Into<String>) -> Prerequisite {
    Prerequisite { problem: problem.to_owned(), remedy: remedy.into() }
}

pub(super) fn uncompressed(is_mariadb: bool) -> Prerequisite {
    let setting = if is_mariadb { "log_bin_compress" } else { "binlog_transaction_compression" };
    lacks("the binlog is compressed", format!("Set {setting} = OFF"))
}

/// Checks in advance, because a refused attempt would appear in the server's log at every backup.
fn missing_grant(session: &mut Session, logs_replicated: bool) -> Result<Option<Prerequisite>, Failure> {
    let privileges = Privileges::read(session)?;
    let mut missing = vec!["REPLICATION SLAVE"];
    if session.server.is_mariadb {
        missing.push("BINLOG MONITOR");
        missing.extend((!logs_replicated).then_some(session.server.replica_privilege()));
    } else {
        missing.push("REPLICATION CLIENT");
        missing.extend((!privileges.has("FLUSH_TABLES", "")).then_some("RELOAD"));
    }
    missing.retain(|privilege| !privileges.has(privilege, ""));
    let remedy = format!("Run: GRANT {} ON *.* TO {};", missing.join(", "), privileges.login);
    Ok((!missing.is_empty()).then(|| lacks("the login can't use the binlog", remedy)))
}
