//! Counts the journalled transactions that the present server lacks, as after a failover to a lagging replica.

use strongroom_connector::log::Bookmark;
use strongroom_connector::source::SourceError;

use super::trail::Trail;
use super::{Connection, MysqlLog};
use crate::binlog;
use crate::place::Place;
use crate::place::currency::Currency;
use crate::place::gtid::GtidSet;
use crate::place::identity::Identity;
use crate::quote;
use crate::session::Session;

/// How many of the newest binlog files are searched for the one that the server began at its start.
const FILES_MAX: usize = 8;

/// The number of lost transactions; 0 if the server can't be related to the bookmark.
pub(super) fn lost(log: &MysqlLog, bookmark: &Bookmark) -> Result<u64, SourceError> {
    let Some(followed) = Identity::of_position(&bookmark.place) else { return Ok(0) };
    let trail = Trail::of(&bookmark.evidence);
    let Connection { mut session, mut place, .. } = log.connect()?;
    if !place.role.channels().is_empty() {
        // What a running replica has yet to apply is not lost.
        if matches!(Currency::check(&mut session, &place)?, Currency::Lagging(_)) {
            return Ok(0);
        }
        place = Place::read(&mut session)?;
    }
    let Place { identity, history, .. } = &place;
    // MariaDB's server ids are not unique, but no server replicates from one with its own id.
    let is_namesake =
        session.server.is_mariadb && history.own_id == trail.own_id && !identity.is_same_server(&followed);
    // A cluster's commit reaches all of its nodes, and Galera's nodes number their binlogs independently.
    if place.is_clustered() || is_namesake || !history.executed.origins().any(|origin| trail.knows(origin)) {
        return Ok(0);
    }
    // A server that was put back to an earlier disk copy gives the lost GTIDs to new transactions.
    let may_reuse = identity.started >= trail.time && *identity != followed && !place.receives_commits();
    let at_start = if may_reuse { executed_at_start(log, &mut session, identity)? } else { None };
    Ok(trail.count_after(|origin, numbers| {
        at_start.as_ref().filter(|_| history.is_own(origin)).unwrap_or(&history.executed).last_among(origin, numbers)
    }))
}

/// Reads the header of the binlog file that the server began when it started, if it still has that.
fn executed_at_start(log: &MysqlLog, session: &mut Session, server: &Identity) -> Result<Option<GtidSet>, SourceError> {
    let files = session.optional_rows("SHOW BINARY LOGS")?.unwrap_or_default();
    let mut oldest = None;
    for file in files.iter().rev().take(FILES_MAX).map(|row| row.text(0)) {
        if binlog::created_at(log.open()?, &file)?.is_some_and(|created| created >= server.started) {
            oldest = Some(file);
        } else {
            break;
        }
    }
    let Some(file) = oldest else { return Ok(None) };
    let events = session.rows(&format!("SHOW BINLOG EVENTS IN {} LIMIT 3", quote::text(&file)))?;
    let Some(list) = events.iter().find(|row| matches!(row.text(2).as_str(), "Gtid_list" | "Previous_gtids")) else {
        return Ok(None);
    };
    // A restored server may know its earlier transactions from elsewhere than its binlog.
    let unlogged = if session.server.is_mariadb { "gtid_slave_pos" } else { "gtid_purged" };
    let set = GtidSet::parse(&format!("{},{}", list.text(5), session.value(&format!("SELECT @@global.{unlogged}"))?));
    Ok(Some(set).filter(|set| set.origins().next().is_some()))
}
