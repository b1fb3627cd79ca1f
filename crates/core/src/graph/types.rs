//! Resolves the type in a generic reference (a type column and an id column) to a class.
//!
//! Defines the template for class names, and the map from a stored type value to the class that it denotes.

use std::collections::BTreeMap;

use super::key_value::put_text;
use super::names::short;
use super::plan::SetId;
use super::rules::RuleError;

/// The class that the type value of a reference denotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TypeTarget {
    /// A class whose records can be checked, given as the `TargetSet` for its key.
    Set(SetId),
    /// A class that exists but can't be checked, or that the rules exclude from checking.
    Elsewhere,
    /// The name of a class that does not exist.
    NoClass(String),
}

/// Maps the normalised value of a reference's type column to the class that the value denotes.
#[derive(Clone, Debug, Default)]
pub(super) struct TypeMap {
    leads: BTreeMap<Vec<u8>, TypeTarget>,
}

impl TypeMap {
    pub(super) fn put(&mut self, key_value: Vec<u8>, lead: TypeTarget) {
        self.leads.insert(key_value, lead);
    }

    /// The class that a type column's normalised value denotes; `None` if the type is unknown.
    pub(super) fn get(&self, key_value: &[u8]) -> Option<&TypeTarget> {
        self.leads.get(key_value)
    }

    /// Like `get`, for a type value given as text.
    pub(super) fn of_text(&self, text: &str) -> Option<&TypeTarget> {
        let mut key_value = Vec::new();
        put_text(&mut key_value, text.as_bytes());
        self.get(&key_value)
    }

    /// The normalised type column values that make a reference point into `set`.
    pub(super) fn types_of(&self, set: SetId) -> impl Iterator<Item = &[u8]> {
        let leads = move |lead: &TypeTarget| *lead == TypeTarget::Set(set);
        self.leads.iter().filter(move |(_, lead)| leads(lead)).map(|(key_value, _)| key_value.as_slice())
    }
}

/// A class name with placeholders, such as `{app_label}_{model}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template {
    parts: Vec<(String, String)>,
    end: String,
}

impl Template {
    /// Parses a template such as `{app_label}_{model}` or `glpi_{}`.
    pub(super) fn parse(text: &str) -> Result<Self, RuleError> {
        let wrong = || RuleError::Template { template: text.to_owned() };
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            let (place, after) = after.split_once('}').ok_or_else(wrong)?;
            parts.push((before.to_owned(), place.to_owned()));
            rest = after;
        }
        if parts.is_empty() { Err(wrong()) } else { Ok(Self { parts, end: rest.to_owned() }) }
    }

    /// The names of the placeholders.
    pub(super) fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(_, place)| place.as_str())
    }

    /// Substitutes values for the placeholders.
    pub(super) fn fill(&self, values: &[String]) -> String {
        let mut name = String::new();
        for ((before, _), value) in self.parts.iter().zip(values) {
            name.push_str(before);
            name.push_str(value);
        }
        name + &self.end
    }

    /// The inverse of `fill`, for a template with one placeholder: returns the value that produces the name `class`,
    /// with or without its schema.
    pub(super) fn value_of<'c>(&self, class: &'c str) -> Option<&'c str> {
        let [(before, _)] = self.parts.as_slice() else { return None };
        let of = |name: &'c str| name.strip_prefix(before.as_str())?.strip_suffix(self.end.as_str());
        of(class).filter(|_| before.contains('.')).or_else(|| of(short(class)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_builds_names_and_extracts_their_values() {
        let django = Template::parse("public.{app_label}_{model}").unwrap();
        assert_eq!(django.placeholders().collect::<Vec<_>>(), ["app_label", "model"]);
        assert_eq!(django.fill(&["dcim".into(), "cable".into()]), "public.dcim_cable");
        let plural = Template::parse("glpi_{}s").unwrap();
        assert_eq!(plural.value_of("db.glpi_computers"), Some("computer"));
        assert_eq!(plural.value_of("db.other"), None);
        assert_eq!(Template::parse("{}").unwrap().value_of("public.device"), Some("device"));
        assert_eq!(Template::parse("public.{}").unwrap().value_of("public.device"), Some("device"));
        assert!(Template::parse("none").is_err() && Template::parse("{open").is_err());
    }
}
