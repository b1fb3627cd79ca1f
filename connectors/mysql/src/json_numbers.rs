//! Finds the numbers in a JSON document that MySQL's JSON parser would change.
//!
//! A `JSON` value can hold exact decimals (`1.50`) and doubles with 17 digits. The parser turns the former into doubles,
//! and may misread the last digit of the latter. The SQL parser does neither, so a restore sets these numbers again
//! with `JSON_REPLACE`.

/// Numbers with at most this many digits are parsed exactly.
const EXACT_DIGITS: usize = 15;

/// A step from a document's root to a value.
enum Step<'d> {
    Element(usize),
    /// The member's name, with its quotes.
    Member(&'d [u8]),
}

/// The JSON path and the SQL literal of each such number. `document` is the server's own output.
pub(crate) fn inexact_numbers(document: &[u8]) -> Vec<(Vec<u8>, String)> {
    let (mut found, mut path, mut rest) = (Vec::new(), Vec::new(), document);
    while let Some(first) = rest.first() {
        let mut length = 1;
        match first {
            b'{' => path.push(Step::Member(b"")),
            b'[' => path.push(Step::Element(0)),
            b'}' | b']' => drop(path.pop()),
            b',' if let Some(Step::Element(index)) = path.last_mut() => *index += 1,
            b'"' => {
                while let Some(byte) = rest.get(length) {
                    length += if *byte == b'\\' { 2 } else { 1 };
                    if *byte == b'"' {
                        break;
                    }
                }
                if let (Some(Step::Member(name)), Some(b':')) = (path.last_mut(), rest.get(length)) {
                    *name = rest.get(..length).unwrap_or_default();
                }
            }
            b'-' | b'0'..=b'9' => {
                length = rest.iter().take_while(|byte| byte.is_ascii_digit() || b"+-.eE".contains(byte)).count();
                let number = String::from_utf8_lossy(rest.get(..length).unwrap_or_default());
                found.extend(exact_literal(&number).map(|literal| (path_text(&path), literal)));
            }
            _ => {}
        }
        rest = rest.get(length..).unwrap_or_default();
    }
    found
}

fn path_text(path: &[Step<'_>]) -> Vec<u8> {
    let step = |step: &Step<'_>| match step {
        Step::Element(index) => format!("[{index}]").into_bytes(),
        Step::Member(name) => [b".", *name].concat(),
    };
    std::iter::once(b'$').chain(path.iter().flat_map(step)).collect()
}

/// The SQL literal that the server prints as this text again; `None` if the JSON parser does that too.
fn exact_literal(number: &str) -> Option<String> {
    if number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok() {
        return None;
    }
    let value: f64 = number.parse().ok()?;
    if number.contains(['e', 'E']) {
        return Some(number.to_owned());
    }
    let is_double = number.strip_suffix(".0").unwrap_or(number) == value.to_string() && number.contains('.');
    // Outside this range the server prints a double with an exponent.
    let is_plain = value == 0.0 || (1e-15..1e15).contains(&value.abs());
    match (is_double && is_plain, number.bytes().filter(u8::is_ascii_digit).count() <= EXACT_DIGITS) {
        (true, true) => None,
        (true, false) => Some(format!("{number}e0")),
        (false, _) => Some(number.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_decimals_and_long_doubles_are_listed() {
        let document =
            br#"{"a": [1, 1.5, 100.0, 1.50], "b\"": {"c": "1.50", "d": 0.30000000000000004}, "e": [[], 1e300]}"#;
        let found: Vec<_> =
            inexact_numbers(document).into_iter().map(|(path, it)| format!("{} {it}", path.escape_ascii())).collect();
        assert_eq!(found, [r#"$.\"a\"[3] 1.50"#, r#"$.\"b\\\"\".\"d\" 0.30000000000000004e0"#, r#"$.\"e\"[1] 1e300"#]);
    }
}
