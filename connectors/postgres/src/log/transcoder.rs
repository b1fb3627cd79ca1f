//! Converts streamed text to UTF-8. Logical decoding ignores `client_encoding`.
//!
//! The server converts each distinct character once, so the result is that of a scan in every encoding.

use std::collections::HashMap;

use strongroom_connector::source::SourceError;
use strongroom_journal::Gap;
use tokio_postgres::types::Type;

use super::Stop;
use crate::session::Session;

const ENCODING: &str = "SELECT e::text, pg_encoding_max_length(pg_char_to_encoding(e))
    FROM getdatabaseencoding() AS e WHERE e NOT IN ('UTF8', 'SQL_ASCII')";

/// Returns no row if the character does not survive the conversion back.
const CONVERT: &str = "SELECT utf8 FROM convert($1, getdatabaseencoding(), 'UTF8') AS utf8
    WHERE convert(utf8, 'UTF8', getdatabaseencoding()) = $1";

/// How the length of a character follows from its first byte.
#[derive(Clone, Copy)]
enum Width {
    SingleByte,
    Euc,
    EucTaiwan,
}

/// Converts from a database's encoding.
pub(super) struct Transcoder {
    width: Width,
    characters: HashMap<Vec<u8>, Vec<u8>>,
}

impl Transcoder {
    /// `None` if scans of this database convert nothing.
    pub(super) fn new(session: &mut Session) -> Result<Option<Self>, SourceError> {
        let Some(row) = session.rows(ENCODING, &[])?.pop() else { return Ok(None) };
        let width = match (session.cell::<&str>(&row, 0)?, session.cell::<i32>(&row, 1)?) {
            (_, 1) => Width::SingleByte,
            ("EUC_TW", _) => Width::EucTaiwan,
            _ => Width::Euc,
        };
        Ok(Some(Self { width, characters: HashMap::new() }))
    }

    /// Converts a value. A lossy conversion is a gap, after which the next snapshot stores the table unconverted.
    pub(super) fn convert(&mut self, session: &mut Session, mut text: &[u8]) -> Result<Vec<u8>, Stop> {
        let mut converted = Vec::with_capacity(text.len());
        while let Some(&first) = text.first() {
            let length = match (self.width, first) {
                (Width::SingleByte, _) | (_, ..0x80) => 1,
                (Width::EucTaiwan, 0x8e) => 4,
                (_, 0x8f) => 3,
                _ => 2,
            };
            let character = text.split_off(..length).ok_or_else(lossy)?;
            if first.is_ascii() {
                converted.push(first);
            } else if let Some(utf8) = self.characters.get(character) {
                converted.extend_from_slice(utf8);
            } else {
                let utf8 = look_up(session, character)?;
                converted.extend_from_slice(&utf8);
                self.characters.insert(character.to_vec(), utf8);
            }
        }
        Ok(converted)
    }
}

fn look_up(session: &mut Session, character: &[u8]) -> Result<Vec<u8>, Stop> {
    match session.rows(CONVERT, &[(&character, Type::BYTEA)]) {
        Ok(rows) => Ok(session.cell(rows.first().ok_or_else(lossy)?, 0)?),
        Err(_) if session.take_last_error().is_some_and(|state| state.code().starts_with("22")) => Err(lossy().into()),
        Err(error) => Err(error.into()),
    }
}

fn lossy() -> Gap {
    Gap::new("a value has no exact equivalent in Unicode")
}
