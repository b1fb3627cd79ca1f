//! Reads whether a server is read-only or an asynchronous replica, and how far each replication channel has come.

use strongroom_connector::source::{Finding, SourceError};

use super::gtid::GtidSet;
use crate::binlog::Position;
use crate::failure::number;
use crate::session::{Session, TextRow};

const FILTERS: [&str; 6] = [
    "Replicate_Do_DB",
    "Replicate_Ignore_DB",
    "Replicate_Do_Table",
    "Replicate_Ignore_Table",
    "Replicate_Wild_Do_Table",
    "Replicate_Wild_Ignore_Table",
];

/// The part of a server's place that can change while it runs.
pub(crate) struct Role {
    pub(crate) is_read_only: bool,
    pub(crate) replication: Replication,
}

/// Whether a server replicates asynchronously.
pub(crate) enum Replication {
    /// A primary has no channels.
    Channels(Vec<Channel>),
    /// The login may not see the channels, and the server's settings suggest that it has some.
    Hidden,
}

/// A replica's connection to one source.
pub(crate) struct Channel {
    /// Empty for the default channel.
    pub(super) name: String,
    /// Whether it both receives and applies.
    pub(super) is_running: bool,
    /// The server's own estimate, in seconds. It can be 0 while the applier is blocked.
    pub(super) lag: u64,
    received: Progress,
    applied: Progress,
    is_filtered: bool,
}

/// A point in a source's binlog.
struct Progress {
    position: strongroom_journal::Position,
    /// Only on MySQL with automatic positioning, where skipped transactions can keep the positions apart.
    gtids: Option<GtidSet>,
}

impl Role {
    pub(crate) fn read(session: &mut Session) -> Result<Self, SourceError> {
        let is_read_only = session.value("SELECT CONCAT(@@global.read_only) NOT IN ('0', 'OFF')")? == "1";
        let status = if session.server.is_mariadb { "SHOW ALL REPLICAS STATUS" } else { "SHOW REPLICA STATUS" };
        let rows = match session.rows(status) {
            // Before MySQL 8.0.22.
            Err(failure) if failure.is(&[number::SYNTAX]) => session.optional_rows("SHOW SLAVE STATUS")?,
            Err(failure) => failure.reason().map(|_| None)?,
            Ok(rows) => Some(rows),
        };
        let replication = match rows {
            None if is_read_only || may_have_replicated(session)? => Replication::Hidden,
            rows => Replication::Channels(rows.iter().flatten().map(Channel::of).collect()),
        };
        Ok(Self { is_read_only, replication })
    }

    /// The channels that the login can see.
    pub(crate) fn channels(&self) -> &[Channel] {
        match &self.replication {
            Replication::Channels(channels) => channels,
            Replication::Hidden => &[],
        }
    }

    /// Notes for a snapshot that the replica may not receive all tables.
    pub(crate) fn filter_finding(&self, database: &str) -> Option<Finding> {
        let message = "is on a replica with replication filters, and a table that they exclude may be old";
        self.channels().iter().any(|channel| channel.is_filtered).then(|| Finding::note(database, message))
    }

    /// Warns a restore that its writes would not reach the primary.
    pub(crate) fn target_finding(&self, database: &str) -> Option<Finding> {
        let message = "is on a replica. Its primary does not receive the restore, and replication may stop. Give the \
                       primary's URL with --to, unless you want a separate copy";
        (!self.channels().is_empty()).then(|| Finding::warning(database, message))
    }
}

impl Channel {
    fn of(row: &TextRow) -> Self {
        // MySQL has renamed the columns.
        let text = |name: &str| {
            let renamed = name.replace("Master", "Source").replace("Slave", "Replica");
            row.position(&[name, &renamed]).map_or_default(|at| row.text(at))
        };
        let progress = |file: &str, offset: &str, gtids: &str| Progress {
            position: Position { file: text(file), offset: text(offset).parse().unwrap_or(u32::MAX) }.numbered(),
            gtids: (text("Auto_Position") == "1").then(|| GtidSet::parse(&text(gtids))),
        };
        Self {
            name: text("Connection_name") + &text("Channel_Name"),
            is_running: text("Slave_IO_Running") == "Yes" && text("Slave_SQL_Running") == "Yes",
            lag: text("Seconds_Behind_Master").parse().unwrap_or(0),
            received: progress("Master_Log_File", "Read_Master_Log_Pos", "Retrieved_Gtid_Set"),
            applied: progress("Relay_Master_Log_File", "Exec_Master_Log_Pos", "Executed_Gtid_Set"),
            is_filtered: FILTERS.iter().any(|filter| !text(filter).is_empty()),
        }
    }

    /// Whether it has applied everything that it had received at an earlier reading.
    pub(super) fn has_applied(&self, earlier: &Self) -> bool {
        match (&self.applied.gtids, &earlier.received.gtids) {
            (Some(applied), Some(received)) => applied.includes(received),
            _ => self.applied.position >= earlier.received.position,
        }
    }
}

/// Judges by settings that every login may read.
fn may_have_replicated(session: &mut Session) -> Result<bool, SourceError> {
    let rows = session.optional_rows(if session.server.is_mariadb {
        "SELECT @@global.gtid_slave_pos <> ''"
    } else {
        "SELECT @@server_id <> 1 OR GTID_SUBTRACT(@@global.gtid_executed, CONCAT(@@server_uuid, ':1-9223372036854775806')) <> ''"
    })?;
    Ok(rows.is_none_or(|rows| rows.iter().any(|row| row.text(0) == "1")))
}
