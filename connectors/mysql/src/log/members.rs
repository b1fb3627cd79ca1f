//! Finds the text of each `ENUM` and `SET` member, of which the binlog has only the number.

use strongroom_connector::source::SourceError;

use crate::binlog::encoding::{Encoding, Member};
use crate::catalog::TableColumn;
use crate::definitions::{TablePart, members};
use crate::lexer::{Token, TokenKind, tokens};
use crate::quote;
use crate::session::Session;
use crate::values::{ENUM_ERROR, ValueType};

/// Literals per query; a result has at most 4,096 columns.
const LITERALS_AT_ONCE: usize = 1000;

/// `None` for a column of another type.
pub(super) fn encoding(
    session: &mut Session,
    table: &str,
    column: &TableColumn,
    value_type: &ValueType,
) -> Result<Option<Encoding>, SourceError> {
    let is_set = column.declared_type.starts_with("set(");
    if !is_set && !column.declared_type.starts_with("enum(") {
        return Ok(None);
    }
    let mut literals = literals(session, table, column)?;
    literals.push("','".to_owned());
    // The server resolves the escapes, and converts to the character set in which a scan reads the column.
    let selected = |literal: &String| match value_type {
        ValueType::RawText(charset) => value_type.select(&format!("CONVERT({literal} USING {charset})")),
        _ => literal.clone(),
    };
    let mut members: Vec<Member> = Vec::new();
    for batch in literals.chunks(LITERALS_AT_ONCE) {
        for row in session.rows(&format!("SELECT {}", batch.iter().map(selected).collect::<Vec<_>>().join(", ")))? {
            members.extend((0..batch.len()).map(|at| row.bytes(at).map(<[u8]>::to_vec)));
        }
    }
    let comma = members.pop().flatten().unwrap_or_default();
    if is_set {
        return Ok(Some(Encoding::Set { members, comma }));
    }
    members
        .insert(0, Some(if *value_type == ValueType::EnumWithEmptyMember { ENUM_ERROR.to_vec() } else { Vec::new() }));
    Ok(Some(Encoding::Enum(members)))
}

/// A literal for each member; `NULL` if the server does not reveal it.
fn literals(session: &mut Session, table: &str, column: &TableColumn) -> Result<Vec<String>, SourceError> {
    let part = TablePart::new(
        "column",
        table,
        &column.name,
        format!("{} {}", quote::name(&column.name), column.declared_type),
    );
    let has_emoji = members::has_emoji(&column.charset);
    let revealed = has_emoji.then(|| members::read_members(session, &quote::name(table), &part)).transpose()?;
    let tokens = tokens(&part.sql);
    let strings = tokens.iter().zip(tokens.iter().skip(1)).filter(|(_, member)| member.kind == TokenKind::String);
    let literal = |(at, (before, member)): (usize, (&Token<'_>, &Token<'_>))| {
        if member.bytes.contains(&b'?') && (has_emoji || column.charset == "binary") {
            revealed.as_ref().and_then(|it| it.get(&at)).map_or_else(|| "NULL".to_owned(), |text| quote::text(text))
        } else {
            format!("{}{}", if before.is("x") { "x" } else { "" }, String::from_utf8_lossy(member.bytes))
        }
    };
    Ok(strings.enumerate().map(literal).collect())
}
