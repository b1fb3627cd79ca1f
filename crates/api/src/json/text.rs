//! Reads JSON in place. A tree of small objects takes a hundred times the memory of its text; this takes none.

use std::borrow::Cow;
use std::fmt;

use serde_json::value::RawValue;

use super::DEPTH_MAX;

/// The text of a JSON value. Every access scans it, so take several members in one pass over [`Self::members`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JsonText<'t>(&'t str);

impl Default for JsonText<'_> {
    fn default() -> Self {
        Self("null")
    }
}

impl<'t> JsonText<'t> {
    /// Checks the syntax of a text.
    pub fn parse(text: &'t [u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice::<&RawValue>(text).map(|raw| Self(raw.get()))
    }

    /// A text that is known to be valid. Any other gives meaningless results, but no panic.
    pub const fn new(text: &'t str) -> Self {
        Self(text.trim_ascii())
    }

    /// The JSON itself.
    pub const fn as_str(self) -> &'t str {
        self.0
    }

    /// Whether it is `null`.
    pub fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// Whether it is an array.
    pub fn is_array(self) -> bool {
        self.0.starts_with('[')
    }

    /// Whether it is an object without a lone surrogate in a name.
    pub fn is_object(self) -> bool {
        self.0.starts_with('{') && (!self.0.contains("\\u") || self.parts('{').all(|part| member(part).is_some()))
    }

    /// The members of an object; none for any other value.
    pub fn members(self) -> impl Iterator<Item = (Cow<'t, str>, Self)> {
        self.parts('{').filter_map(member)
    }

    /// A member of an object; `null` if there is none.
    #[must_use]
    pub fn get(self, name: &str) -> Self {
        self.members().find(|(own, _)| own == name).map_or_default(|(_, value)| value)
    }

    /// The items of an array, none for `null`, and any other value as the only item.
    pub fn items(self) -> impl Iterator<Item = Self> {
        self.parts('[').map(Self).chain((!self.is_array() && !self.is_null()).then_some(self))
    }

    /// The content of a string, or the spelling of a number or boolean; empty for anything else.
    pub fn text(self) -> Cow<'t, str> {
        if self.0.starts_with(['{', '[', 'n']) { "".into() } else { unquoted(self.0).unwrap_or(Cow::Borrowed(self.0)) }
    }

    /// The text that [`crate::Json`] would write: without white space, and with sorted keys.
    pub fn canonical(self) -> String {
        let mut out = String::with_capacity(self.0.len());
        self.write_canonical(&mut out, 0);
        out
    }

    /// A canonical value as the text of a column, like [`crate::Json::into_cell`].
    pub fn to_cell(self) -> String {
        unquoted(self.0)
            .filter(|text| JsonText::parse(text.as_bytes()).is_err())
            .unwrap_or(Cow::Borrowed(self.0))
            .into_owned()
    }

    /// The JSON for the text of a column: the inverse of [`Self::to_cell`].
    pub fn of_cell(cell: &str) -> Cow<'_, str> {
        if JsonText::parse(cell.as_bytes()).is_ok() { cell.into() } else { Self::quote(cell).into() }
    }

    /// The JSON of a string.
    pub fn quote(text: &str) -> String {
        serde_json::to_string(text).unwrap_or_default()
    }

    /// The JSON of an object, from names and the JSON of their values.
    pub fn object(members: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
        let mut out = String::new();
        write_list(&mut out, ['{', '}'], members, |out, (name, value)| {
            out.extend([Self::quote(name.as_ref()).as_str(), ":", value.as_ref()]);
        });
        out
    }

    /// The JSON of an array, from the JSON of its items.
    pub fn array(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
        let mut out = String::new();
        write_list(&mut out, ['[', ']'], items, |out, item| out.push_str(item.as_ref()));
        out
    }

    /// The JSON of this object with some members added or replaced.
    pub fn with(self, changed: &[(&str, &str)]) -> String {
        let kept = self.members().filter(|(name, _)| changed.iter().all(|(other, _)| name != other));
        let changed = changed.iter().map(|(name, value)| (Cow::Borrowed(*name), *value));
        Self::object(kept.map(|(name, value)| (name, value.0)).chain(changed))
    }

    /// The texts between the commas of a container that starts with `bracket`.
    fn parts(self, bracket: char) -> impl Iterator<Item = &'t str> {
        let mut rest = self.0.strip_prefix(bracket).unwrap_or_default();
        std::iter::from_fn(move || {
            let (part, after) = rest.split_at_checked(part_length(rest.as_bytes()))?;
            rest = after.get(1..)?;
            Some(part.trim_ascii()).filter(|part| !part.is_empty())
        })
    }

    fn write_canonical(self, out: &mut String, depth: usize) {
        if depth < DEPTH_MAX && self.is_array() {
            write_list(out, ['[', ']'], self.parts('['), |out, item| Self(item).write_canonical(out, depth + 1));
        } else if depth < DEPTH_MAX && self.is_object() {
            let name = |part: &'t str| member(part).map(|(name, _)| name);
            let mut parts: Vec<&str> = self.parts('{').collect();
            // Of members with one name, the last one counts.
            parts.sort_unstable_by_key(|part| (name(part), std::cmp::Reverse(part.as_ptr())));
            parts.dedup_by_key(|part| name(part));
            write_list(out, ['{', '}'], parts.into_iter().filter_map(member), |out, (name, value)| {
                out.push_str(&Self::quote(&name));
                out.push(':');
                value.write_canonical(out, depth + 1);
            });
        } else if let Some(Cow::Owned(text)) = unquoted(self.0) {
            out.push_str(&Self::quote(&text));
        } else if self.0.starts_with(['{', '[']) {
            out.push_str(&self.0.replace(['\n', '\r'], " "));
        } else {
            out.push_str(self.0);
        }
    }
}

