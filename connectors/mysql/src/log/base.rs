//! What a snapshot's position records so that the binlog can be followed from it.

use std::collections::BTreeMap;

use strongroom_connector::log::CATALOG_KEY;
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::view_time;
use strongroom_core::time::WallTime;

use super::catalog::Catalog;
use crate::binlog::Position;
use crate::failure::Failure;
use crate::place::identity::Identity;
use crate::session::Session;

const LOCKED_AT: &str = "binlog_locked_at";
const TABLE_CHECKSUM: &str = "table_checksum";

/// The snapshot from which the log is followed.
pub(crate) struct Base {
    pub(super) position: Position,
    pub(super) time: WallTime,
    /// By this host's clock. Every transaction after `position` was committed later.
    pub(super) view_requested: WallTime,
    pub(super) identity: Identity,
    pub(super) table_checksum: u32,
    /// The end of the log once the tables were locked. The snapshot may show DDL from before it.
    pub(super) locked_at: strongroom_journal::Position,
}

impl Base {
    /// Adds to the position of a view that holds its locks.
    pub(crate) fn record(
        session: &mut Session,
        identity: &Identity,
        catalog: &Catalog,
        position: &mut BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        position.extend(identity.to_position());
        position
            .extend(Position::end(session)?.map(|end| (LOCKED_AT.to_owned(), format!("{}:{}", end.file, end.offset))));
        position.insert(TABLE_CHECKSUM.to_owned(), catalog.table_checksum().to_string());
        position.extend(serde_json::to_string(catalog).ok().map(|text| (CATALOG_KEY.to_owned(), text)));
        Ok(())
    }

    pub(super) fn of(position: &BTreeMap<String, String>) -> Option<Self> {
        let (file, offset) = position.get(LOCKED_AT)?.rsplit_once(':')?;
        Some(Self {
            position: Position::of(position)?,
            time: ServerClock::reported_time(position)?,
            view_requested: view_time::of(position)?.lo,
            identity: Identity::of_position(position)?,
            table_checksum: position.get(TABLE_CHECKSUM)?.parse().ok()?,
            locked_at: Position { file: file.to_owned(), offset: offset.parse().ok()? }.numbered(),
        })
    }
}
