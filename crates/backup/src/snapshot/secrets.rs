//! Decides which values a reader does not see: those that a profile marks, and those whose name or form is that of a
//! credential. A profile that lists a class's secret columns, even none, turns the recognition by name off for that class.

use strongroom_connector::source::{Finding, SourceClass};
use strongroom_core::profile::{Profile, Role, names_class};
use strongroom_core::record::ClassSchema;
use strongroom_masking::{Mark, Marked, Marks, is_credential_name, without_credentials};

pub use crate::snapshot::view::HIDDEN;
use crate::snapshot::view::{FieldValue, Fields};

/// The secret columns of a source.
#[derive(Clone, Debug, Default)]
pub struct SecretColumns {
    profiles: Vec<Profile>,
    is_revealed: bool,
}

/// Those of one class.
#[derive(Clone, Debug, Default)]
pub struct ClassSecrets {
    marks: Vec<Marks>,
    /// In a change log, which copies whole records as JSON: the secret columns of all classes.
    copied: Vec<String>,
    /// Whether a profile lists its secret columns.
    is_listed: bool,
    is_revealed: bool,
}

impl SecretColumns {
    /// The columns that any of these profiles marks.
    pub fn new(profiles: impl IntoIterator<Item = Profile>) -> Self {
        Self { profiles: profiles.into_iter().collect(), is_revealed: false }
    }

    /// Hides nothing: for a reader whose disclosure is permitted and audited.
    #[doc(hidden)]
    pub const fn revealed() -> Self {
        Self { profiles: Vec::new(), is_revealed: true }
    }

    /// Those of one class.
    pub fn class(&self, class: &str) -> ClassSecrets {
        ClassSecrets { is_revealed: self.is_revealed, ..ClassSecrets::new(&self.profiles, class) }
    }

    /// A profile that also marks these columns.
    pub fn extend(&self, profile: Option<Profile>) -> Option<Profile> {
        let mut profile = profile.or_else(|| self.profiles.last().cloned())?;
        for (class, rule) in self.profiles.iter().flat_map(|it| &it.classes) {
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
            // Without a profile, the members of JSON documents are still recognised.
            marks: profiles
                .iter()
                .map(|it| Marks::for_readers(it, class))
                .chain(profiles.is_empty().then(Marks::default))
                .collect(),
            is_listed: profiles
                .iter()
                .flat_map(|it| &it.classes)
                .any(|(name, it)| it.secret.is_some() && names_class(name, class)),
            is_revealed: false,
            copied: logging.flat_map(|it| it.classes.values()).filter_map(|it| it.secret.clone()).flatten().collect(),
        }
    }

    /// The columns that are hidden only because of their names.
    #[doc(hidden)]
    pub fn recognised<'s>(&self, schema: &'s ClassSchema) -> impl Iterator<Item = &'s str> {
        let is_text = |it: &&strongroom_core::record::Column| {
            !["bool", "int"].iter().any(|word| it.source_type.to_lowercase().contains(word))
        };
        let is_marked = |name: &str| self.marks.iter().any(|it| it.touches(Mark::Secret, name));
        let names = schema.columns.iter().filter(is_text).map(|it| it.name.as_str());
        names.filter(move |name| !self.is_listed && is_credential_name(name) && !is_marked(name))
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
        let (text, mut hidden) = (plain(value).filter(|_| !self.is_revealed)?, None::<String>);
        for marks in &self.marks {
            let current = hidden.as_ref().unwrap_or(&text);
            if matches!(marks.select(Mark::Secret, column, current, row), Marked::Whole) {
                return Some(FieldValue::Text(HIDDEN.to_owned()));
            }
            hidden = marks.replace(Mark::Secret, column, current, row, &|_| HIDDEN.to_owned()).or(hidden);
        }
        let hidden = self.without_copies(hidden.as_ref().unwrap_or(&text)).or(hidden);
        let is_named = !self.is_listed && value.to_json().is_string() && is_credential_name(column);
        // The marks have searched a JSON document member by member.
        let is_searched =
            !is_named && text.starts_with(['{', '[']) && crate::snapshot::values::json_tree(&text).is_some();
        let recognised =
            (!is_searched).then(|| without_credentials(hidden.as_ref().unwrap_or(&text), is_named, HIDDEN));
        recognised.flatten().or(hidden).map(FieldValue::Text)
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

/// The warning of a first backup that names the columns which are hidden because of their names.
pub(crate) fn recognition(profile: Option<&Profile>, classes: &[SourceClass]) -> Option<Finding> {
    const NAMED_MAX: usize = 12;
    let mut columns = Vec::new();
    for schema in classes.iter().map(|it| &it.schema) {
        let secrets = ClassSecrets::new(profile.map_or_default(std::slice::from_ref), &schema.name);
        columns.extend(secrets.recognised(schema).map(|name| format!("{}.{name}", schema.name)));
    }
    let more =
        if columns.len() > NAMED_MAX { format!(" and {} more", columns.len() - NAMED_MAX) } else { String::new() };
    columns.truncate(NAMED_MAX);
    let message = format!(
        "readers don't see {}{more}, whose names are those of credentials. To correct that, list each class's \
         `secret` columns in a profile",
        columns.join(", ")
    );
    (!columns.is_empty()).then(|| Finding::warning("secrets", message))
}

/// A value as text; `None` if it is NULL or empty.
fn plain(value: &FieldValue) -> Option<String> {
    match value.to_json() {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some(text).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    }
}
