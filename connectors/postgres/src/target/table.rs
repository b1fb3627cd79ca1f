//! Loads one table, in binary format if all its types support it and as text otherwise.
//!
//! Rows that are loaded in the transaction that truncates their table are frozen immediately, so no later read or
//! vacuum has to rewrite them. An extension's tables keep the rows that the extension created.

use strongroom_connector::generated::{written_record, written_schema};
use strongroom_connector::source::SourceError;
use strongroom_connector::target::{FeedRecord, RecordFeed};
use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::binary::{BinaryFormat, HEAD, TAIL};
use crate::names::{literal, parse_class_name, qualified, quoted};
use crate::raw_encoding;
use crate::session::{CopyIn, Session};
use crate::text_format::RowFormat;

/// Where a table comes from, which decides how it is loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// The restore created it, and its rows go straight into it.
    #[default]
    Created,
    /// An extension brought it. `clear` deletes the data rows that the extension's script inserted.
    Extension { clear: Option<String> },
    /// It is a partition whose rows go through its root table.
    Partition { root: String },
    /// The restore created it, and other connections load it at the same time. Its rows can't be frozen.
    Shared,
}

/// A table that rows go into.
#[derive(Clone, Debug, Default)]
pub(super) struct TargetTable {
    pub(super) origin: Origin,
    /// The receive function of each column's type, by the column's name.
    pub(super) receive: std::collections::BTreeMap<String, String>,
}

/// Rows that need their text are sent when so many bytes of them have gathered.
const ASIDE_BYTES_MAX: usize = 4 << 20;

struct Statements {
    text: String,
    binary: String,
}

/// The rows of one table on their way.
struct Writer<'s, 'a> {
    copy: Option<CopyIn<'s>>,
    statements: Statements,
    text: RowFormat<'a>,
    binary: Option<BinaryFormat<'a>>,
    aside: Vec<u8>,
    taken: u64,
    class: &'a str,
}

/// Loads a table in one transaction.
pub(super) fn load_table(
    session: &mut Session,
    class: &ClassSchema,
    table: &TargetTable,
    feed: &mut RecordFeed<'_>,
) -> Result<u64, SourceError> {
    if let Some(written) = written_schema(class) {
        return load_table(session, &written, table, &mut |take| {
            feed(&mut |it| {
                let record = written_record(&written, it.record).map_err(|error| SourceError::Key(error.into()))?;
                take(&FeedRecord { record: &record, large: it.large })
            })
        });
    }
    let own = table_name(class);
    let (name, begin) = match &table.origin {
        Origin::Created => (&own, format!("BEGIN; TRUNCATE ONLY {own}")),
        Origin::Extension { clear } => (&own, format!("BEGIN; {}", clear.as_deref().unwrap_or_default())),
        Origin::Shared => (&own, "BEGIN".to_owned()),
        Origin::Partition { root } => (root, "BEGIN".to_owned()),
    };
    session.batch(&begin)?;
    let receive: Vec<&str> =
        class.columns.iter().filter_map(|column| table.receive.get(&column.name).map(String::as_str)).collect();
    let mut writer = Writer {
        copy: None,
        statements: statements(class, name, table.origin == Origin::Created),
        text: RowFormat::new(class),
        binary: BinaryFormat::new(class, &receive)
            .filter(|_| !class.columns.is_empty() && raw_encoding(class).is_none()),
        aside: Vec::new(),
        taken: 0,
        class: &class.name,
    };
    writer.begin(session)?;
    let sent = feed(&mut |record| writer.put(record))?;
    let (session, taken) = writer.finish()?;
    session.batch("COMMIT")?;
    if taken == sent {
        return Ok(taken);
    }
    let message = format!("{sent} records were sent, but the server accepted {taken}");
    Err(SourceError::engine(Code::TargetFailed, class.name.clone(), message))
}

/// The quoted name of a class's table.
pub(super) fn table_name(class: &ClassSchema) -> String {
    let (schema, name) = parse_class_name(&class.name).unwrap_or_default();
    qualified(&schema, &name)
}

/// The columns of a class as `COPY` lists them.
pub(super) fn column_list(class: &ClassSchema) -> String {
    let columns: Vec<String> = class.columns.iter().map(|column| quoted(&column.name)).collect();
    if columns.is_empty() { String::new() } else { format!(" ({})", columns.join(", ")) }
}

fn statements(class: &ClassSchema, name: &str, is_fresh: bool) -> Statements {
    let freeze = if is_fresh { ", FREEZE" } else { "" };
    let encoding = raw_encoding(class).map_or_default(|encoding| format!(", ENCODING {}", literal(encoding)));
    let list = column_list(class);
    let statement = |format: &str| format!("COPY {name}{list} FROM STDIN WITH (FORMAT {format}{freeze}{encoding})");
    Statements { text: statement("text"), binary: statement("binary") }
}

impl<'s> Writer<'s, '_> {
    fn begin(&mut self, session: &'s mut Session) -> Result<(), SourceError> {
        let sql = if self.binary.is_some() { &self.statements.binary } else { &self.statements.text };
        let mut copy = session.copy_in(sql)?;
        if self.binary.is_some() {
            copy.buffer().extend_from_slice(HEAD);
        }
        self.copy = Some(copy);
        Ok(())
    }

    fn put(&mut self, record: &FeedRecord<'_>) -> Result<(), SourceError> {
        let class = self.class;
        let malformed = |error: Malformed| SourceError::Engine {
            code: Code::Damaged,
            subject: class.to_owned(),
            message: "a record does not match its schema".into(),
            source: Some(Box::new(error)),
        };
        let Some(copy) = &mut self.copy else { return Err(SourceError::Stopped) };
        let Some(binary) = &self.binary else {
            self.text.put(record, copy.buffer()).map_err(malformed)?;
            return copy.passed();
        };
        if binary.put(record, copy.buffer()).map_err(malformed)? {
            return copy.passed();
        }
        self.text.put(record, &mut self.aside).map_err(malformed)?;
        if self.aside.len() < ASIDE_BYTES_MAX {
            return Ok(());
        }
        let session = self.end()?;
        self.begin(session)
    }

    fn finish(mut self) -> Result<(&'s mut Session, u64), SourceError> {
        let session = self.end()?;
        Ok((session, self.taken))
    }

    /// Ends the running `COPY`, and sends what was put aside with one of its own.
    fn end(&mut self) -> Result<&'s mut Session, SourceError> {
        let Some(mut copy) = self.copy.take() else { return Err(SourceError::Stopped) };
        if self.binary.is_some() {
            copy.buffer().extend_from_slice(TAIL);
        }
        let (session, taken) = copy.finish()?;
        self.taken += taken;
        if self.aside.is_empty() {
            return Ok(session);
        }
        let mut copy = session.copy_in(&self.statements.text)?;
        copy.buffer().append(&mut self.aside);
        let (session, taken) = copy.finish()?;
        self.taken += taken;
        Ok(session)
    }
}
