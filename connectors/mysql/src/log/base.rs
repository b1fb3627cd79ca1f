//! What a snapshot's position records so that the binlog can be followed from it.

use std::collections::BTreeMap;

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::view_time;
use strongroom_core::time::WallTime;

use crate::binlog::Position;
use crate::binlog::state::LogState;
use crate::failure::Failure;
use crate::session::Session;

/// Precedes the names of [`LogState::identity`].
const IDENTITY_PREFIX: &str = "binlog_";
const LOCKED_AT: &str = "binlog_locked_at";
const TABLE_CHECKSUM: &str = "table_checksum";

/// The snapshot from which the log is followed.
pub(crate) struct Base {
    pub(super) position: Position,
    pub(super) time: WallTime,
    /// By this host's clock. Every transaction after `position` was committed later.
    pub(super) view_requested: WallTime,
    pub(super) identity: BTreeMap<String, String>,
    pub(super) table_checksum: u32,
    /// The end of the log once the tables were locked. The snapshot may show DDL from before it.
    pub(super) locked_at: strongroom_journal::Position,
}

impl Base {
    /// Adds to the position of a view that holds its locks.
    pub(crate) fn record(
        session: &mut Session,
        state: &LogState,
        table_checksum: u32,
        position: &mut BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        position.extend(state.identity().into_iter().map(|(name, value)| (format!("{IDENTITY_PREFIX}{name}"), value)));
        position
            .extend(Position::end(session)?.map(|end| (LOCKED_AT.to_owned(), format!("{}:{}", end.file, end.offset))));
        position.insert(TABLE_CHECKSUM.to_owned(), table_checksum.to_string());
        Ok(())
    }

    pub(super) fn of(position: &BTreeMap<String, String>) -> Option<Self> {
        let identity = position
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(IDENTITY_PREFIX)?.to_owned(), value.clone())));
        let (file, offset) = position.get(LOCKED_AT)?.rsplit_once(':')?;
        Some(Self {
            position: Position::of(position)?,
            time: ServerClock::reported_time(position)?,
            view_requested: view_time::of(position)?.lo,
            identity: identity.collect(),
            table_checksum: position.get(TABLE_CHECKSUM)?.parse().ok()?,
            locked_at: Position { file: file.to_owned(), offset: offset.parse().ok()? }.numbered(),
        })
    }
}
