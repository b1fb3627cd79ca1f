//! The `mask` setting of a profile's `[[records]]` rule: masking that depends on a record's values, or that applies to
//! members of a JSON document.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::pattern::{fits, is_pattern};

/// Marks fields as personal or secret, in the records that meet the rule's conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct MaskRule {
    /// Applies only if each of these fields matches one of the values listed for it.
    pub when: BTreeMap<FieldPath, ValuePatterns>,
    /// Does not apply if any of these fields matches one of the values listed for it.
    pub unless: BTreeMap<FieldPath, ValuePatterns>,
    /// Fields that get pseudonyms.
    pub personal: Vec<FieldPath>,
    /// Fields with credentials.
    pub secret: Vec<FieldPath>,
    /// Fields that are only checked for leaks. If masking finds a credential or a copy of a masked value in such a
    /// field, it reports the match instead of replacing it.
    pub keep: Vec<FieldPath>,
    /// Personal or secret columns that are not masked as a whole. Only the fields that mask rules list are masked.
    pub partial: Vec<String>,
    /// Prefixes that mark the text after them as a person's name, in any field of the class.
    pub prefixes: Vec<String>,
    /// Values that get no pseudonym, such as the names of system accounts.
    pub except: ValuePatterns,
    /// Maps a column to the field whose MD5 digest it stores. The digest is computed again if masking changes the
    /// field.
    pub md5: BTreeMap<String, FieldPath>,
}

impl MaskRule {
    /// Whether the rule applies only to some records.
    pub fn is_conditional(&self) -> bool {
        !self.when.is_empty() || !self.unless.is_empty()
    }

    /// What is wrong with the rule, if anything.
    pub(super) fn fault(&self) -> Option<&'static str> {
        let has_fields = [&self.personal, &self.secret, &self.keep].iter().any(|it| !it.is_empty());
        let has_settings =
            !self.md5.is_empty() || [&self.partial, &self.prefixes, &self.except.0].iter().any(|it| !it.is_empty());
        let mut conditions = self.when.iter().chain(&self.unless);
        if !has_fields && !has_settings {
            Some("names no fields: add `personal` or `secret`")
        } else if has_settings && self.is_conditional() {
            Some("has a condition, so `partial`, `prefixes`, `except` and `md5` need a rule of their own")
        } else if self.prefixes.iter().any(String::is_empty) {
            Some("has an empty prefix")
        } else if conditions.any(|(field, values)| values.0.is_empty() || is_pattern(field.column())) {
            Some("has a condition without a value, or with a pattern for its column")
        } else {
            None
        }
    }
}

/// Values or patterns that match case-insensitively.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Literal")]
pub struct ValuePatterns(Vec<String>);

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a text, an integer, a boolean or a list of them; quote a field that has dots")]
enum Literal {
    Text(String),
    Integer(i64),
    Boolean(bool),
    List(Vec<ValuePatterns>),
}

impl From<Literal> for ValuePatterns {
    fn from(literal: Literal) -> Self {
        Self(match literal {
            Literal::Text(text) => vec![text.to_lowercase()],
            Literal::Integer(number) => vec![number.to_string()],
            Literal::Boolean(true) => ["true", "t", "1"].map(str::to_owned).into(),
            Literal::Boolean(false) => ["false", "f", "0"].map(str::to_owned).into(),
            Literal::List(items) => items.into_iter().flat_map(|it| it.0).collect(),
        })
    }
}

impl ValuePatterns {
    /// Whether a value matches any of the patterns. The padding of a fixed-length column is ignored.
    pub fn matches(&self, value: &str) -> bool {
        !self.0.is_empty() && {
            let value = value.trim_end_matches(' ').to_lowercase();
            self.0.iter().any(|pattern| fits(pattern, &value))
        }
    }
}

impl fmt::Display for ValuePatterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

