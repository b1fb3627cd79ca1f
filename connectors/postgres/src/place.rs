//! Describes a server's place in its cluster: which server it is, which history it has, and whether it is a standby.

use std::collections::BTreeMap;

use strongroom_connector::source::SourceError;

use crate::session::Session;

/// Keys of a snapshot's position.
pub(crate) const SYSTEM: &str = "system_identifier";
pub(crate) const TIMELINE: &str = "wal_timeline";
pub(crate) const DATABASE: &str = "database_oid";
pub(crate) const STARTED: &str = "server_started";

/// The timeline in the control file lags behind a promotion until the next checkpoint, so it is taken from the WAL.
const PLACE: &str =
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END,
        oid::text, (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::int8::text,
        has_function_privilege('pg_control_system()', 'EXECUTE')
    FROM pg_database WHERE datname = current_database()";

/// A separate statement, because the server checks the privilege even for a call that it never makes.
const SYSTEM_IDENTIFIER: &str = "SELECT system_identifier::text FROM pg_control_system()";

/// The server and the database to which a session is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// The id that a primary shares with its standbys; empty if the login may not read it.
    pub(crate) system: String,
    /// The timeline that is being written, as eight hexadecimal digits; `None` on a standby.
    pub(crate) timeline: Option<String>,
    /// The database's OID.
    pub(crate) database: String,
    /// When the server started. It distinguishes copies of one data directory.
    pub(crate) started: String,
}

impl Place {
    pub(crate) fn read(session: &mut Session) -> Result<Self, SourceError> {
        let row = session.one(PLACE, &[])?;
        let system = if session.cell(&row, 3)? { session.texts(SYSTEM_IDENTIFIER)?.pop() } else { None };
        Ok(Self {
            system: system.unwrap_or_default(),
            timeline: session.cell(&row, 0)?,
            database: session.text(&row, 1)?,
            started: session.text(&row, 2)?,
        })
    }

    /// Whether both are one running server, whatever their databases.
    pub(crate) fn is_same_server(&self, other: &Self) -> bool {
        (&self.system, &self.started) == (&other.system, &other.started)
    }

    /// The entries that describe this place in a snapshot's position.
    pub(crate) fn entries(&self) -> BTreeMap<String, String> {
        let timeline = self.timeline.clone().unwrap_or_default();
        [(SYSTEM, &self.system), (TIMELINE, &timeline), (DATABASE, &self.database), (STARTED, &self.started)]
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value.clone()))
            .collect()
    }
}
