//! Detects a large compressed transaction of MySQL before the driver receives it.
//!
//! Any session can compress its transactions, and the driver inflates each one in memory before it returns the event.
//! The preceding GTID has the transaction's stored length, but only a listing of the log shows whether it is compressed.

use super::{Gap, Position, state};
use crate::failure::Failure;
use crate::quote;
use crate::session::Session;

/// zstd compresses by at most 32,768 to 1, so a transaction of this stored length inflates to at most 64 MiB.
const UNCHECKED_BYTES_MAX: u64 = 2048;

/// One listing covers several transactions.
const LISTED_EVENTS: usize = 100;

/// Checks the event after each GTID.
#[derive(Default)]
pub(super) struct Lookahead {
    /// The stored length of the transaction whose GTID was the last event; otherwise 0.
    pub(super) announced_bytes: u64,
    uncompressed_until: strongroom_journal::Position,
}

impl Lookahead {
    /// Returns a gap if the event at `next` must not be received.
    pub(super) fn check(&mut self, session: &mut Session, next: &Position) -> Result<Result<(), Gap>, Failure> {
        if std::mem::take(&mut self.announced_bytes) <= UNCHECKED_BYTES_MAX || next.numbered() < self.uncompressed_until
        {
            return Ok(Ok(()));
        }
        let file = quote::text(&next.file);
        let sql = format!("SHOW BINLOG EVENTS IN {file} FROM {} LIMIT {LISTED_EVENTS}", next.offset);
        let (mut end, mut is_compressed) = (next.clone(), false);
        let listed = session.stream(sql.as_bytes(), &mut |event| {
            is_compressed |= event.text(2) == "Transaction_payload";
            if !is_compressed {
                end.offset = end.offset.max(event.number(4).unwrap_or(0));
            }
            Ok(())
        });
        let refusal = listed.err().map(Failure::reason).transpose()?;
        self.uncompressed_until = end.numbered();
        // The server lists no event above `max_allowed_packet`. After a GTID, only a compressed one is that large.
        Ok(if end.offset > next.offset {
            Ok(())
        } else if is_compressed || refusal.as_ref().is_some_and(|it| it.contains("Event too big")) {
            Err(state::uncompressed(false).into())
        } else {
            Err(Gap::unreadable(refusal.as_deref().unwrap_or("the server lists no event at the reader's position")))
        })
    }
}
