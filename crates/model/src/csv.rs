//! The fields and lines of CSV (RFC 4180).

/// Whether a spreadsheet would evaluate a text.
pub fn is_formula(text: &str) -> bool {
    text.starts_with(['\t', '\r', '\n']) || text.trim_start().starts_with(['=', '+', '-', '@'])
}

/// One field of text. Text that a spreadsheet would evaluate gets an apostrophe in front.
pub fn field(text: &str) -> String {
    if is_formula(text) { quoted(&format!("'{text}")) } else { verbatim(text) }
}

/// One field for a reader that is not a spreadsheet.
pub fn verbatim(text: &str) -> String {
    // Some readers split unquoted text at semicolons and tabs.
    if text.contains([',', ';', '"', '\t', '\r', '\n']) { quoted(text) } else { text.to_owned() }
}

/// One line of encoded fields.
pub fn joined(fields: impl Iterator<Item = String>) -> String {
    fields.collect::<Vec<_>>().join(",") + "\r\n"
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}
