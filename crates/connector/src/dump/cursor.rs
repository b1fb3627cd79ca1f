//! A position in the lines of a script, which may have several statements on one line.

use super::lines::{LINE_BYTES_MAX, Lines, reserve, too_long};
use crate::source::SourceError;

/// The unread part of a script.
#[derive(Debug)]
pub struct Cursor {
    lines: Lines,
    line: Vec<u8>,
    at: usize,
    /// The line in which the current item starts.
    start: u64,
}

impl Cursor {
    /// A cursor before the first line.
    pub const fn new(lines: Lines) -> Self {
        Self { lines, line: Vec::new(), at: 0, start: 0 }
    }

    /// Reads the next line if the current one is used up. Returns false at the end of the script.
    pub fn fill(&mut self) -> Result<bool, SourceError> {
        if self.rest().is_empty() {
            let Some(line) = self.lines.read()? else { return Ok(false) };
            (self.line, self.at) = (line, 0);
        }
        Ok(true)
    }

    /// Skips white space up to the next item. Returns false at the end of the script.
    pub fn next_item(&mut self) -> Result<bool, SourceError> {
        while self.fill()? {
            self.skip(self.rest().len() - self.rest().trim_ascii_start().len());
            if !self.rest().is_empty() {
                self.start = self.lines.number();
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The line in which the current item starts.
    pub const fn item_line(&self) -> u64 {
        self.start
    }

    /// The rest of the current line, with its line feed.
    pub fn rest(&self) -> &[u8] {
        self.line.get(self.at..).unwrap_or_default()
    }

    /// Advances within the line.
    pub const fn skip(&mut self, length: usize) {
        self.at += length;
    }

    /// Takes the rest of the line.
    pub fn take_line(&mut self) -> Vec<u8> {
        let (mut line, at) = (std::mem::take(&mut self.line), std::mem::take(&mut self.at));
        line.drain(..at.min(line.len()));
        line
    }

    /// Takes the text up to an end that `find_end` finds in one of the following lines. The flag is false if the script
    /// ends first.
    pub fn take_until(
        &mut self,
        mut find_end: impl FnMut(&[u8]) -> Option<usize>,
    ) -> Result<(Vec<u8>, bool), SourceError> {
        let mut text = Vec::new();
        while self.fill()? {
            let end = find_end(self.rest());
            let part = end.and_then(|end| self.rest().get(..end)).unwrap_or(self.rest());
            if text.len() + part.len() > LINE_BYTES_MAX {
                return Err(too_long("the statement in line", self.start));
            }
            reserve(&mut text, part.len(), self.start)?;
            text.extend_from_slice(part);
            self.skip(part.len());
            if end.is_some() {
                return Ok((text, true));
            }
        }
        Ok((text, false))
    }
}