/// A column, or members of the JSON in it: `data.owner`, `data.users[*].name`, `data..email`, `data["a.b"]`.
///
/// Names match regardless of ASCII case, and may be patterns. A path passes through all elements of an array.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FieldPath {
    text: String,
    column: String,
    steps: Vec<PathStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PathStep {
    name: String,
    is_at_any_depth: bool,
}

impl FieldPath {
    /// The name or pattern of the column.
    pub fn column(&self) -> &str {
        &self.column
    }

    /// Whether the path starts at this column.
    pub fn is_in(&self, column: &str) -> bool {
        has_name(&self.column, column)
    }

    /// Whether the path names only a column.
    pub const fn is_whole_column(&self) -> bool {
        self.steps.is_empty()
    }

    /// Whether a JSON value is at or below this path. `members` lists the member names that lead to the value,
    /// outermost first.
    pub fn contains(&self, members: &[impl AsRef<str>]) -> bool {
        matches_prefix(&self.steps, members)
    }

    fn parse(text: &str) -> Option<Self> {
        let (column, mut rest) = split_name(text.trim()).filter(|(column, _)| *column != "$")?;
        let mut steps = Vec::new();
        loop {
            rest = rest.trim_start_matches("[*]").trim_start_matches("[]");
            if rest.is_empty() {
                return Some(Self { text: text.trim().to_owned(), column: column.to_owned(), steps });
            }
            let descent = rest.strip_prefix("..");
            let start = descent.or(rest.strip_prefix('.')).or(rest.starts_with('[').then_some(rest))?;
            let (name, after) = split_name(start)?;
            steps.push(PathStep { name: name.to_owned(), is_at_any_depth: descent.is_some() });
            rest = after;
        }
    }
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let quoted = |open: &str, close: &str| text.strip_prefix(open)?.split_once(close);
    let plain = || text.split_at(text.find(['.', '[', ']', '"', '\'', ',', '>']).unwrap_or(text.len()));
    let (name, rest) = quoted("[\"", "\"]").or_else(|| quoted("['", "']")).unwrap_or_else(plain);
    (!name.is_empty()).then_some((name, rest))
}

fn has_name(pattern: &str, name: &str) -> bool {
    pattern.eq_ignore_ascii_case(name)
        || (is_pattern(pattern) && fits(&pattern.to_ascii_lowercase(), &name.to_ascii_lowercase()))
}

fn matches_prefix(steps: &[PathStep], mut members: &[impl AsRef<str>]) -> bool {
    let Some((step, later)) = steps.split_first() else { return true };
    while let Some((member, inner)) = members.split_first() {
        let is_found = has_name(&step.name, member.as_ref()) && matches_prefix(later, inner);
        if is_found || !step.is_at_any_depth {
            return is_found;
        }
        members = inner;
    }
    false
}

impl TryFrom<String> for FieldPath {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| {
            format!(
                "{text:?} is not a field: write COLUMN, COLUMN.MEMBER, COLUMN.LIST[*].MEMBER, COLUMN..MEMBER or \
                 COLUMN['A.B']"
            )
        })
    }
}

impl From<FieldPath> for String {
    fn from(path: FieldPath) -> Self {
        path.text
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_contains_its_members_and_everything_in_them() {
        for (path, inside, outside) in [
            ("data.owner", "Owner/name", "team/owner"),
            ("data.users[*].name", "users/name", "users"),
            ("data..owner.name", "owner/x/owner/name", "owner/x/name"),
            ("data['a.b'].*By", "a.b/updatedBy", "a/b/updatedBy"),
        ] {
            let contains = |at: &str| FieldPath::parse(path).unwrap().contains(&at.split('/').collect::<Vec<_>>());
            assert!(contains(inside) && !contains(outside), "{path}");
        }
        for wrong in ["", "$.a", ".a", "a.", "a...b", "a[0]", "a['b", "a->>'b'", "a, b"] {
            assert_eq!(FieldPath::parse(wrong), None, "{wrong}");
        }
    }
}
