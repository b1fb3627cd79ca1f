//! Recovers the `ENUM` and `SET` members and the defaults that `SHOW CREATE TABLE` prints with `?` for each character
//! outside the Basic Multilingual Plane.

use std::collections::BTreeMap;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use super::{Definitions, Kind, Layout, TablePart};
use crate::catalog::Table;
use crate::lexer::{Token, TokenKind, find, replace, tokens};
use crate::quote;
use crate::session::Session;

/// Text as the server prints it in a definition.
pub(crate) fn as_printed(text: &str) -> String {
    text.chars().map(|it| if it.len_utf8() > 3 { '?' } else { it }).collect()
}

/// Whether a character set has characters that the server prints as `?`.
pub(crate) fn has_emoji(charset: &str) -> bool {
    matches!(charset, "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030")
}

/// The members of a column that contain a `?`, by position.
pub(crate) fn doubtful(column: &[u8]) -> BTreeMap<usize, Token<'_>> {
    let tokens = tokens(column);
    let has_members = tokens.get(1).is_some_and(|it| it.is("enum") || it.is("set"));
    let list = tokens.into_iter().take_while(|it| has_members && !it.is(")")).filter(|it| it.kind == TokenKind::String);
    list.enumerate().filter(|(_, member)| member.bytes.contains(&b'?')).collect()
}

/// A column with the members at these positions replaced, and its default with them.
pub(crate) fn with_members(column: &[u8], members: &BTreeMap<usize, String>) -> Vec<u8> {
    let edits = doubtful(column).into_iter().filter_map(|(at, it)| Some((it.span(), literal(members.get(&at)?))));
    let default = doubtful_default(column).map(|default| {
        let recovered = |text: &str| members.values().find(|it| as_printed(it) == text).cloned();
        let text = default.text();
        let each: Vec<String> = text.split(',').map(|it| recovered(it).unwrap_or_else(|| it.to_owned())).collect();
        (default.span(), literal(&recovered(&text).unwrap_or_else(|| each.join(","))))
    });
    replace(column, edits.chain(default))
}

/// A string literal as the server writes it.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n").replace('\r', "\\r"))
}

fn doubtful_default(column: &[u8]) -> Option<Token<'_>> {
    let tokens = tokens(column);
    let default = tokens.get(find(&tokens, &["DEFAULT"])? + 1).copied();
    default.filter(|it| it.kind == TokenKind::String && it.bytes.contains(&b'?'))
}

/// Corrects the tables of the current database. Findings name what the server did not reveal.
pub(crate) fn recover(
    session: &mut Session,
    tables: &[Table],
    definitions: &mut Definitions,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    for object in definitions.objects.iter_mut().filter(|it| it.kind == Kind::Table && it.sql.contains(&b'?')) {
        let Some(table) = tables.iter().find(|table| table.name == object.name && table.has_rows()) else { continue };
        let mut layout = Layout::parse(&object.name, &object.sql);
        let printed = layout.statement();
        for part in layout.parts.iter_mut().filter(|part| part.kind == "column") {
            let charset = table.column(&part.own_name).map(|column| column.charset.as_str());
            if charset.is_some_and(has_emoji) {
                findings.extend(recover_column(session, &quote::name(&table.name), part)?);
            }
        }
        if layout.statement() != printed {
            object.sql = layout.statement();
        }
    }
    Ok(findings)
}

fn recover_column(session: &mut Session, table: &str, part: &mut TablePart) -> Result<Option<Finding>, SourceError> {
    let (printed, column) = (part.sql.clone(), quote::name(&part.own_name));
    let (mut members, mut unknown) = (read_members(session, table, part)?, Vec::new());
    // MySQL prints such a default in hexadecimal, and needs its member even if no row has it.
    let default =
        tokens(&printed).iter().find_map(|it| String::from_utf8(hex::decode(it.bytes.strip_prefix(b"0x")?).ok()?).ok());
    for (at, member) in doubtful(&printed) {
        if members.contains_key(&at) {
            continue;
        }
        let is_it = |it: &&str| as_printed(it) == member.text() && members.values().all(|known| known != it);
        match default.iter().flat_map(|it| it.split(',')).find(is_it) {
            Some(text) => drop(members.insert(at, text.to_owned())),
            None => unknown.push(literal(&member.text())),
        }
    }
    let mut sql = printed.clone();
    if let Some(default) = doubtful_default(&printed).filter(|_| session.server.is_mariadb) {
        let query = format!("SELECT DEFAULT(t.{column}) FROM (SELECT 1) one LEFT JOIN {table} t ON TRUE LIMIT 1");
        let rows = session.optional_rows(&query)?.unwrap_or_default();
        match rows.first().filter(|row| row.bytes(0).is_some()) {
            Some(row) => sql = replace(&printed, [(default.span(), literal(&row.text(0)))]),
            None if members.values().filter(|it| as_printed(it) == default.text()).count() == 1 => {}
            None => unknown.push(format!("the default {}", literal(&default.text()))),
        }
    }
    part.sql = if members.is_empty() { sql } else { with_members(&sql, &members) };
    let message =
        format!("any emoji that the server prints as ? in {}. It reveals them only through rows", unknown.join(", "));
    Ok((!unknown.is_empty()).then(|| Caveat::NotCaptured.finding(part.label(), message)))
}

/// MariaDB converts a position to its member through a variable of the column's type. MySQL shows only those in rows.
pub(crate) fn read_members(
    session: &mut Session,
    table: &str,
    part: &TablePart,
) -> Result<BTreeMap<usize, String>, SourceError> {
    let (positions, column) = (doubtful(&part.sql), quote::name(&part.own_name));
    let is_set = part.has(&["set", "("]);
    let queries = if session.server.is_mariadb {
        let query = |at: &usize| {
            let number = if is_set { format!("1 << {at}") } else { (at + 1).to_string() };
            format!("BEGIN NOT ATOMIC DECLARE m TYPE OF {table}.{column} DEFAULT {number}; SELECT {number}, m; END")
        };
        positions.keys().map(query).collect()
    } else {
        vec![format!("SELECT DISTINCT CAST({column} AS UNSIGNED), CONCAT({column}) FROM {table}")]
    };
    let mut members = BTreeMap::new();
    for query in queries.iter().filter(|_| !positions.is_empty()) {
        for row in session.optional_rows(query)?.unwrap_or_default() {
            if is_set {
                let bits = row.number::<u64>(0).unwrap_or(0);
                members.extend(
                    (0..64_usize).filter(|at| (bits >> at) & 1 == 1).zip(row.text(1).split(',').map(str::to_owned)),
                );
            } else {
                members.extend(row.number::<usize>(0).and_then(|it| it.checked_sub(1)).map(|at| (at, row.text(1))));
            }
        }
    }
    Ok(members)
}