impl AsRef<str> for JsonText<'_> {
    fn as_ref(&self) -> &str {
        self.0
    }
}

impl fmt::Display for JsonText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

fn write_list<T>(
    out: &mut String,
    [open, close]: [char; 2],
    items: impl IntoIterator<Item = T>,
    mut write: impl FnMut(&mut String, T),
) {
    out.push(open);
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        write(out, item);
    }
    out.push(close);
}

/// The bytes before the comma or bracket that ends an item or a member.
const fn part_length(text: &[u8]) -> usize {
    let (mut rest, mut depth) = (text, 0_usize);
    loop {
        rest = match rest {
            [b'"', after @ ..] => after_string(after),
            [b'{' | b'[', after @ ..] => {
                depth += 1;
                after
            }
            [b',' | b'}' | b']', ..] if depth == 0 => return text.len() - rest.len(),
            [b'}' | b']', after @ ..] => {
                depth -= 1;
                after
            }
            [_, after @ ..] => after,
            [] => return text.len(),
        };
    }
}

/// Skips the content of a string and its closing quote.
const fn after_string(mut rest: &[u8]) -> &[u8] {
    loop {
        match rest {
            [b'"', after @ ..] => return after,
            [b'\\', _, after @ ..] | [_, after @ ..] => rest = after,
            [] => return rest,
        }
    }
}

fn member(part: &str) -> Option<(Cow<'_, str>, JsonText<'_>)> {
    let (name, rest) = part.split_at_checked(part.len() - after_string(part.as_bytes().get(1..)?).len())?;
    Some((unquoted(name)?, JsonText::new(rest.trim_ascii_start().get(1..)?)))
}

/// The content of a string. It is borrowed unless it has escapes.
fn unquoted(text: &str) -> Option<Cow<'_, str>> {
    let content = text.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        serde_json::from_str::<String>(text).ok().map(Cow::Owned)
    } else {
        Some(content.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Json;

    const STRING: &str = r#""([ab1é,:\[\]{}]|\\"|\\\\|\\/|\\u0061|\\ud800){0,3}""#;

    fn texts() -> impl Strategy<Value = String> {
        prop_oneof![STRING, "null|true|-0|1\\.10|1E2"].prop_recursive(4, 40, 5, |value| {
            let member = (STRING, value.clone()).prop_map(|(name, value)| format!("{name} :\n{value}"));
            prop_oneof![
                prop::collection::vec(value, 0..5).prop_map(|all| format!("[ {}]", all.join(" ,"))),
                prop::collection::vec(member, 0..5).prop_map(|all| format!("{{{}\t}}", all.join(", "))),
            ]
        })
    }

    proptest! {
        #[test]
        fn it_agrees_with_the_tree(text in texts(), depth in prop_oneof![Just(0), 61..66_usize]) {
            let text = format!("{}{text}{}", "[".repeat(depth), "]".repeat(depth));
            let (tree, canonical) = (Json::parse(text.as_bytes()).unwrap(), JsonText::new(&text).canonical());
            prop_assert_eq!(&canonical, &tree.to_string());
            let cell = JsonText::new(&canonical).to_cell();
            prop_assert_eq!(&cell, &tree.into_cell());
            prop_assert_eq!(JsonText::of_cell(&cell), canonical);
        }

        #[test]
        fn invalid_text_causes_no_panic(text in r#"[é,:"\\\[\]{} ]{0,12}"#) {
            JsonText::new(&text).canonical();
        }
    }
}
