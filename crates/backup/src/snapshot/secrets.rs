//! Hides the values of secret columns in output for people.

use strongroom_core::profile::{Profile, Role};
use strongroom_masking::{Mark, Marked, Marks};

pub use crate::snapshot::view::HIDDEN;
use crate::snapshot::view::{FieldValue, Fields};

/// The secret columns of a source.
#[derive(Clone, Debug, Default)]
pub struct SecretColumns(Vec<Profile>);

/// Those of one class.
#[derive(Clone, Debug, Default)]
pub struct ClassSecrets {
    marks: Vec<Marks>,
    /// In a change log, which copies whole records as JSON: the secret columns of all classes.
    copied: Vec<String>,
}

impl SecretColumns {
    /// The columns that any of these profiles marks.
    pub fn new(profiles: impl IntoIterator<Item = Profile>) -> Self {
        Self(profiles.into_iter().collect())
    }

    /// Those of one class.
    pub fn class(&self, class: &str) -> ClassSecrets {
        ClassSecrets::new(&self.0, class)
    }

    /// A profile that also marks these columns.
    pub fn extend(&self, profile: Option<Profile>) -> Option<Profile> {
        let mut profile = profile.or_else(|| self.0.last().cloned())?;
        for (class, rule) in self.0.iter().flat_map(|it| &it.classes) {
            if let Some(columns) = &rule.secret {
                profile
                    .classes
                    .entry(class.clone())
                    .or_default()
                    .secret
                    .get_or_insert_default()
                    .extend_from_slice(columns);
            }
        }
        Some(profile)
    }
}

impl ClassSecrets {
    /// The columns of a class that any of these profiles marks.
    pub fn new(profiles: &[Profile], class: &str) -> Self {
        let logging = profiles.iter().filter(|it| it.facts(class).role == Role::History);
        Self {
            marks: profiles.iter().map(|profile| Marks::of(profile, class)).collect(),
            copied: logging.flat_map(|it| it.classes.values()).filter_map(|it| it.secret.clone()).flatten().collect(),
        }
    }

    /// Marks the secrets of a record for [`Fields::shown`].
    pub fn mark(&self, fields: &mut Fields) {
        let hidden = |(name, value): (&str, &FieldValue)| Some((name.to_owned(), self.hide_in(fields, name, value)?));
        let hidden = fields.iter().filter_map(hidden).collect();
        fields.set_hidden(hidden);
    }

    /// What to show for a value whose record is not at hand; `None` if it can't hold a secret.
    pub fn hide(&self, column: &str, value: &FieldValue) -> Option<FieldValue> {
        if self.marks.iter().any(|it| it.touches(Mark::Secret, column)) {
            return plain(value).map(|_| FieldValue::Text(HIDDEN.to_owned()));
        }
        self.replace(column, value, &|_| None)
    }

    /// What to show for a value of a record; `None` if it holds no secret.
    pub fn hide_in(&self, record: &Fields, column: &str, value: &FieldValue) -> Option<FieldValue> {
        self.replace(column, value, &|name| plain(record.iter().find(|it| it.0.eq_ignore_ascii_case(name))?.1))
    }

    fn replace(&self, column: &str, value: &FieldValue, row: &dyn Fn(&str) -> Option<String>) -> Option<FieldValue> {
        let (text, mut hidden) = (plain(value)?, None::<String>);
        for marks in &self.marks {
            let current = hidden.as_ref().unwrap_or(&text);
            if matches!(marks.select(Mark::Secret, column, current, row), Marked::Whole) {
                return Some(FieldValue::Text(HIDDEN.to_owned()));
            }
            hidden = marks.replace(Mark::Secret, column, current, row, &|_| HIDDEN.to_owned()).or(hidden);
        }
        self.without_copies(hidden.as_ref().unwrap_or(&text)).or(hidden).map(FieldValue::Text)
    }

    fn without_copies(&self, text: &str) -> Option<String> {
        let text = Some(text).filter(|text| !self.copied.is_empty() && text.starts_with('{'))?;
        let (mut document, mut is_changed) = (crate::snapshot::values::json_tree(text)?, false);
        for name in &self.copied {
            if let Some(member) = document.get_mut(name).filter(|it| !it.is_null() && it.as_str() != Some("")) {
                (*member, is_changed) = (HIDDEN.into(), true);
            }
        }
        is_changed.then(|| document.to_string())
    }
}

/// A value as text; `None` if it is NULL or empty.
fn plain(value: &FieldValue) -> Option<String> {
    match value.to_json() {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some(text).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    }
}
