//! Finds writes that bypassed the binlog, by the times at which the server created and last updated each table.
//!
//! The times are in whole seconds. A backup stores those from before its view and compares those from after it, so a write
//! in between is looked for twice rather than never.

use std::collections::BTreeMap;

use strongroom_connector::changes::Stamp;
use strongroom_core::time::WallTime;

use crate::failure::Failure;
use crate::quote;
use crate::session::Session;

const CREATED: &str = "created";
const UPDATED: &str = "updated";

/// A table's update time may follow the logged time of the same commit by this many seconds.
const COMMIT_SECONDS_MAX: i64 = 1;

const RECREATED: &str = "the table was created again or rebuilt without a trace in the binlog";
const UNLOGGED: &str = "the table's update time shows a write that the binlog does not have";

/// In Unix seconds; 0 where the server has none. InnoDB forgets the update time when it closes a table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableTimes {
    created: i64,
    updated: i64,
}

/// The last logged write to a table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum LastWrite {
    #[default]
    None,
    /// By this server's clock.
    At(WallTime),
    /// A MariaDB replica does not log when it applied a transaction.
    Undated,
}

/// The times of a database's tables, by name.
pub(crate) fn read(session: &mut Session, database: &str) -> Result<BTreeMap<String, TableTimes>, Failure> {
    if !session.server.is_mariadb {
        // By default, MySQL answers from a cache that is up to a day old.
        session.execute("SET SESSION information_schema_stats_expiry = 0")?;
    }
    let rows = session.rows(&format!(
        "SELECT table_name, FLOOR(UNIX_TIMESTAMP(create_time)), FLOOR(UNIX_TIMESTAMP(update_time)) \
         FROM information_schema.tables WHERE table_schema = {} AND table_type = 'BASE TABLE'",
        quote::text(database)
    ))?;
    let times = rows.iter().map(|row| {
        (row.text(0), TableTimes { created: row.number(1).unwrap_or(0), updated: row.number(2).unwrap_or(0) })
    });
    Ok(times.collect())
}

impl TableTimes {
    pub(super) fn to_stamp(self) -> Stamp {
        [(CREATED.to_owned(), self.created.to_string()), (UPDATED.to_owned(), self.updated.to_string())].into()
    }

    /// Why the log can't account for these times. A stamp of an earlier release has none to compare with.
    pub(super) fn unlogged_change(self, earlier: &Stamp, logged: LastWrite) -> Option<&'static str> {
        let time = |name: &str| earlier.get(name)?.parse::<i64>().ok();
        if time(CREATED)? != self.created {
            return Some(RECREATED);
        }
        let is_unlogged = match logged {
            LastWrite::None => time(UPDATED)? != self.updated,
            LastWrite::At(commit) => self.updated > commit.0 / 1_000_000 + COMMIT_SECONDS_MAX,
            LastWrite::Undated => false,
        };
        is_unlogged.then_some(UNLOGGED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_that_the_log_does_not_explain_are_reported() {
        let stamp = TableTimes { created: 10, updated: 20 }.to_stamp();
        let at = |second: i64| LastWrite::At(WallTime(second * 1_000_000));
        for (created, updated, logged, expected) in [
            (10, 20, LastWrite::None, None),
            (10, 31, at(30), None),
            (10, 99, LastWrite::Undated, None),
            (10, 21, LastWrite::None, Some(UNLOGGED)),
            (10, 0, LastWrite::None, Some(UNLOGGED)),
            (10, 32, at(30), Some(UNLOGGED)),
            (25, 30, at(30), Some(RECREATED)),
        ] {
            let times = TableTimes { created, updated };
            assert_eq!(times.unlogged_change(&stamp, logged), expected, "{times:?} {logged:?}");
            assert_eq!(times.unlogged_change(&Stamp::new(), logged), None);
        }
    }
}
