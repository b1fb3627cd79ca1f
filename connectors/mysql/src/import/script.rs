//! Splits a script of any size into statements, comments and commands of the `mysql` client.

use strongroom_connector::dump::survey::UNNAMED;
use strongroom_connector::dump::{Cursor, Lines};
use strongroom_connector::source::SourceError;

use super::statement::{Kind, head};
use crate::lexer::find;

const CLIENT_COMMANDS: [&str; 6] = ["system", "source", "tee", "pager", "connect", "edit"];
/// What starts a line that is no SQL. The last two are warnings that `2>&1` put into the file.
const LINE_COMMENTS: [&str; 6] = ["--", "#", "/*!999999\\-", "/*m!999999\\-", "mysqldump: [warning]", "warning: "];
/// What starts any other message of the dump program.
const PROGRAMS: [&str; 2] = ["mysqldump:", "mariadb-dump:"];
/// Longer than any word that is looked for.
const WORD_BYTES_MAX: usize = 32;

pub(super) enum Item {
    Comment(String),
    /// The command's name.
    ClientCommand(String),
    /// An error that the dump program has reported.
    Message(String),
    Statement(Kind, Vec<u8>),
    /// The script ends inside a statement or a comment.
    Unfinished(Kind),
}

pub(super) struct Script {
    cursor: Cursor,
    delimiter: Vec<u8>,
    has_escapes: bool,
    database: Option<String>,
    /// Whether a `USE` has selected the database. Until then, headers and qualified names do.
    is_selected: bool,
}

impl Script {
    pub(super) fn new(lines: Lines) -> Self {
        let (cursor, delimiter) = (Cursor::new(lines), b";".to_vec());
        Self { cursor, delimiter, has_escapes: true, database: None, is_selected: false }
    }

    /// The line in which the last item starts.
    pub(super) const fn line(&self) -> u64 {
        self.cursor.item_line()
    }

    /// The database that the last item belongs to.
    pub(super) fn database(&self) -> &str {
        self.database.as_deref().unwrap_or(UNNAMED)
    }

    pub(super) fn read(&mut self) -> Result<Option<Item>, SourceError> {
        while self.cursor.next_item()? {
            let rest = self.cursor.rest();
            let start = String::from_utf8_lossy(rest.get(..WORD_BYTES_MAX).unwrap_or(rest)).to_lowercase();
            let word = start.split_whitespace().next().unwrap_or_default();
            if rest.starts_with(&self.delimiter) {
                self.cursor.skip(self.delimiter.len());
            } else if word == "delimiter" {
                let line = self.cursor.take_line();
                let delimiter = line.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty()).nth(1);
                self.delimiter = delimiter.unwrap_or(b";").to_vec();
            } else if word.starts_with('\\') || CLIENT_COMMANDS.contains(&word) {
                self.cursor.take_line();
                return Ok(Some(Item::ClientCommand(word.to_owned())));
            } else if LINE_COMMENTS.iter().any(|it| start.starts_with(it)) {
                return Ok(Some(self.line_comment()));
            } else if PROGRAMS.contains(&word) {
                return Ok(Some(Item::Message(String::from_utf8_lossy(self.cursor.take_line().trim_ascii()).into())));
            } else if starts_comment(rest) {
                self.cursor.skip(2);
                let (text, is_closed) =
                    self.cursor.take_until(|it| Some(it.windows(2).position(|it| it == b"*/")? + 2))?;
                let comment = Item::Comment(String::from_utf8_lossy(&text).into_owned());
                return Ok(Some(if is_closed { comment } else { Item::Unfinished(Kind::Other) }));
            } else {
                return self.statement(word == "use").map(Some);
            }
        }
        Ok(None)
    }

    fn line_comment(&mut self) -> Item {
        let text = String::from_utf8_lossy(&self.cursor.take_line()).into_owned();
        if let Some((_, name)) = text.split_once(" Database: ").filter(|_| text.starts_with("-- Host: ")) {
            self.suggest(name.trim());
        }
        Item::Comment(text)
    }

    fn suggest(&mut self, database: &str) {
        if !self.is_selected && !database.is_empty() {
            self.database = Some(database.to_owned());
        }
    }

    /// The client needs no delimiter after `USE`, which `ends_with_line`.
    fn statement(&mut self, ends_with_line: bool) -> Result<Item, SourceError> {
        let mut scanner = Scanner { delimiter: &self.delimiter, has_escapes: self.has_escapes, open: None };
        let (mut sql, is_finished) =
            self.cursor.take_until(|line| scanner.end_in(line).or(ends_with_line.then_some(line.len())))?;
        if !is_finished {
            return Ok(Item::Unfinished(Kind::of(&sql)));
        }
        sql.truncate(sql.strip_suffix(self.delimiter.as_slice()).unwrap_or(&sql).len());
        let kind = Kind::of(&sql);
        match &kind {
            Kind::Use(name) => (self.database, self.is_selected) = (Some(name.clone()), true),
            Kind::CreateDatabase(name) | Kind::Table { database: Some(name), .. } => self.suggest(name),
            Kind::Set if find(&head(&sql), &["sql_mode", "="]).is_some() => {
                self.has_escapes = !String::from_utf8_lossy(&sql).contains("NO_BACKSLASH_ESCAPES");
            }
            _ => {}
        }
        Ok(Item::Statement(kind, sql))
    }
}

/// Whether a comment starts here that the server does not execute.
fn starts_comment(text: &[u8]) -> bool {
    text.strip_prefix(b"/*").is_some_and(|next| !next.starts_with(b"!") && !next.starts_with(b"M!"))
}

/// The lexical state between the lines of a statement.
struct Scanner<'a> {
    delimiter: &'a [u8],
    has_escapes: bool,
    /// The unclosed quote, or `*` in a comment.
    open: Option<u8>,
}

impl Scanner<'_> {
    /// The position after the first delimiter in a line.
    fn end_in(&mut self, line: &[u8]) -> Option<usize> {
        let mut at = 0;
        while let Some(rest @ [first, ..]) = line.get(at..) {
            let length;
            (self.open, length) = match (self.open, rest) {
                (Some(b'*'), [b'*', b'/', ..]) => (None, 2),
                (Some(b'\'' | b'"'), [b'\\', ..]) if self.has_escapes => (self.open, 2),
                (Some(quote), _) => (Some(quote).filter(|it| it != first || *it == b'*'), 1),
                (None, _) if rest.starts_with(self.delimiter) => return Some(at + self.delimiter.len()),
                (None, [b'#', ..] | [b'-', b'-', b' ' | b'\t' | b'\r' | b'\n', ..]) => break,
                (None, _) if starts_comment(rest) => (Some(b'*'), 2),
                (None, _) => (Some(*first).filter(|it| b"'\"`".contains(it)), 1),
            };
            at += length;
        }
        None
    }
}
