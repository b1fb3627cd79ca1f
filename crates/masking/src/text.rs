//! Masks free text and JSON.
//!
//! JSON is rewritten string by string, in place, so that a server's canonical form stays canonical. Member names and
//! numbers are kept.

use std::borrow::Cow;
use std::ops::Range;

use regex::Regex;
use serde::de::IgnoredAny;

use crate::masker::MaskError;
use crate::pseudonym::PseudonymKey;

/// The top-level domain starts with a letter, which excludes package versions such as `lodash@4.17.21`.
const EMAIL: &str = r"[\p{L}\p{N}._%+-]+(?:'[\p{L}\p{N}._%+-]+)?@(?:[\p{L}\p{N}-]+\.)+\p{L}[\p{L}\p{N}-]*";

/// Finds e-mail addresses and configured patterns.
pub(crate) struct Scrubber {
    /// E-mail addresses and all patterns in one expression, so that nothing is replaced twice.
    all: Regex,
    /// The patterns alone, which are faster to search for in text without an at sign.
    patterns: Option<Regex>,
}

impl Scrubber {
    pub(crate) fn new(patterns: &[&String]) -> Result<Self, MaskError> {
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|source| MaskError::Pattern { pattern: pattern.to_owned(), source })
        };
        patterns.iter().try_for_each(|pattern| compile(pattern).map(drop))?;
        if patterns.is_empty() {
            return Ok(Self { all: compile(EMAIL)?, patterns: None });
        }
        let any = patterns.iter().map(|pattern| format!("(?:{pattern})")).collect::<Vec<_>>().join("|");
        Ok(Self { all: compile(&format!("{EMAIL}|{any}"))?, patterns: Some(compile(&any)?) })
    }

    /// The text with pseudonyms for all matches; `None` if it has none.
    pub(crate) fn scrub(&self, key: &PseudonymKey, bytes: &[u8]) -> Option<Vec<u8>> {
        // JSON can write an at sign as an escape.
        if self.patterns.is_none() && memchr::memchr2(b'@', b'\\', bytes).is_none() {
            return None;
        }
        let replace = |text: &str| {
            let expression = if text.contains('@') { &self.all } else { self.patterns.as_ref()? };
            let (mut replaced, mut copied) = (String::new(), 0);
            for found in expression.find_iter(text).filter(|found| !found.is_empty()) {
                replaced.push_str(text.get(copied..found.start())?);
                replaced.push_str(&key.text(found.as_str()));
                copied = found.end();
            }
            (copied > 0).then(|| replaced + text.get(copied..).unwrap_or_default())
        };
        map_text(bytes, false, replace)
    }

    /// The same for the values of an `hstore`. Its keys stay, because the server sorts by them.
    pub(crate) fn scrub_values(&self, key: &PseudonymKey, hstore: &[u8]) -> Option<Vec<u8>> {
        let (mut out, mut copied) = (Vec::new(), 0);
        for range in string_values(hstore) {
            let (start, end) = (range.start + 1, range.end - 1);
            if let Some(scrubbed) = self.scrub(key, hstore.get(start..end)?) {
                out.extend_from_slice(hstore.get(copied..start)?);
                out.extend(scrubbed);
                copied = end;
            }
        }
        (copied > 0).then(|| [&out, hstore.get(copied..).unwrap_or_default()].concat())
    }
}

/// Applies `replace` to each string of a JSON document, or else to the text itself. `None` if nothing is replaced.
///
/// Unless the column `is_json`, only objects and arrays count as JSON. Bytes that are not UTF-8 stay as they are.
pub(crate) fn map_text(bytes: &[u8], is_json: bool, replace: impl Fn(&str) -> Option<String>) -> Option<Vec<u8>> {
    let looks_like_json = is_json || matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
    let mut out = Vec::new();
    if looks_like_json && serde_json::from_slice::<IgnoredAny>(bytes).is_ok() {
        let mut copied = 0;
        for range in string_values(bytes) {
            let literal = bytes.get(range.clone())?;
            // A lone surrogate is valid JSON and no valid string.
            let text = serde_json::from_slice(literal)
                .map(Cow::Borrowed)
                .or_else(|_| serde_json::from_slice(literal).map(Cow::Owned))
                .unwrap_or_else(|_| String::from_utf8_lossy(literal));
            if let Some(replaced) = replace(&text) {
                out.extend_from_slice(bytes.get(copied..range.start)?);
                out.extend_from_slice(serde_json::Value::String(replaced).to_string().as_bytes());
                copied = range.end;
            }
        }
        out.extend_from_slice(bytes.get(copied..).filter(|_| copied > 0)?);
    } else if let Ok(text) = str::from_utf8(bytes) {
        out = replace(text)?.into_bytes();
    } else {
        for chunk in bytes.utf8_chunks() {
            out.extend_from_slice(replace(chunk.valid()).as_deref().unwrap_or(chunk.valid()).as_bytes());
            out.extend_from_slice(chunk.invalid());
        }
    }
    (out != bytes).then_some(out)
}

/// The string literals of valid JSON, or of an `hstore`, that are not member names, with their quotes.
fn string_values(json: &[u8]) -> Vec<Range<usize>> {
    let (mut found, mut start, mut is_escaped) = (Vec::new(), None, false);
    for (at, byte) in json.iter().enumerate() {
        match (start, byte) {
            (None, b'"') => start = Some(at),
            (None, b':' | b'=') => drop(found.pop()),
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), b'\\') => is_escaped = true,
            (Some(first), b'"') => {
                found.push(first..at + 1);
                start = None;
            }
            _ => {}
        }
    }
    found
}
