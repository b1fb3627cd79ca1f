//! Checks that a server logs every change, that the login may read the log, and that it is still the same log.

use std::borrow::Cow;
use std::collections::BTreeMap;

use strongroom_connector::log::Prerequisite;

use super::{Gap, RESET, RESTARTED};
use crate::failure::Failure;
use crate::privileges::Privileges;
use crate::session::Session;

/// Variables that tell servers apart. Each product has only some.
const IDENTITY: [&str; 6] = ["server_uuid", "server_uid", "server_id", "hostname", "port", "log_bin_basename"];

const SETTINGS: [&str; 10] = [
    "log_bin",
    "binlog_format",
    "binlog_row_image",
    "binlog_row_value_options",
    "log_slave_updates",
    "log_replica_updates",
    "log_bin_compress",
    "binlog_transaction_compression",
    "wsrep_on",
    "lower_case_table_names",
];

/// Attempts to read the uptime and the clock within the same second.
const CLOCK_ATTEMPTS: usize = 4;

/// The settings and identity of a server's binlog.
#[derive(Clone)]
pub(crate) struct LogState {
    /// Variables and status counters.
    values: BTreeMap<String, String>,
    /// The server's clock, in Unix seconds.
    pub(crate) time: u64,
}

impl LogState {
    pub(crate) fn read(session: &mut Session) -> Result<Self, Failure> {
        let names = [IDENTITY.as_slice(), &SETTINGS].concat().join("', '");
        let mut rows = session.rows(&format!("SHOW GLOBAL VARIABLES WHERE variable_name IN ('{names}')"))?;
        let mut time = session.value("SELECT UNIX_TIMESTAMP()")?;
        for _ in 0..CLOCK_ATTEMPTS {
            rows.extend(session.rows("SHOW GLOBAL STATUS WHERE variable_name IN ('Uptime', 'Com_reset')")?);
            let before = std::mem::replace(&mut time, session.value("SELECT UNIX_TIMESTAMP()")?);
            if before == time {
                break;
            }
        }
        let values = rows.iter().map(|row| (row.text(0), row.text(1))).collect();
        Ok(Self { values, time: time.parse().unwrap_or(0) })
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

    /// Values that stay equal for as long as positions are comparable.
    pub(crate) fn identity(&self) -> BTreeMap<String, String> {
        let started = self.time.wrapping_sub(self.value("Uptime").parse().unwrap_or(0));
        BTreeMap::from([
            ("server".to_owned(), IDENTITY.map(|name| self.value(name)).join(" ")),
            ("started".to_owned(), started.to_string()),
            ("resets".to_owned(), self.value("Com_reset").to_owned()),
        ])
    }

    /// Compares the log with an earlier [`Self::identity`].
    pub(crate) fn check_same(&self, earlier: &BTreeMap<String, String>) -> Result<(), Gap> {
        let now = self.identity();
        let differs = |name: &str| now.get(name) != earlier.get(name);
        if differs("server") {
            Err(Gap::new("the previous snapshot is from another server"))
        } else if differs("started") {
            Err(Gap::new(RESTARTED))
        } else if differs("resets") {
            Err(Gap(format!("{RESET}, or another RESET statement was run")))
        } else {
            Ok(())
        }
    }

    /// The settings and privileges that are missing for reading the keys of a database's changed rows.
    pub(crate) fn missing(&self, session: &mut Session, database: &str) -> Result<Vec<Prerequisite>, Failure> {
        let mut missing = Vec::new();
        if !self.is_on("log_bin") {
            missing.push(lacks("the server keeps no binlog", "Start it with log_bin and binlog_format = ROW"));
        }
        if self.is_on("wsrep_on") {
            let problem = "the server is a Galera node, whose binlog may lack the writes of other nodes";
            missing.push(lacks(problem, "Back up an asynchronous replica"));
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
        missing.extend(self.unlogged_replication(session)?);
        Ok(missing)
    }

    /// The same for reading whole rows.
    pub(crate) fn missing_for_rows(&self, session: &mut Session, database: &str) -> Result<Vec<Prerequisite>, Failure> {
        let mut missing = self.missing(session, database)?;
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

    /// Reports a replica whose log lacks its source's changes. A running server can become one.
    pub(crate) fn unlogged_replication(&self, session: &mut Session) -> Result<Option<Prerequisite>, Failure> {
        let (channels, remedy) = if session.server.is_mariadb {
            ("SHOW ALL REPLICAS STATUS", "Start it with log_slave_updates")
        } else {
            ("SHOW REPLICA STATUS", "Start it with log_replica_updates")
        };
        let is_unlogged = !self.logs_replicated() && !session.rows(channels)?.is_empty();
        Ok(is_unlogged.then(|| lacks("the server is a replica that does not log its updates", remedy)))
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
