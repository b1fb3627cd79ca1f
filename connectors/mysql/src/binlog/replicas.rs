//! Keeps Strongroom's binlog readers apart from the server's replicas.
//!
//! The driver registers every reader as a replica. A reader never announces `@rpl_semi_sync_slave`, so no commit waits
//! for it.

use crate::failure::Failure;
use crate::session::Session;

/// The default database of a reader's connection. That of a replica has none.
pub(crate) const READER_DATABASE: &str = "information_schema";

/// Marks a session as a reader, and chooses its server id. A server disconnects the replica whose identity a new reader
/// presents.
pub(super) fn identify_reader(session: &mut Session) -> Result<u32, Failure> {
    session.select(READER_DATABASE)?;
    // With id 0, a server does not wait at the end of its log.
    let mut id = session.value("SELECT CRC32(UUID()) | 1 << 31")?.parse().unwrap_or(u32::MAX);
    if session.server.is_mariadb {
        // The capability announces that MariaDB's own events are understood. `exist` counts the other statement.
        session.execute("SET @mariadb_slave_capability = 4; SHOW CONTRIBUTORS")?;
        return Ok(id);
    }
    // MySQL matches by UUID if there is one.
    session.execute("SET @replica_uuid = UUID(), @slave_uuid = @replica_uuid")?;
    let listed = session.rows("SHOW REPLICAS").or_else(|_| session.rows("SHOW SLAVE HOSTS"))?;
    let taken: Vec<u32> = listed.iter().filter_map(|row| row.number(0)).collect();
    while taken.contains(&id) {
        id -= 1;
    }
    Ok(id)
}

/// Whether a replica is connected or, on MariaDB, has been since the server started.
///
/// The only trace of an offline replica is the total of all registrations. Each reader therefore also raises a counter
/// that applications have no use for, and the difference is due to replicas.
pub(crate) fn exist(session: &mut Session) -> Result<bool, Failure> {
    let connected = "SELECT 1 FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%' AND NOT (db <=>";
    if !session.rows(&format!("{connected} '{READER_DATABASE}')"))?.is_empty() {
        return Ok(true);
    }
    let rows =
        session.rows("SHOW GLOBAL STATUS WHERE variable_name IN ('Slave_connections', 'Com_show_contributors')")?;
    let count = |name: &str| rows.iter().find(|row| row.text(0) == name).and_then(|row| row.number(1)).unwrap_or(0_u64);
    Ok(count("Slave_connections") > count("Com_show_contributors"))
}
