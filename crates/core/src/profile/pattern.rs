//! Class names in profiles: plain names, and patterns in which `*` matches any text.

use std::cmp::Reverse;

/// Whether a name in a profile is a pattern.
pub fn is_pattern(name: &str) -> bool {
    name.contains('*')
}

/// Splits a class name into schema and table. The schema is empty if the source has none. Dots inside quotes are not
/// separators.
pub(super) fn split(class: &str) -> (&str, &str) {
    let mut in_quotes = false;
    let mut dot = None;
    for (at, byte) in class.bytes().enumerate() {
        match byte {
            b'"' => in_quotes = !in_quotes,
            b'.' if !in_quotes => dot = Some(at),
            _ => {}
        }
    }
    dot.and_then(|at| Some((class.get(..at)?, class.get(at + 1..)?))).unwrap_or(("", class))
}

/// The name of a class without its schema.
pub fn unqualified(class: &str) -> &str {
    split(class).1
}

/// Whether a name or pattern matches a class, with or without its schema.
pub fn names_class(pattern: &str, class: &str) -> bool {
    fits(pattern, class) || fits(pattern, unqualified(class))
}

/// Whether a text matches a pattern.
pub fn fits(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(head) else { return false };
    let mut parts: Vec<&str> = rest.split('*').collect();
    let tail = parts.pop().unwrap_or_default();
    for part in parts {
        let Some(at) = text.find(part) else { return false };
        text = text.get(at + part.len()..).unwrap_or_default();
    }
    text.ends_with(tail)
}

/// A sort key that is greater for more specific names and patterns. Names rank above patterns, then more characters
/// above fewer, then fewer stars above more. Ties are broken alphabetically, so the order is total.
pub(super) fn specificity(pattern: &str) -> (bool, usize, Reverse<usize>, Reverse<&str>) {
    let stars = pattern.bytes().filter(|byte| *byte == b'*').count();
    (stars == 0, pattern.len() - stars, Reverse(stars), Reverse(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, text, fit) in [
            ("dcim_device", "dcim_device", true),
            ("dcim_device", "dcim_devices", false),
            ("dcim_*", "dcim_", true),
            ("dcim_*", "xdcim_a", false),
            ("*_session", "django_session", true),
            ("extras_*_tags", "extras_configcontext_tags", true),
            ("extras_*_tags", "extras_tags", false),
            ("a*b*c", "abbc", true),
            ("a*bc", "abcbc", true),
            ("a*b*b", "ab", false),
            ("*", "", true),
        ] {
            assert_eq!(fits(pattern, text), fit, "{pattern} {text}");
        }
    }

    #[test]
    fn names_outrank_patterns_and_long_patterns_outrank_short_ones() {
        let mut patterns = ["*", "dcim_*", "dcim_device*", "dcim_device", "*_devices*", "a*"];
        patterns.sort_by(|a, b| specificity(b).cmp(&specificity(a)));
        assert_eq!(patterns, ["dcim_device", "dcim_device*", "*_devices*", "dcim_*", "a*", "*"]);
    }

    #[test]
    fn dots_inside_quotes_are_not_separators() {
        for (class, schema, table) in [
            ("public.dcim_device", "public", "dcim_device"),
            ("device", "", "device"),
            ("s.\"a.b\"", "s", "\"a.b\""),
            ("\"x.y\".t", "\"x.y\"", "t"),
            ("s.\"a\"\".b\"", "s", "\"a\"\".b\""),
        ] {
            assert_eq!(split(class), (schema, table), "{class}");
        }
    }
}
