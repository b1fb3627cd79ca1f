//! Converts values for columns whose type has changed since the snapshot.

use strongroom_connector::conversion::{self, Shift, TypeFamily, type_parameter};
use strongroom_connector::row::Value;
use strongroom_connector::source::SourceError;
use strongroom_core::record::{Codec, Column};

use crate::names::literal;
use crate::session::Session;

/// The zone in which `ALTER TABLE` converts timestamps, unless its session has set another.
const DEFAULT_ZONE: &str = "SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'TimeZone'";

/// Converts values, and caches the default time zone.
#[derive(Default)]
pub(super) struct Converter {
    zone: String,
}

impl Converter {
    pub(super) fn convert(
        &mut self,
        session: &mut Session,
        value: &Value,
        from: &Column,
        to: &Column,
    ) -> Result<Option<Value>, SourceError> {
        // Without a scale, the type keeps the decimals that it is given.
        if to.source_type == "numeric" && matches!(family(from), TypeFamily::Number(_) | TypeFamily::Text(_)) {
            return Ok(None);
        }
        let Ok(text) = String::from_utf8(conversion::decode(value, from.codec)) else { return Ok(None) };
        let mut shift = |time: &str, direction| self.shift(session, time, direction);
        let converted = conversion::convert(&text, family(from), family(to), &mut shift)?;
        Ok(converted.map(|text| conversion::encode(text.as_bytes(), to.codec)))
    }

    fn shift(&mut self, session: &mut Session, time: &str, direction: Shift) -> Result<Option<String>, SourceError> {
        if self.zone.is_empty() {
            self.zone = session.texts(DEFAULT_ZONE)?.concat();
        }
        if ["UTC", "Etc/UTC", "GMT"].contains(&self.zone.as_str()) {
            return Ok(Some(time.to_owned()));
        }
        let (zone, utc, time) = (literal(&self.zone), literal("UTC"), literal(time));
        let (from, to) = if direction == Shift::ToUtc { (zone, utc) } else { (utc, zone) };
        let sql = format!(
            "SELECT t::text FROM timezone({to}, timezone({from}, {time}::timestamp)) AS t \
             WHERE timezone({from}, timezone({to}, t)) = {time}::timestamp"
        );
        Ok(session.texts(&sql)?.pop())
    }
}

fn family(column: &Column) -> TypeFamily {
    let declared = column.source_type.as_str();
    match (column.codec, declared.split('(').next().unwrap_or_default()) {
        _ if declared.ends_with(']') => TypeFamily::Other,
        (Codec::Integer, _) | (_, "real" | "double precision") => TypeFamily::Number(0),
        (Codec::Uuid, _) => TypeFamily::Uuid,
        (Codec::Date, _) => TypeFamily::Date,
        (Codec::Timestamp, _) => TypeFamily::LocalTime,
        (Codec::TimestampZone, _) => TypeFamily::Instant,
        (_, "boolean") => TypeFamily::Boolean,
        (_, "numeric") => TypeFamily::Number(type_parameter(declared, 1).unwrap_or(0)),
        (_, "character") => TypeFamily::Padded(type_parameter(declared, 0).unwrap_or(1)),
        (_, "character varying" | "text") => TypeFamily::Text(type_parameter(declared, 0)),
        _ => TypeFamily::Other,
    }
}
