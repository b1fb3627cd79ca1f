//! Resolves the types in a change log to the classes of a snapshot.

use std::collections::HashMap;

use strongroom_connector::row::key_columns;
use strongroom_core::profile::{Profile, names_class, unqualified};
use strongroom_core::record::ClassSchema;

use super::values::RowValues;
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// The classes of a snapshot, by the names and ids that an application uses for them.
pub(super) struct Types {
    /// By the lower-case name, with and without the database schema.
    classes: HashMap<String, String>,
    /// Class names by a key of the type registry, or by an overridden type name.
    aliases: HashMap<String, String>,
    /// For a table that continues the rows of another one under the same key: that table.
    parents: HashMap<String, String>,
}

impl Types {
    /// Of classes with the same name in several database schemas, it prefers the one beside `log`.
    pub(super) fn new<S: ObjectStore>(
        view: &SnapshotView<'_, S>,
        profile: &Profile,
        log: &str,
    ) -> Result<Self, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut names: Vec<&str> = view.classes().map(|class| class.name()).collect();
        names.sort_by_key(|name| name.strip_suffix(unqualified(name)) == log.strip_suffix(unqualified(log)));
        let spellings =
            names.into_iter().flat_map(|it| [it, unqualified(it)].map(|key| (key.to_lowercase(), it.to_owned())));
        let mut types = Self { classes: spellings.collect(), aliases: HashMap::new(), parents: HashMap::new() };
        let parent = |schema: &ClassSchema| Some((schema.name.clone(), types.parent(profile, schema)?.to_owned()));
        types.parents = view.classes().filter_map(|class| parent(class.schema())).collect();
        let Some(rule) = &profile.references.types else { return Ok(types) };
        types.aliases.extend(rule.overrides.clone());
        let Some(registry) = types.named(&rule.class).and_then(|name| view.class(name).ok()) else { return Ok(types) };
        let alias = |record: &[u8]| {
            let mut row = RowValues::new(registry.schema(), registry.row(record)?);
            let (mut name, mut parts) = (rule.name.clone(), Vec::new());
            for column in rule.name.split(['{', '}']).skip(1).step_by(2) {
                let value = row.text(column).unwrap_or_default();
                name = name.replace(&format!("{{{column}}}"), &value);
                parts.push(value);
            }
            Ok(row.text(&rule.key).map(|key| (key, rule.overrides.get(&parts.join(".")).cloned().unwrap_or(name))))
        };
        registry.scan(alias, |alias| types.aliases.extend([alias]))?;
        Ok(types)
    }

    fn parent(&self, profile: &Profile, schema: &ClassSchema) -> Option<&str> {
        let [key] = key_columns(schema) else { return None };
        let key = &schema.column(*key)?.name;
        let mut rules = profile.references.conventional.iter();
        self.named(&rules.find(|rule| rule.column == *key && names_class(&rule.class, &schema.name))?.target)
    }

    /// The full name of a class.
    pub(super) fn named(&self, class: &str) -> Option<&str> {
        self.classes.get(&class.to_lowercase()).map(String::as_str)
    }

    /// The class of a type.
    pub(super) fn class(&self, r#type: &str) -> Option<&str> {
        self.named(self.aliases.get(r#type).map_or(r#type, String::as_str))
    }

    /// The first table of a class's inheritance chain, which identifies an object that is spread over several.
    pub(super) fn root<'a>(&'a self, class: &'a str) -> &'a str {
        let chain = std::iter::successors(Some(class), |class| self.parents.get(*class).map(String::as_str));
        chain.take(self.parents.len() + 1).last().unwrap_or(class)
    }
}
