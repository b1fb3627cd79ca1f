//! Loads large objects: creates each with its original object id, then writes it piece by piece.

use strongroom_connector::source::SourceError;
use strongroom_connector::target::{FeedRecord, RecordFeed};
use strongroom_core::codec::{Malformed, Reader, unzigzag};
use strongroom_core::error::Code;
use strongroom_core::record::{CellKind, Cells, ClassSchema};
use tokio_postgres::types::Type;

use crate::large_objects::{LARGE_OBJECT_CLASS, OFFSET, PIECE_BYTES};
use crate::session::Session;

/// A piece of an object, or all of one that stands in a single record.
struct Piece<'a> {
    object: u32,
    offset: i64,
    data: &'a [u8],
}

/// Loads all objects in one transaction. The pieces of an object come one after the other.
pub(super) fn load(session: &mut Session, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
    session.batch("BEGIN")?;
    let mut last = None;
    let sent = feed(&mut |record| {
        let Piece { object, mut offset, data } = Piece::of(class, record).map_err(damaged)?;
        if last.replace(object) != Some(object) {
            session.rows("SELECT lo_create($1)", &[(&object, Type::OID)])?;
        }
        for data in data.chunks(usize::try_from(PIECE_BYTES).unwrap_or(usize::MAX)) {
            let values = [(&object as _, Type::OID), (&offset as _, Type::INT8), (&data as _, Type::BYTEA)];
            session.rows("SELECT lo_put($1, $2, $3)", &values)?;
            offset = offset.saturating_add_unsigned(data.len() as u64);
        }
        Ok(())
    })?;
    session.batch("COMMIT")?;
    Ok(sent)
}

impl<'a> Piece<'a> {
    fn of(class: &ClassSchema, record: &FeedRecord<'a>) -> Result<Self, Malformed> {
        let malformed = Malformed::new("large object");
        let (mut object, mut offset, mut data) = (None, 0, None);
        for cell in Cells::new(record.record) {
            let cell = cell?;
            let column = class.column(cell.column).ok_or(malformed)?;
            let number = || Reader::new(cell.bytes, "large object").varint().map(unzigzag);
            match (column.name.as_str(), cell.kind) {
                ("loid", CellKind::Canonical) => object = u32::try_from(number()?).ok(),
                (OFFSET, CellKind::Canonical) => offset = number()?,
                ("data", CellKind::Canonical) => data = Some(cell.bytes),
                ("data", CellKind::Blob) => data = record.large.first().map(Vec::as_slice),
                _ => return Err(malformed),
            }
        }
        Ok(Self { object: object.ok_or(malformed)?, offset, data: data.ok_or(malformed)? })
    }
}

fn damaged(error: Malformed) -> SourceError {
    SourceError::Engine {
        code: Code::Damaged,
        subject: LARGE_OBJECT_CLASS.into(),
        message: "a record does not match its schema".into(),
        source: Some(Box::new(error)),
    }
}
