//! Quotes names that are keywords in a newer server. Pure.
//!
//! A dump and a fingerprint quote the keywords of the source's version. A column `system_user` or a parameter `json`
//! from version 15 is a syntax error in version 17, which also prints such names in quotes.

use std::borrow::Cow;

use super::lexer::tokens;

/// The keywords that are not allowed as every kind of name, by the version that introduced them.
const INTRODUCED: [(i32, &[&str]); 2] = [
    (16, &["json_array", "json_arrayagg", "json_object", "json_objectagg", "system_user"]),
    (
        17,
        &[
            "json",
            "json_exists",
            "json_query",
            "json_scalar",
            "json_serialize",
            "json_table",
            "json_value",
            "merge_action",
        ],
    ),
];

/// The keywords that the target has and the source had not.
#[derive(Clone, Debug, Default)]
pub(super) struct NewKeywords(Vec<&'static str>);

impl NewKeywords {
    pub(super) fn between(source_version: i32, target_version: i32) -> Self {
        let new = INTRODUCED.iter().filter(|(version, _)| source_version < *version && *version <= target_version);
        Self(new.flat_map(|(_, words)| words.iter().copied()).collect())
    }

    /// The text with each of these words in quotes. Strings and the bodies of functions stay as they are.
    pub(super) fn quote<'t>(&self, sql: &'t str) -> Cow<'t, str> {
        if !self.0.iter().any(|word| sql.contains(word)) {
            return sql.into();
        }
        let (mut quoted, mut copied) = (String::new(), 0);
        for token in tokens(sql).iter().filter(|token| self.0.contains(&token.text)) {
            quoted.extend([sql.get(copied..token.at).unwrap_or_default(), "\"", token.text, "\""]);
            copied = token.at + token.text.len();
        }
        quoted.push_str(sql.get(copied..).unwrap_or_default());
        quoted.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_became_keywords_are_quoted() {
        let sql = r#"f(json text, system_user jsonb, "json_value" int) AS 'json'"#;
        let quoted = |source, target| NewKeywords::between(source, target).quote(sql).into_owned();
        assert_eq!(quoted(15, 17), r#"f("json" text, "system_user" jsonb, "json_value" int) AS 'json'"#);
        assert_eq!(quoted(13, 16), r#"f(json text, "system_user" jsonb, "json_value" int) AS 'json'"#);
        assert_eq!(quoted(17, 18), sql);
    }
}
