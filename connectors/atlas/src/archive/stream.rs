//! Reads a JSON array from a stream with a bound on memory. An item that is too large is skipped.

use std::io::{self, BufRead, BufReader, Read};

use strongroom_api::JsonText;
use strongroom_connector::source::SourceError;

/// The largest file or array item: an entity with all that it owns.
pub(super) const VALUE_BYTES_MAX: u64 = 64 << 20;

type ItemVisitor<'a> = dyn FnMut(JsonText<'_>) -> Result<(), SourceError> + 'a;

/// Visits the items of an array, and returns the number of skipped ones. The inner error says why the stream is no array.
pub(super) fn for_each_item(
    content: &mut dyn Read,
    visit: &mut ItemVisitor<'_>,
) -> Result<Result<u64, String>, SourceError> {
    match read_array(&mut BufReader::new(content), VALUE_BYTES_MAX, visit) {
        Ok(visited) => visited.map(Ok),
        Err(error) => Ok(Err(error.to_string())),
    }
}

fn read_array(
    input: &mut dyn BufRead,
    limit: u64,
    visit: &mut ItemVisitor<'_>,
) -> io::Result<Result<u64, SourceError>> {
    if next_token(input)? != Some(b'[') {
        return Err(io::Error::other("expected an array"));
    }
    let (mut skipped, mut is_first) = (0, true);
    loop {
        let (item, is_last) = next_item(input, limit)?;
        match item {
            None => skipped += 1,
            Some(text) if is_first && is_last && text.trim_ascii().is_empty() => {}
            Some(text) => {
                if let Err(error) = visit(JsonText::parse(&text)?) {
                    return Ok(Err(error));
                }
            }
        }
        if is_last {
            break;
        }
        is_first = false;
    }
    if next_token(input)?.is_some() { Err(io::Error::other("text follows the array")) } else { Ok(Ok(skipped)) }
}

/// The next byte that is not white space.
fn next_token(input: &mut dyn BufRead) -> io::Result<Option<u8>> {
    let mut byte = [0];
    while input.read(&mut byte)? > 0 {
        if !byte.trim_ascii().is_empty() {
            return Ok(byte.first().copied());
        }
    }
    Ok(None)
}

/// Reads an item and the delimiter after it. Returns its text unless that exceeds the limit, and whether the array ends.
fn next_item(input: &mut dyn BufRead, limit: u64) -> io::Result<(Option<Vec<u8>>, bool)> {
    let (mut nesting, mut item) = (Nesting::default(), Some(Vec::new()));
    loop {
        let buffer = input.fill_buf()?;
        if buffer.is_empty() {
            return Err(io::Error::other("the array is cut off"));
        }
        let length = buffer.iter().position(|byte| nesting.ends_item(*byte)).unwrap_or(buffer.len());
        let (part, rest) = buffer.split_at(length);
        item.take_if(|text| (text.len() + length) as u64 > limit);
        if let Some(text) = &mut item {
            text.extend_from_slice(part);
        }
        let delimiter = rest.first().copied();
        input.consume(length + usize::from(delimiter.is_some()));
        if let Some(delimiter) = delimiter {
            return Ok((item, delimiter == b']'));
        }
    }
}

/// The position within an item.
#[derive(Default)]
struct Nesting {
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    const fn ends_item(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b',' | b']' if self.depth == 0 => return true,
            b'[' | b'{' => self.depth += 1,
            b']' | b'}' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(text: &str) -> Option<(String, u64)> {
        let mut items = Vec::new();
        let skipped = read_array(&mut BufReader::with_capacity(3, text.as_bytes()), 12, &mut |item| {
            items.push(item.as_str().to_owned());
            Ok(())
        });
        Some((items.join(" "), skipped.ok()?.unwrap()))
    }

    #[test]
    fn an_item_above_the_limit_is_skipped_and_invalid_json_is_refused() {
        let text = r#" [{"a":[1,22]},{"long":["],\"",{}]}, "\\" ,"\",]"] "#;
        assert_eq!(items(text), Some((r#"{"a":[1,22]} "\\" "\",]""#.to_owned(), 1)));
        assert_eq!(items("[ ]"), Some((String::new(), 0)));
        for invalid in ["", "{}", "[1", "[1,]", "[,1]", "[1 2]", "[{]]", "[1]x"] {
            assert_eq!(items(invalid), None, "{invalid}");
        }
    }
}
