//! Detects an enum or composite type that was altered while a backup read its rows.
//!
//! Table locks don't block `ALTER TYPE`, and the server prints values by the current catalog instead of the snapshot's.
//! Such rows would not match the captured definitions, so they could not be restored.

use std::collections::BTreeMap;

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use super::session::Session;

/// Each enum label in hexadecimal, since it may have no UTF-8 form, and the attribute numbers of each composite type.
const SHAPES: &str = "SELECT enumtypid, oid, convert_to(enumlabel, 'SQL_ASCII')::text, enumtypid::regtype::text
    FROM pg_enum
    UNION ALL SELECT c.reltype, c.oid,
        ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped ORDER BY attnum)::text,
        c.reltype::regtype::text
    FROM pg_class c WHERE c.relkind = 'c'";

/// Ends the leader's transaction, and fails if a type now prints values differently than in its snapshot.
pub(super) fn end_and_check(leader: &mut Session) -> Result<(), SourceError> {
    let mut captured: BTreeMap<(u32, u32), String> = BTreeMap::new();
    for row in leader.rows(SHAPES, &[])? {
        captured.insert((leader.cell(&row, 0)?, leader.cell(&row, 1)?), leader.text(&row, 2)?);
    }
    leader.batch("ROLLBACK")?;
    for row in leader.rows(SHAPES, &[])? {
        let (key, shape): ((u32, u32), _) = ((leader.cell(&row, 0)?, leader.cell(&row, 1)?), leader.text(&row, 2)?);
        if captured.get(&key).is_some_and(|before| *before != shape) {
            let message = "the type was altered during the backup, so the rows may not match its definition";
            return Err(SourceError::engine(Code::SourceChanged, leader.text(&row, 3)?, message));
        }
    }
    Ok(())
}
