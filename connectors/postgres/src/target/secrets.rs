//! Masks the passwords in definitions that are shown to the operator. Pure.

use strongroom_connector::redact::is_secret_name;

use super::lexer::{has_words, tokens};
use crate::names::literal;
use crate::redacted;

/// What stands in the place of a secret.
pub(super) const MASK: &str = "***";

/// The statement without the secrets of a user mapping, a foreign server or a subscription, if it has any.
pub(super) fn masked(sql: &str) -> Option<String> {
    let all = tokens(sql);
    let start = all.get(..2)?;
    ["USER", "SERVER", "SUBSCRIPTION"].iter().find(|kind| has_words(start, &["CREATE", kind]))?;
    let (mut text, mut copied) = (String::new(), 0);
    for (name, value) in all.iter().zip(all.iter().skip(1)).filter(|(_, value)| value.is_string()) {
        let shown = if name.is("CONNECTION") {
            let inner = value.text.get(1..value.text.len() - 1).unwrap_or_default().replace("''", "'");
            Some(redacted(&inner)).filter(|shown| shown.contains(MASK) || shown.contains('…'))
        } else {
            is_secret_name(&name.name()).then(|| MASK.to_owned())
        };
        if let Some(shown) = shown {
            text.extend([sql.get(copied..value.at)?, &literal(&shown)]);
            copied = value.at + value.text.len();
        }
    }
    (copied > 0).then(|| text + sql.get(copied..).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::masked;

    #[test]
    fn passwords_are_masked_and_other_strings_stay() {
        let mapping = r#"CREATE USER MAPPING FOR app SERVER far OPTIONS (password 'it''s', "user" 'remote');"#;
        assert_eq!(masked(mapping).unwrap(), mapping.replace("it''s", "***"));
        let subscription = masked("CREATE SUBSCRIPTION s CONNECTION 'host=h password=''a b''' PUBLICATION p;").unwrap();
        assert!(subscription.contains("***") && !subscription.contains("a b") && subscription.ends_with(" p;"));
        assert_eq!(masked("CREATE SUBSCRIPTION s CONNECTION 'host=h' PUBLICATION p;"), None);
        assert_eq!(masked("CREATE VIEW v AS SELECT password 'x';"), None);
    }
}
