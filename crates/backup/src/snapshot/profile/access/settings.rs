//! Reads configuration files as text. They are Python, PHP, INI, YAML, JSON or XML, and are never executed.

use strongroom_core::profile::fits;

/// The shortest line that is taken for a part of a wrapped Base64 value.
const BASE64_LINE_MIN: usize = 40;

/// Decodes UTF-8, or UTF-16 with a byte order mark. Invalid sequences are replaced.
pub fn decode_text(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks::<2>().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    }
}

/// The trimmed lines of a configuration file, without comments.
pub fn without_comments(text: &str) -> String {
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/".contains(byte);
    let (mut kept, mut rest) = (Vec::<&str>::new(), text.trim_start());
    while !rest.is_empty() {
        let (line, after) = rest.split_once(['\n', '\r']).unwrap_or((rest, ""));
        let is_wrapped =
            kept.last().is_some_and(|it| it.bytes().rev().take_while(is_base64).count() >= BASE64_LINE_MIN);
        let skip = |end: &str| rest.split_once(end).map_or("", |(_, after)| after);
        rest = if line.starts_with(['#', ';']) || (line.starts_with("//") && !is_wrapped) {
            after
        } else if line.starts_with("/*") {
            skip("*/")
        } else if let Some((before, _)) = line.split_once("<!--") {
            kept.push(before);
            skip("-->")
        } else {
            let code = [" # ", " // "].iter().fold(line, |it, mark| it.split_once(mark).map_or(it, |(code, _)| code));
            kept.push(code.trim_end());
            after
        }
        .trim_start();
    }
    kept.join("\n")
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether the last component of a path matches one of the patterns.
pub(super) fn has_name(patterns: &[String], path: &str) -> bool {
    patterns.iter().any(|pattern| fits(pattern, file_name(path)))
}

/// The first of the settings that a line names, and the text after it.
pub(super) fn setting_in<'a>(patterns: &[String], line: &'a str) -> Option<(&'a str, &'a str)> {
    let mut words = line.split(|c: char| !c.is_alphanumeric() && !"_.-".contains(c));
    let name = words.find(|word| patterns.iter().any(|pattern| fits(pattern, word)))?;
    Some((name, line.split_once(name)?.1))
}

/// Whether a line takes its value from an environment variable.
pub(super) fn reads_environment(line: &str) -> bool {
    ["${", "environ.", "environ[", "_environ_", "getenv("].iter().any(|mark| line.contains(mark))
}

/// The name of the file at the end of a setting's value.
pub(super) fn file_in(value: &str) -> Option<&str> {
    let value = value.trim_end_matches(['"', '\'', '}', ')', ']', ',', ';', ' ']);
    if let Some((_, name)) = value.rsplit_once('/') {
        return Some(name).filter(|name| !name.is_empty());
    }
    let name = value.rsplit(['"', '\'', '=', ' ', ':']).next()?.trim_start_matches('-');
    name.contains('.').then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_removed_and_urls_and_base64_are_kept() {
        let text = "# a\r\n ; b\r// c\n/* d\n e */ url = https://h/#x # f\n<v>1</v><!-- g\n h -->";
        assert_eq!(without_comments(text), "url = https://h/#x\n<v>1</v>");
        let wrapped = format!("{}\n//AB", "A".repeat(64));
        assert_eq!(without_comments(&wrapped), wrapped);
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for bytes in [&b"ab"[..], b"\xEF\xBB\xBFab", b"\xFF\xFEa\0b\0", b"\xFE\xFF\0a\0b"] {
            assert_eq!(decode_text(bytes), "ab");
        }
    }

    #[test]
    fn a_path_is_found_in_each_syntax() {
        for value in [" = %(here)s/sp.key", " = '/etc/sp.key',", ": ${KEY:-\"./conf/sp.key\"}", ":-sp.key}", "=sp.key"]
        {
            assert_eq!(file_in(value), Some("sp.key"), "{value}");
        }
        for value in [": ${KEY:-\"\"}", ": ${KEY:-}", " = environ.get('KEY', None)", " ="] {
            assert_eq!(file_in(value), None, "{value}");
        }
    }
}
