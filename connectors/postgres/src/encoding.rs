//! Databases in legacy encodings whose text does not survive the conversion to UTF-8 and back.
//!
//! Text is normally stored as UTF-8. Some bytes have no Unicode character (0x81 in WIN1252), and some characters share
//! one (in `EUC_JP`). A table with such text is stored in the database's own encoding instead, which the type of its
//! text columns records: `text ENCODING WIN1252`. Definitions are treated likewise, and their dump names its encoding.

use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::record::{ClassSchema, Codec};

use super::catalog::{Table, TableColumn, codec_of};
use super::names::{class_name, literal, qualified, quoted};
use super::session::Session;

const TYPE_SUFFIX: &str = " ENCODING ";

/// The database's encoding, if a conversion to UTF-8 can fail or lose something.
const LOSSY_ENCODING: &str = "SELECT e FROM getdatabaseencoding() AS e WHERE e NOT IN ('UTF8', 'SQL_ASCII', 'LATIN1')";

/// The texts of definitions. Expressions are stored as trees, so their constants are only seen deparsed.
const DEFINITIONS: &str = "(SELECT description FROM pg_description WHERE objoid >= 16384
    UNION ALL SELECT prosrc FROM pg_proc WHERE oid >= 16384
    UNION ALL SELECT enumlabel::text FROM pg_enum
    UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
    UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE oid >= 16384
    UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE oid >= 16384) AS definitions (definition)";

/// The encoding in which a class holds its text, if that is not UTF-8.
pub fn raw_encoding(schema: &ClassSchema) -> Option<&str> {
    let mut suffixes = schema.columns.iter().filter_map(|column| Some(column.source_type.rsplit_once(TYPE_SUFFIX)?.1));
    suffixes.find(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

/// What follows `TO STDOUT` or `FROM STDIN` in a `COPY` of a class.
pub fn copy_options(schema: &ClassSchema) -> String {
    raw_encoding(schema).map_or_default(|encoding| format!(" WITH (ENCODING {})", literal(encoding)))
}

/// The type of a column as its class records it.
pub(super) fn type_text(column: &TableColumn, raw_encoding: Option<&str>) -> String {
    match raw_encoding.filter(|_| codec_of(column.base_type) == Codec::Text) {
        Some(encoding) => format!("{}{TYPE_SUFFIX}{encoding}", column.type_text),
        None => column.type_text.clone(),
    }
}

/// Marks the tables that must be stored unconverted. Scans them once, and only in a database whose encoding needs it.
pub(super) fn mark_raw_tables(leader: &mut Session, tables: &mut [Table]) -> Result<Vec<Finding>, SourceError> {
    let Some(encoding) = leader.texts(LOSSY_ENCODING)?.pop() else { return Ok(Vec::new()) };
    let mut findings = Vec::new();
    for table in tables.iter_mut().filter(|table| table.is_captured()) {
        let stored = table.columns.iter().filter(|it| !it.is_generated && codec_of(it.base_type) == Codec::Text);
        let columns: Vec<String> = stored.map(|column| quoted(&column.name)).collect();
        let from = format!("ONLY {}", qualified(&table.schema, &table.name));
        if !columns.is_empty() && is_lossy(leader, &format!("ROW({})::text", columns.join(", ")), &from)? {
            let message = format!(
                "contains {encoding} text that has no exact equivalent in Unicode, so it is stored unconverted: only \
                 a full restore into a {encoding} database can restore it"
            );
            findings.push(Finding::warning(class_name(&table.schema, &table.name), message));
            table.raw_encoding = Some(encoding.clone());
        }
    }
    Ok(findings)
}

/// Whether the definitions must be read unconverted. Must be called inside a transaction.
pub(super) fn has_raw_definitions(leader: &mut Session) -> Result<bool, SourceError> {
    Ok(!leader.texts(LOSSY_ENCODING)?.is_empty() && is_lossy(leader, "definition", DEFINITIONS)?)
}

fn is_lossy(leader: &mut Session, text: &str, from: &str) -> Result<bool, SourceError> {
    // A changed value divides by zero, so that both kinds of loss arrive as a data exception.
    let returns =
        format!("pg_catalog.convert_from(pg_catalog.convert_to({text}, 'UTF8'), 'UTF8') = {text} COLLATE \"C\"");
    let sql = format!("SET LOCAL search_path TO DEFAULT; SELECT pg_catalog.count(1 / ({returns})::int) FROM {from}");
    match leader.probe(&sql)? {
        None => Ok(false),
        Some(refusal) if refusal.state.as_ref().is_some_and(|state| state.code().starts_with("22")) => Ok(true),
        Some(refusal) => Err(refusal.error),
    }
}
