//! Reads the text files that users write: UTF-8 or UTF-16, with a limit on their size.
//!
//! A file that is too large or in another encoding gives an [`io::Error`] that wraps a [`TextError`]. No error message
//! quotes the content, which may be a secret.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

/// The size limit of files with settings or a secret.
pub const SETTINGS_BYTES_MAX: u64 = 4 << 20;

/// Why a file's content can't be used as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file exceeds this number of bytes.
    #[error("it is larger than the limit of {}", size_text(*.0))]
    TooLarge(u64),
    /// The file is in UTF-32.
    #[error("it is encoded in UTF-32, and only UTF-8 and UTF-16 are read")]
    Utf32,
    /// This line, counted from 1, is not UTF-8.
    #[error("line {0} is not UTF-8; the file seems to be in Windows-1252 or another legacy encoding")]
    Legacy(usize),
    /// This line of a UTF-16 file has an incomplete character.
    #[error("line {0} is not valid UTF-16; the file is truncated or mixes encodings")]
    InvalidUtf16(usize),
    /// The file is not text in any encoding.
    #[error("it holds binary data, not text")]
    Binary,
}

fn size_text(bytes: u64) -> String {
    match bytes.trailing_zeros() {
        20.. => format!("{} MiB", bytes >> 20),
        10..20 => format!("{} KiB", bytes >> 10),
        _ => format!("{bytes} bytes"),
    }
}

impl TextError {
    /// Extracts the `TextError` from an I/O error of this module. Returns `None` if the content was not the cause.
    pub fn within(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }

    /// The next step to suggest to the user.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::TooLarge(_) => "Check that this is the intended file, or shorten it.",
            Self::Utf32 => "Save the file as UTF-8, or convert it: iconv -f UTF-32 -t UTF-8 FILE",
            Self::Legacy(_) => "Save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE",
            Self::InvalidUtf16(_) => "Correct that line, and save the file as UTF-8.",
            Self::Binary => "Give a plain text file. If this one is compressed, unpack it first.",
        }
    }
}

impl From<TextError> for io::Error {
    fn from(error: TextError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// The advice to show the user after a text file failed to load. Returns `otherwise` if the file could not be read at
/// all, as opposed to having unusable content.
pub fn advice<'a>(error: &io::Error, otherwise: &'a str) -> &'a str {
    match TextError::within(error) {
        Some(error) => error.advice(),
        None => otherwise,
    }
}

/// The text of a file, without a byte order mark.
pub fn read(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    Ok(decode(&read_bytes(path.as_ref(), bytes_max)?)?)
}

/// The text of a stream, such as standard input.
pub fn read_from(stream: impl Read, bytes_max: u64) -> io::Result<String> {
    Ok(decode(&read_limited(stream, 0, bytes_max)?)?)
}

/// Like [`read`], but content that is valid UTF-8 is returned unchanged, with any byte order mark.
pub fn read_verbatim(path: &Path, bytes_max: u64) -> io::Result<String> {
    let bytes = read_bytes(path, bytes_max)?;
    Ok(str::from_utf8(&bytes).map(str::to_owned).or_else(|_| decode(&bytes))?)
}

fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    if size > bytes_max {
        return Err(TextError::TooLarge(bytes_max).into());
    }
    read_limited(file, usize::try_from(size).unwrap_or_default(), bytes_max)
}

/// Reads a stream to its end, and fails if it exceeds `bytes_max`. The limit is enforced while reading, because the
/// size of a pipe is not known in advance.
fn read_limited(stream: impl Read, capacity: usize, bytes_max: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    if stream.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(TextError::TooLarge(bytes_max).into());
    }
    Ok(bytes)
}

/// Decodes a file's content. Without a byte order mark, UTF-16 is recognised only if the first character is ASCII.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    match bytes {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] | [1..=127, 0, 0, 0, ..] | [0, 0, 0, 1..=127, ..] => {
            Err(TextError::Utf32)
        }
        [0xFF, 0xFE, rest @ ..] | rest @ [1..=127, 0, ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] | rest @ [0, 1..=127, ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => match rest.utf8_chunks().next() {
            None => Ok(String::new()),
            Some(chunk) if chunk.invalid().is_empty() => Ok(chunk.valid().to_owned()),
            Some(_) if rest.contains(&0) => Err(TextError::Binary),
            Some(chunk) => Err(TextError::Legacy(last_line(chunk.valid()))),
        },
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len());
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(decoded.map_err(|_| TextError::InvalidUtf16(last_line(&text)))?);
    }
    if odd.is_empty() { Ok(text) } else { Err(TextError::InvalidUtf16(last_line(&text))) }
}

fn last_line(text: &str) -> usize {
    text.matches('\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Köln\r\nname = \"東京 🗄\"\n";

    #[test]
    fn utf_8_and_utf_16_are_read_with_or_without_a_byte_order_mark() {
        for (text, mark) in [(TEXT, ""), (TEXT, "\u{feff}"), ("", ""), ("", "\u{feff}")] {
            let marked = format!("{mark}{text}");
            assert_eq!(decode(marked.as_bytes()).unwrap(), text);
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(decode(&marked.encode_utf16().flat_map(order).collect::<Vec<_>>()).unwrap(), text);
            }
        }
    }

    #[test]
    fn unsupported_encodings_are_identified() {
        assert_eq!(decode(b"\n# K\xf6ln\n"), Err(TextError::Legacy(2)));
        assert_eq!(decode(b"\xff\xfe\n\0a"), Err(TextError::InvalidUtf16(2)));
        assert_eq!(decode(b"\xff\xfe\x3d\xd8a\0"), Err(TextError::InvalidUtf16(1)));
        assert_eq!(decode(b"\x1f\x8b\x08\0"), Err(TextError::Binary));
        for text in [TEXT, "\u{feff}a"] {
            for order in [u32::to_le_bytes, u32::to_be_bytes] {
                let bytes: Vec<u8> = text.chars().map(u32::from).flat_map(order).collect();
                assert_eq!(decode(&bytes), Err(TextError::Utf32));
            }
        }
    }

    #[test]
    fn the_limit_applies_to_files_and_to_endless_streams() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "abc").unwrap();
        assert_eq!(read(&file, 3).unwrap(), "abc");
        assert_eq!(TextError::within(&read(&file, 2).unwrap_err()), Some(TextError::TooLarge(2)));
        assert!(read_from(io::repeat(b'#'), 2048).unwrap_err().to_string().ends_with("limit of 2 KiB"));
    }
}
