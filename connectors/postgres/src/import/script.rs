//! Splits a script of any size into statements, `COPY` rows, comments and `psql` commands.

use strongroom_connector::dump::survey::{UNNAMED, unfinished};
use strongroom_connector::dump::{Cursor, Lines};
use strongroom_connector::source::SourceError;

/// Enough words to classify a statement, and enough bytes for them.
const WORDS_MAX: usize = 5;
const HEAD_BYTES: usize = 512;

pub(super) enum Item {
    Comment(String),
    /// The name of a backslash command.
    ClientCommand(String),
    Statement(Vec<u8>),
    /// A statement whose rows must be read next.
    Copy(Vec<u8>),
    /// The script ends inside a comment, or a statement with this head.
    Unfinished(String),
}

pub(super) struct Script {
    cursor: Cursor,
    has_escapes: bool,
    /// The database that the last `\connect` has named.
    pub(super) database: String,
}

/// The first words of a statement in upper case, each followed by a space.
pub(super) fn head(sql: &[u8]) -> String {
    let text = String::from_utf8_lossy(sql.get(..HEAD_BYTES).unwrap_or(sql)).to_ascii_uppercase();
    text.trim_end_matches(';').split_whitespace().take(WORDS_MAX).flat_map(|word| [word, " "]).collect()
}

/// The name with which a text starts, without its quotes.
pub(super) fn first_name(text: &str) -> String {
    let text = text.trim_start();
    let Some(quoted) = text.strip_prefix('"') else {
        return text.split([' ', '\t', '\n', ';']).next().unwrap_or_default().to_owned();
    };
    quoted.replace("\"\"", "\0").split('"').next().unwrap_or_default().replace('\0', "\"")
}

/// The database in the arguments of `\connect`; `None` if it stays the same.
fn connected_database(arguments: &str) -> Option<String> {
    let name = first_name(arguments.trim_start().trim_start_matches("-reuse-previous=on"));
    // `pg_dump` writes a connection string for a name with unusual characters.
    let inner = name.strip_prefix("dbname='").and_then(|it| it.strip_suffix('\''));
    let name = inner.map_or_else(|| name.clone(), |it| it.replace("\\'", "'").replace("\\\\", "\\"));
    (!["", "-"].contains(&name.as_str())).then_some(name)
}

impl Script {
    pub(super) fn new(lines: Lines) -> Self {
        Self { cursor: Cursor::new(lines), has_escapes: false, database: UNNAMED.to_owned() }
    }

    /// The line in which the last item starts.
    pub(super) const fn line(&self) -> u64 {
        self.cursor.item_line()
    }

    pub(super) fn read(&mut self) -> Result<Option<Item>, SourceError> {
        if !self.cursor.next_item()? {
            return Ok(None);
        }
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
        let is_comment = match self.cursor.rest() {
            [b'-', b'-', ..] => return Ok(Some(Item::Comment(text(&self.cursor.take_line())))),
            [b'\\', ..] => return Ok(Some(self.command())),
            rest => rest.starts_with(b"/*"),
        };
        let mut scanner = Scanner { has_escapes: self.has_escapes, is_comment, ..Scanner::default() };
        let (sql, is_finished) = self.cursor.take_until(|line| scanner.end_in(line))?;
        if !is_finished {
            return Ok(Some(Item::Unfinished(head(&sql))));
        }
        if is_comment {
            return Ok(Some(Item::Comment(text(&sql))));
        }
        let head = head(&sql);
        if let Some(value) = head.strip_prefix("SET STANDARD_CONFORMING_STRINGS ") {
            self.has_escapes = value.contains("OFF");
        }
        if head.starts_with("COPY ") && text(&sql).to_ascii_uppercase().ends_with(" FROM STDIN;") {
            self.cursor.take_line();
            return Ok(Some(Item::Copy(sql)));
        }
        Ok(Some(Item::Statement(sql)))
    }

    fn command(&mut self) -> Item {
        let line = self.cursor.take_line();
        let line = String::from_utf8_lossy(line.trim_ascii_end());
        let (name, arguments) = line.split_once(char::is_whitespace).unwrap_or((&line, ""));
        if let Some(database) = connected_database(arguments).filter(|_| ["\\connect", "\\c"].contains(&name)) {
            self.database = database;
        }
        Item::ClientCommand(name.to_owned())
    }

    /// The next row of a `COPY`.
    pub(super) fn row(&mut self) -> Result<Option<Vec<u8>>, SourceError> {
        if !self.cursor.fill()? {
            return Err(unfinished(self.line()));
        }
        Ok(Some(self.cursor.take_line()).filter(|line| !matches!(line.as_slice(), b"\\.\n" | b"\\.")))
    }
}

/// The lexical state between the lines of a statement.
#[derive(Default)]
struct Scanner {
    has_escapes: bool,
    /// Whether the item is a comment, and so ends with it.
    is_comment: bool,
    /// What closes the open quote, and whether backslashes escape in it.
    quote: Option<(Vec<u8>, bool)>,
    comments: usize,
    parentheses: usize,
    /// The open `BEGIN ATOMIC`, and each `CASE` in it.
    blocks: usize,
}

impl Scanner {
    /// The position in a line after which the item has ended.
    fn end_in(&mut self, line: &[u8]) -> Option<usize> {
        let (mut at, mut last): (usize, &[u8]) = (0, &[]);
        while let Some(rest @ [first, ..]) = line.get(at..) {
            at += match &self.quote {
                Some((_, true)) if *first == b'\\' || rest.starts_with(b"\'\'") => 2,
                Some((end, _)) if rest.starts_with(end) => self.quote.take().map_or(1, |(end, _)| end.len()),
                Some(_) => 1,
                None if rest.starts_with(b"/*") => {
                    self.comments += 1;
                    2
                }
                None if self.comments > 0 && rest.starts_with(b"*/") => {
                    self.comments -= 1;
                    2
                }
                None if self.comments > 0 || first.is_ascii_whitespace() => 1,
                None if rest.starts_with(b"--") => rest.len(),
                None => {
                    let token = token(rest);
                    self.follow(token, last);
                    last = token;
                    token.len()
                }
            };
            if (self.is_comment || last == b";") && self.comments + self.parentheses + self.blocks == 0 {
                return Some(at);
            }
        }
        None
    }

    fn follow(&mut self, token: &[u8], last: &[u8]) {
        match token {
            b"'" => self.quote = Some((token.to_vec(), self.has_escapes || last.eq_ignore_ascii_case(b"E"))),
            [b'"'] | [b'$', .., b'$'] => self.quote = Some((token.to_vec(), false)),
            b"(" => self.parentheses += 1,
            b")" => self.parentheses = self.parentheses.saturating_sub(1),
            b"ATOMIC" if last == b"BEGIN" => self.blocks = 1,
            b"CASE" if self.blocks > 0 => self.blocks += 1,
            b"END" => self.blocks = self.blocks.saturating_sub(1),
            _ => {}
        }
    }
}

/// The word, dollar quote or single byte with which a text starts.
fn token(text: &[u8]) -> &[u8] {
    let is_letter = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(**byte, b'_' | 0x80..);
    let length = if let Some(rest) = text.strip_prefix(b"$") {
        let tag = rest.iter().take_while(is_letter).count();
        if rest.get(tag) == Some(&b'$') { tag + 2 } else { 1 }
    } else {
        text.iter().take_while(|byte| is_letter(byte) || **byte == b'$').count().max(1)
    };
    text.get(..length).unwrap_or(text)
}
