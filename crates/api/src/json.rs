//! JSON that keeps every value as it was written, and sorts the keys of objects.
//!
//! `serde_json::Value` rounds large integers and respells numbers, so values are built from raw text instead.

mod text;

use std::collections::BTreeMap;
use std::fmt;

use serde_json::value::RawValue;
pub use text::JsonText;

/// Values that are nested more deeply are kept as text.
const DEPTH_MAX: usize = 64;

static NULL: Json = Json::Null;

/// A JSON value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Json {
    /// `null`.
    #[default]
    Null,
    /// Valid JSON in its original spelling: a number, a boolean, or what has no other variant, such as a string with a
    /// lone surrogate.
    Raw(String),
    /// A string.
    String(String),
    /// An array.
    Array(Vec<Self>),
    /// An object.
    Object(BTreeMap<String, Self>),
}

impl Json {
    /// Parses a text.
    pub fn parse(text: &[u8]) -> Result<Self, serde_json::Error> {
        Ok(Self::from_raw(serde_json::from_slice(text)?, 0))
    }

    fn from_raw(raw: &RawValue, depth: usize) -> Self {
        let (text, below) = (raw.get(), |raw: &RawValue| Self::from_raw(raw, depth + 1));
        let parsed = match text.as_bytes().first() {
            Some(b'n') => Some(Self::Null),
            Some(b'"') => serde_json::from_str(text).ok().map(Self::String),
            Some(b'[') if depth < DEPTH_MAX => {
                serde_json::from_str::<Vec<&RawValue>>(text).ok().map(|items| items.into_iter().map(below).collect())
            }
            Some(b'{') if depth < DEPTH_MAX => serde_json::from_str::<BTreeMap<String, &RawValue>>(text)
                .ok()
                .map(|members| Self::object(members.into_iter().map(|(name, raw)| (name, below(raw))))),
            _ => None,
        };
        // In valid JSON, a line break can only be white space.
        parsed.unwrap_or_else(|| Self::Raw(text.replace(['\n', '\r'], " ")))
    }

    /// An object with these members.
    pub fn object<N: Into<String>>(members: impl IntoIterator<Item = (N, Self)>) -> Self {
        Self::Object(members.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// A member of an object; `null` if there is none.
    pub fn get(&self, name: &str) -> &Self {
        match self {
            Self::Object(members) => members.get(name).unwrap_or(&NULL),
            _ => &NULL,
        }
    }

    /// Removes a member of an object and returns it; `null` if there is none.
    #[must_use]
    pub fn take(&mut self, name: &str) -> Self {
        match self {
            Self::Object(members) => members.remove(name).unwrap_or_default(),
            _ => Self::Null,
        }
    }

    /// Sets a member. Any other value than an object becomes one.
    pub fn set(&mut self, name: &str, value: Self) {
        let mut members = std::mem::take(self).into_members();
        members.insert(name.to_owned(), value);
        *self = Self::Object(members);
    }

    /// The members of an object; none for any other value.
    pub fn members(&self) -> impl Iterator<Item = (&str, &Self)> {
        let members = if let Self::Object(members) = self { Some(members) } else { None };
        members.into_iter().flatten().map(|(name, value)| (name.as_str(), value))
    }

    /// The same, by value.
    pub fn into_members(self) -> BTreeMap<String, Self> {
        if let Self::Object(members) = self { members } else { BTreeMap::new() }
    }

    /// The items of an array, none for `null`, and any other value as the only item.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            Self::Null => &[],
            single => std::slice::from_ref(single),
        }
    }

    /// The same, by value.
    pub fn into_items(self) -> Vec<Self> {
        match self {
            Self::Array(items) => items,
            Self::Null => Vec::new(),
            single => vec![single],
        }
    }

    /// The content of a string, or the spelling of a number or boolean; empty for anything else.
    pub fn text(&self) -> &str {
        match self {
            Self::String(text) | Self::Raw(text) => text,
            _ => "",
        }
    }

    /// A count, written as a number or as a string.
    pub fn count(&self) -> Option<u64> {
        self.text().parse().ok()
    }

    /// Whether it is `true`, as a boolean or as a string.
    pub fn is_true(&self) -> bool {
        self.text() == "true"
    }

    /// Whether it is `null`.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The value as the text of a column. A string has no quotes, unless it could be mistaken for another value.
    pub fn into_cell(self) -> String {
        match self {
            Self::String(text) if serde_json::from_str::<&RawValue>(&text).is_err() => text,
            other => other.to_string(),
        }
    }

    /// The inverse of [`Self::into_cell`].
    pub fn from_cell(text: &str) -> Self {
        Self::parse(text.as_bytes()).unwrap_or_else(|_| text.into())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |at: usize| if at == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Raw(text) => f.write_str(text),
            Self::String(text) => f.write_str(&quoted(text)?),
            Self::Array(items) => {
                f.write_str("[")?;
                items.iter().enumerate().try_for_each(|(at, item)| write!(f, "{}{item}", comma(at)))?;
                f.write_str("]")
            }
            Self::Object(members) => {
                f.write_str("{")?;
                for (at, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(at), quoted(name)?)?;
                }
                f.write_str("}")
            }
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<serde_json::Value> for Json {
    fn from(value: serde_json::Value) -> Self {
        Self::from_cell(&value.to_string())
    }
}

impl<T: Into<Self>> FromIterator<T> for Json {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn canonical(text: &str) -> String {
        Json::parse(text.as_bytes()).unwrap().to_string()
    }

    #[test]
    fn numbers_keep_their_spelling_and_keys_are_sorted() {
        let text = r#"{ "b": [1.10, 1E+2, -0, 123456789012345678901234567890], "a": {"y": null, "x": "\u00e9"} }"#;
        assert_eq!(canonical(text), r#"{"a":{"x":"é","y":null},"b":[1.10,1E+2,-0,123456789012345678901234567890]}"#);
    }

    #[test]
    fn lone_surrogates_and_deep_nesting_survive_on_one_line() {
        assert_eq!(canonical(r#"["\ud800", {"\udc00": 1}]"#), r#"["\ud800",{"\udc00": 1}]"#);
        let deep = format!("{}\n{}", "[".repeat(50_000), "]".repeat(50_000));
        assert_eq!(canonical(&deep), deep.replace('\n', " "));
    }

    proptest! {
        #[test]
        fn a_string_in_a_cell_stays_a_string(text in r#"[ 01.eE"\[\]{}a-z-]{0,6}|null|true"#) {
            let value = Json::from(text.as_str());
            prop_assert_eq!(Json::from_cell(&value.clone().into_cell()), value);
        }
    }
}
