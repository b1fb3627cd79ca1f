//! Recognises credentials that no rule marks: by the name of their member or setting, or by their form.

use std::borrow::Cow;
use std::ops::Range;

/// The last letters of the names of credentials.
const ENDINGS: [&str; 26] = [
    "accesskey",
    "accountkey",
    "apikey",
    "authkey",
    "authorization",
    "credential",
    "credentials",
    "encryptionkey",
    "passphrase",
    "passwd",
    "password",
    "passwordhash",
    "passwords",
    "privatekey",
    "privkey",
    "psk",
    "pwd",
    "secret",
    "secretkey",
    "secrets",
    "sharedkey",
    "signingkey",
    "snmpcommunity",
    "radiuskey",
    "tacacskey",
    "token",
];
/// In the settings of these protocols, a `key` or a `community` is a credential.
const PROTOCOLS: [&str; 3] = ["radius", "snmp", "tacacs"];
const KEYWORDS: [&str; 8] = ["", "false", "no", "none", "null", "off", "true", "yes"];
const PEM_MARKER: &str = "PRIVATE KEY-----";

/// Whether a member, column or setting is named like a credential. Case, digits and separators are ignored.
pub fn is_name(name: &str) -> bool {
    let letters = name.bytes().rev().filter(u8::is_ascii_alphabetic).map(|it| it.to_ascii_lowercase());
    let mut last = letters.clone();
    let (Some(second), Some(first)) = (last.next(), last.next()) else { return false };
    let mut candidates = ENDINGS.iter().filter(|it| it.as_bytes().last_chunk() == Some(&[first, second]));
    candidates.any(|it| letters.clone().take(it.len()).eq(it.bytes().rev()))
}

fn is_protocol_key(name: &str) -> bool {
    ["key", "community", "communities"].iter().any(|it| name.eq_ignore_ascii_case(it))
}

/// Whether a value can be a credential: it is no switch, and no reference to a variable.
pub(crate) fn is_value(text: &str) -> bool {
    !text.starts_with("${") && !text.starts_with("{{") && !KEYWORDS.iter().any(|it| text.eq_ignore_ascii_case(it))
}

/// Whether a JSON value with these enclosing members is a credential.
pub(crate) fn is_member(path: &[Cow<'_, str>], text: &str) -> bool {
    let Some((name, outer)) = path.split_last() else { return false };
    let is_protocol = |name: &Cow<'_, str>| PROTOCOLS.iter().any(|it| name.to_ascii_lowercase().contains(it));
    (is_name(name) || (is_protocol_key(name) && outer.iter().any(is_protocol))) && is_value(text)
}

/// The name with which the text before a `:` or `=` ends.
fn name_before(text: &str) -> &str {
    let quotes = text.bytes().rev().take_while(|it| matches!(it, b' ' | b'"' | b'\'' | b'\\')).count();
    let is_part = |it: &u8| it.is_ascii_alphanumeric() || matches!(it, b'_' | b'-' | b'.' | b' ');
    let (end, length) = (text.len() - quotes, text.bytes().rev().skip(quotes).take_while(is_part).count());
    text.get(end - length..end).unwrap_or_default()
}

/// A quick test of a whole value, which may be JSON. If it fails, the value has no named credential.
pub(crate) fn may_occur(text: &str) -> bool {
    memchr::memchr2_iter(b':', b'=', text.as_bytes()).any(|at| {
        let (before, after) = text.split_at(at);
        let name = name_before(before);
        is_name(name) || is_protocol_key(name) || after.starts_with("://")
    })
}

/// Finds the credentials in free text: `password=x`, `token: "x"`, the password of a URL, and private keys.
pub(crate) fn find(text: &str, mut found: impl FnMut(Range<usize>)) {
    let mut searched = 0;
    for at in memchr::memchr2_iter(b':', b'=', text.as_bytes()) {
        let (before, after) = text.split_at(at);
        let value = if at < searched {
            None
        } else if after.starts_with("://") {
            url_password(after)
        } else if is_name(name_before(before)) {
            assigned_value(after)
        } else {
            None
        };
        if let Some(value) = value.filter(|it| after.get(it.clone()).is_some_and(is_value)) {
            searched = at + value.end;
            found(at + value.start..searched);
        }
    }
    if text.len() > 2 * PEM_MARKER.len() && text.contains(PEM_MARKER) {
        for (at, _) in text.match_indices(PEM_MARKER) {
            let start = at + PEM_MARKER.len();
            let parts = text.get(start..).and_then(|rest| rest.split_once("-----"));
            if let Some((body, _)) = parts.filter(|(_, after)| after.starts_with("END")) {
                found(start..start + body.len());
            }
        }
    }
}

/// Whether a whole value is a password hash, in the formats of crypt, LDAP, Django and PostgreSQL.
fn is_password_hash(text: &str) -> bool {
    const STARTS: [&str; 13] = [
        "$1$",
        "$2a$",
        "$2b$",
        "$2y$",
        "$5$",
        "$6$",
        "$y$",
        "$argon2",
        "$scrypt$",
        "{SSHA",
        "{CRYPT}",
        "pbkdf2",
        "SCRAM-SHA-",
    ];
    text.len() >= 20 && !text.contains(' ') && STARTS.iter().any(|it| text.starts_with(it))
}

/// A text with `hidden` in place of each credential that its form shows, or of all of it if it `is_named` like one. Returns
/// `None` if it has none.
pub fn without_credentials(text: &str, is_named: bool, hidden: &str) -> Option<String> {
    if (is_named && text.len() > 1 && is_value(text)) || is_password_hash(text) {
        return Some(hidden.to_owned());
    }
    let mut ranges = Vec::new();
    find(text, |range| ranges.push(range));
    ranges.sort_by_key(|it| it.start);
    let (mut shown, mut done) = (String::new(), 0);
    for range in ranges.iter().filter(|it| text.get((*it).clone()) != Some(hidden)) {
        if let Some(before) = text.get(done..range.start) {
            shown.extend([before, hidden]);
        }
        done = done.max(range.end);
    }
    (done > 0).then(|| shown + text.get(done..).unwrap_or_default())
}

fn url_password(from_colon: &str) -> Option<Range<usize>> {
    let authority = from_colon.get(3..)?.split(|c: char| c.is_whitespace() || "/?\"".contains(c)).next()?;
    let (login, _) = authority.rsplit_once('@')?;
    Some(3 + login.find(':')? + 1..3 + login.len())
}

fn assigned_value(from_sign: &str) -> Option<Range<usize>> {
    let after = from_sign.get(1..)?;
    // Otherwise it is part of a URN or of a type, such as `struct<token:string>`.
    if from_sign.starts_with(':') && !after.starts_with([' ', '\t', '"', '\'']) {
        return None;
    }
    let mut value = after.trim_start_matches([' ', '\t', '>']);
    let length = if let Some(quote) = value.chars().next().filter(|c| matches!(c, '"' | '\'')) {
        value = value.get(1..)?;
        let is_end = |at: &usize| value.get(..*at).is_some_and(|it| !it.ends_with('\\'));
        value.match_indices(quote).map(|(at, _)| at).find(is_end)?
    } else if value.starts_with(['{', '[', '=', '|']) {
        return None;
    } else {
        value = ["Basic ", "Bearer ", "Token "].iter().find_map(|it| value.strip_prefix(it)).unwrap_or(value);
        value.find(|c: char| c.is_whitespace() || "&;,}<\"'".contains(c)).unwrap_or(value.len())
    };
    let start = from_sign.len() - value.len();
    Some(start..start + length)
}
