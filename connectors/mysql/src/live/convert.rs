//! Converts values for columns whose type or character set has changed since the snapshot.

use strongroom_connector::conversion::{self, Shift, TypeFamily, type_parameter};
use strongroom_connector::row::Value;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::record::{CellKind, Column};

use crate::quote;
use crate::session::Session;
use crate::values::ValueType;

const UTF8: &str = "utf8mb4";

/// Converts a value. Text that can't be transcoded is an error: the server would take its bytes for other characters,
/// and return them unchanged to the read-back.
pub(super) fn convert(
    session: &mut Session,
    value: &Value,
    from: &Column,
    to: &Column,
) -> Result<Option<Value>, SourceError> {
    let (old, new) = (ValueType::of(&from.source_type), ValueType::of(&to.source_type));
    let bytes = if old == ValueType::Binary { value.bytes.clone() } else { conversion::decode(value, from.codec) };
    let lossy = || {
        let message =
            format!("a value can't be converted from {} to {} without loss", from.source_type, to.source_type);
        SourceError::engine(Code::TargetFailed, format!("column {}", to.name), message)
            .advise("Change the column to a type and character set that can hold the value, then restore again.")
    };
    let text = match (&old, &new) {
        (ValueType::Uuid, ValueType::Binary) if type_parameter(&to.source_type, 0) == Some(16) => {
            let packed = hex::decode(String::from_utf8_lossy(&bytes).replace('-', "")).ok();
            return Ok(packed.map(|bytes| Value { kind: CellKind::Canonical, bytes }));
        }
        (_, ValueType::Binary) | (ValueType::Binary, ValueType::RawText(_)) => {
            return Ok(Some(Value { kind: CellKind::Canonical, bytes }));
        }
        (ValueType::RawText(_), _) if old == new => return Ok(None),
        (ValueType::Binary, ValueType::Uuid) if bytes.len() == 16 => hex::encode(bytes).into_bytes(),
        (ValueType::RawText(charset), _) => transcode(session, &bytes, charset, UTF8)?.ok_or_else(lossy)?,
        _ => bytes,
    };
    let text = String::from_utf8(text).map_err(|_| lossy())?;
    let mut shifter = |time: &str, direction| shift(session, time, direction);
    let mut bytes = conversion::convert(&text, family(from), family(to), &mut shifter)?.unwrap_or(text).into_bytes();
    if let ValueType::RawText(charset) = &new {
        bytes = transcode(session, &bytes, UTF8, charset)?.ok_or_else(lossy)?;
    }
    Ok(Some(conversion::encode(&bytes, to.codec)))
}

/// Text in another character set; `None` if that lacks one of the characters.
fn transcode(session: &mut Session, text: &[u8], from: &str, to: &str) -> Result<Option<Vec<u8>>, SourceError> {
    let rows = session.rows(&format!(
        "SELECT CAST(t AS BINARY), CAST(CONVERT(t USING {from}) AS BINARY) \
         FROM (SELECT CONVERT(CONVERT(X'{}' USING {from}) USING {to}) AS t) AS converted",
        hex::encode(text)
    ))?;
    Ok(rows.first().filter(|row| row.bytes(1) == Some(text)).and_then(|row| row.bytes(0)).map(<[u8]>::to_vec))
}

/// Uses the server's default time zone, as `ALTER TABLE` does unless its session has set another.
fn shift(session: &mut Session, time: &str, direction: Shift) -> Result<Option<String>, SourceError> {
    if time == "0000-00-00 00:00:00" {
        return Ok(Some(time.to_owned()));
    }
    let (zone, utc, time) = ("@@global.time_zone", "'+00:00'", format!("CAST({} AS DATETIME(6))", quote::text(time)));
    let (from, to) = if direction == Shift::ToUtc { (zone, utc) } else { (utc, zone) };
    let shifted = format!("CONVERT_TZ({time}, {from}, {to})");
    let text =
        session.value(&format!("SELECT {shifted} FROM DUAL WHERE CONVERT_TZ({shifted}, {to}, {from}) = {time}"))?;
    Ok(Some(text).filter(|text| !text.is_empty()))
}

fn family(column: &Column) -> TypeFamily {
    let declared = column.source_type.as_str();
    match ValueType::of(declared) {
        ValueType::Integer | ValueType::FormattedInteger | ValueType::Float | ValueType::Double => {
            TypeFamily::Number(0)
        }
        ValueType::Decimal => TypeFamily::Number(type_parameter(declared, 1).unwrap_or(0)),
        ValueType::Date => TypeFamily::Date,
        ValueType::DateTime => TypeFamily::LocalTime,
        ValueType::Timestamp => TypeFamily::Instant,
        ValueType::Uuid => TypeFamily::Uuid,
        ValueType::Json => TypeFamily::Other,
        _ if declared.starts_with("time") => TypeFamily::Time(type_parameter(declared, 0).unwrap_or(0)),
        _ => TypeFamily::Text(type_parameter(declared, 0)),
    }
}
