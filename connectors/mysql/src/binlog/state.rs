//! Checks that a server logs every change, that the login may read the log, and that it is still the same log.

use std::collections::BTreeMap;

use super::{Gap, RESET, RESTARTED};
use crate::failure::Failure;
use crate::privileges::Privileges;
use crate::session::Session;

/// Variables that tell servers apart. Each product has only some.
const IDENTITY: [&str; 6] = ["server_uuid", "server_uid", "server_id", "hostname", "port", "log_bin_basename"];

const SETTINGS: [&str; 8] = [
    "log_bin",
    "binlog_format",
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

    /// Whether the names of databases and tables are case-insensitive.
    pub(crate) fn folds_names(&self) -> bool {
        self.value("lower_case_table_names") != "0"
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

    /// Checks the settings and the login's privileges.
    pub(crate) fn check_usable(&self, session: &mut Session) -> Result<(), Gap> {
        let (format, is_mariadb) = (self.value("binlog_format"), session.server.is_mariadb);
        if !self.is_on("log_bin") {
            return Err(Gap::new("the server keeps no binlog. Start it with log_bin and binlog_format = ROW"));
        }
        if self.is_on("wsrep_on") {
            return Err(Gap::new("the server is a Galera node, whose binlog may lack the writes of other nodes"));
        }
        if format != "ROW" {
            return Err(Gap(format!("the server's binlog_format is {format}. Set binlog_format = ROW")));
        }
        if self.is_on("log_bin_compress") || self.is_on("binlog_transaction_compression") {
            return Err(Gap::compressed(is_mariadb));
        }
        let logs_replicated = self.is_on("log_slave_updates") || self.is_on("log_replica_updates");
        check_privileges(session, logs_replicated)?;
        // Any filter can hide a change, because statements are filtered by their session's default database.
        let status = session.rows(session.server.binlog_status())?;
        if status.iter().any(|row| !row.text(2).is_empty() || !row.text(3).is_empty()) {
            return Err(Gap::new("the binlog is filtered. Start the server without binlog-do-db and binlog-ignore-db"));
        }
        let (channels, setting) = if is_mariadb {
            ("SHOW ALL REPLICAS STATUS", "log_slave_updates")
        } else {
            ("SHOW REPLICA STATUS", "log_replica_updates")
        };
        if !logs_replicated && !session.rows(channels)?.is_empty() {
            return Err(Gap(format!("the server is a replica that does not log its updates. Start it with {setting}")));
        }
        Ok(())
    }
}

/// Checks in advance, because a refused attempt would appear in the server's log at every backup.
fn check_privileges(session: &mut Session, logs_replicated: bool) -> Result<(), Gap> {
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
    if missing.is_empty() {
        return Ok(());
    }
    let (missing, login) = (missing.join(", "), privileges.login);
    Err(Gap(format!("the login can't use the binlog. Run: GRANT {missing} ON *.* TO {login};")))
}
