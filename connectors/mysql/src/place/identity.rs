//! Tells servers, their restarts and resets of their binlog apart.

use std::collections::BTreeMap;

use crate::binlog::{Gap, RESET, RESTARTED};
use crate::failure::Failure;
use crate::session::Session;

/// Variables that tell servers apart. Each product has only some.
const VARIABLES: [&str; 6] = ["server_uuid", "server_uid", "server_id", "hostname", "port", "log_bin_basename"];

/// The names of the entries. Manifests and agent caches store them.
const SERVER: &str = "server";
const STARTED: &str = "started";
const RESETS: &str = "resets";

/// Precedes those names in a snapshot's position.
const POSITION_PREFIX: &str = "binlog_";

/// Attempts to read the uptime and the clock within the same second.
const CLOCK_ATTEMPTS: usize = 4;

/// By how many seconds two readings of a start time may differ if a slow connection defeats those attempts.
const STARTED_TOLERANCE: u64 = 2;

/// Values that stay equal for as long as binlog positions are comparable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    server: String,
    /// In Unix seconds of the server's clock.
    pub(crate) started: u64,
    /// The number of `RESET` statements.
    resets: String,
}

impl Identity {
    pub(crate) fn read(session: &mut Session) -> Result<Self, Failure> {
        let mut values = session.variables(&VARIABLES)?;
        let mut time = session.unix_time()?;
        for _ in 0..CLOCK_ATTEMPTS {
            let rows = session.rows("SHOW GLOBAL STATUS WHERE variable_name IN ('Uptime', 'Com_reset')")?;
            values.extend(rows.iter().map(|row| (row.text(0), row.text(1))));
            let before = std::mem::replace(&mut time, session.unix_time()?);
            if before == time {
                break;
            }
        }
        let value = |name: &str| values.get(name).map_or("", String::as_str);
        Ok(Self {
            server: VARIABLES.map(value).join(" "),
            started: time.wrapping_sub(value("Uptime").parse().unwrap_or(0)),
            resets: value("Com_reset").to_owned(),
        })
    }

    /// The entries for a class's stamp.
    pub(crate) fn to_stamp(&self) -> BTreeMap<String, String> {
        self.entries("")
    }

    /// The entries for a snapshot's position.
    pub(crate) fn to_position(&self) -> BTreeMap<String, String> {
        self.entries(POSITION_PREFIX)
    }

    pub(crate) fn of_stamp(stamp: &BTreeMap<String, String>) -> Option<Self> {
        Self::of_entries(stamp, "")
    }

    pub(crate) fn of_position(position: &BTreeMap<String, String>) -> Option<Self> {
        Self::of_entries(position, POSITION_PREFIX)
    }

    fn entries(&self, prefix: &str) -> BTreeMap<String, String> {
        [(SERVER, self.server.clone()), (STARTED, self.started.to_string()), (RESETS, self.resets.clone())]
            .map(|(name, value)| (format!("{prefix}{name}"), value))
            .into()
    }

    fn of_entries(entries: &BTreeMap<String, String>, prefix: &str) -> Option<Self> {
        let entry = |name: &str| entries.get(&format!("{prefix}{name}")).cloned();
        Some(Self { server: entry(SERVER)?, started: entry(STARTED)?.parse().ok()?, resets: entry(RESETS)? })
    }

    pub(crate) fn is_same_server(&self, other: &Self) -> bool {
        self.server == other.server
    }

    /// Whether two connections that are both open lead to one server. A clone differs only in its start time.
    pub(crate) fn is_same_process(&self, other: &Self) -> bool {
        self.is_same_server(other) && self.started.abs_diff(other.started) <= STARTED_TOLERANCE
    }

    /// Fails unless positions from the time of `earlier` are valid in the present binlog.
    pub(crate) fn check_continues(&self, earlier: &Self) -> Result<(), Gap> {
        if !self.is_same_server(earlier) {
            Err(Gap::another_server())
        } else if self.started != earlier.started {
            Err(Gap::new(RESTARTED))
        } else if self.resets != earlier.resets {
            Err(Gap(format!("{RESET}, or another RESET statement was run")))
        } else {
            Ok(())
        }
    }
}
