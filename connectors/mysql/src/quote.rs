//! Quotes names and values for SQL, and converts between table names and class names.

/// An identifier in backticks.
pub(crate) fn name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A table of a database.
pub(crate) fn qualified(database: &str, table: &str) -> String {
    format!("{}.{}", name(database), name(table))
}

/// A string literal.
pub(crate) fn text(text: &str) -> String {
    let mut out = Vec::new();
    put_string(text.as_bytes(), &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// Appends bytes as a string literal. The session's SQL mode must allow backslash escapes.
pub(crate) fn put_string(bytes: &[u8], out: &mut Vec<u8>) {
    const fn escape(byte: u8) -> Option<u8> {
        match byte {
            0 => Some(b'0'),
            b'\n' => Some(b'n'),
            b'\r' => Some(b'r'),
            0x1a => Some(b'Z'),
            b'\'' | b'\\' => Some(byte),
            _ => None,
        }
    }
    out.push(b'\'');
    for run in bytes.split_inclusive(|byte| escape(*byte).is_some()) {
        match run.split_last().and_then(|(last, before)| Some((escape(*last)?, before))) {
            Some((escaped, before)) => {
                out.extend_from_slice(before);
                out.extend_from_slice(&[b'\\', escaped]);
            }
            None => out.extend_from_slice(run),
        }
    }
    out.push(b'\'');
}

/// The class of a table: its name, in double quotes if it contains a dot or a double quote.
pub(crate) fn class_of(table: &str) -> String {
    if table.contains(['.', '"']) { format!("\"{}\"", table.replace('"', "\"\"")) } else { table.to_owned() }
}

/// The table of a class.
pub(crate) fn table_of(class: &str) -> String {
    let inner = class.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| class.to_owned(), |inner| inner.replace("\"\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(text("a'b\\\n\0ü"), "'a\\'b\\\\\\n\\0ü'");
        assert_eq!(qualified("a`b", "c.d"), "`a``b`.`c.d`");
        for table in ["plain", "a.b", "\"", "\"a\""] {
            assert_eq!(table_of(&class_of(table)), table);
        }
    }
}
