//! One change of a record, and the ways in which people type its user and id.

use crate::snapshot::view::RecordChange;

/// The fewest characters that abbreviate a UUID.
const UUID_PREFIX_MIN: usize = 8;

/// Who made one change of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorship {
    /// The user, as the log writes it.
    pub user: Option<String>,
    /// The id of the request or run.
    pub change: Option<String>,
    /// What was done to this record; `None` if that is unknown, or if the entry is its owner's.
    pub kind: Option<RecordChange>,
    /// The changed columns, or `column.member`; `None` if the log does not say.
    pub fields: Option<Vec<String>>,
}

impl Authorship {
    /// Whether a text names the user, in any case: in full, by the end of a URN, or by either part of `name (12)`.
    pub fn is_by(&self, typed: &str) -> bool {
        let Some(user) = self.user.as_deref().map(str::to_lowercase) else { return false };
        let typed = typed.trim().to_lowercase();
        let numbered = user.strip_suffix(')').and_then(|it| it.rsplit_once(" ("));
        user == typed
            || user.starts_with("urn:") && user.splitn(4, ':').nth(3) == Some(typed.as_str())
            || numbered.is_some_and(|(name, id)| id.parse::<u64>().is_ok() && (name == typed || id == typed))
    }

    /// Whether a text names the change, in any case. A UUID may lack its hyphens, or be cut to 8 or more digits.
    pub fn is_change(&self, typed: &str) -> bool {
        let Some(change) = &self.change else { return false };
        let [digits, prefix] = [change.as_str(), typed.trim()].map(|it| it.replace('-', "").to_lowercase());
        let is_uuid = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        change.eq_ignore_ascii_case(typed.trim())
            || is_uuid && prefix.len() >= UUID_PREFIX_MIN && digits.starts_with(&prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Authorship {
        Authorship { user: Some(text.to_owned()), change: Some(text.to_owned()), kind: None, fields: None }
    }

    #[test]
    fn users_and_ids_match_as_people_type_them() {
        for (user, typed) in
            [("Sync", " sync"), ("urn:li:corpuser:ann", "ANN"), ("Ann B (12)", "ann b"), ("a (12)", "12")]
        {
            assert!(of(user).is_by(typed), "{user}");
        }
        assert!(!of("sync2").is_by("sync") && !of("Ann (CSV)").is_by("csv"));
        let uuid = of("0a1b2c3d-0000-4000-8000-00000000000f");
        assert!(uuid.is_change("0A1B2C3D") && uuid.is_change("0a1b2c3d00004") && !uuid.is_change("0a1b"));
        assert!(!of("mysql-2026_01_02").is_change("mysql-2026"));
    }
}
