//! Decides what happens to each column, from a profile and the schemas of a source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::profile::{ClassFacts, Masking, Profile, is_pattern, names_class, unqualified};
use strongroom_core::record::{ClassSchema, Column, KeyError, KeySpec};

use crate::record::{Action, ClassMasker};
use crate::text::Scrubber;
use crate::value::Kind;

/// Why data can't be masked.
#[derive(Debug, thiserror::Error)]
pub enum MaskError {
    /// A pattern is no regular expression.
    #[error("the pattern {pattern:?} is not a valid regular expression")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// The cause.
        #[source]
        source: regex::Error,
    },
    /// A column's values can neither be replaced nor be removed.
    #[error("{column} has the type {source_type}, which can't be masked, and does not allow NULL")]
    Unsupported {
        /// The class and the column.
        column: String,
        /// Its type.
        source_type: String,
    },
    /// A record can't be decoded.
    #[error(transparent)]
    Record(#[from] Malformed),
    /// A masked record has no usable key.
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl MaskError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Record(_) => Code::Damaged,
            _ => Code::MaskingFailed,
        }
    }
}

/// What the operator adds to the profile.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// Further patterns.
    pub patterns: &'a [String],
    /// Whether to switch off what the profile names.
    pub is_clone: bool,
}

/// What masking does to a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of columns that get pseudonyms.
    pub personal: u64,
    /// The number of columns that are blanked.
    pub secret: u64,
    /// The labels of what is switched off.
    pub disabled: BTreeSet<String>,
    /// Personal and secret columns that the profile names and their class lacks, as `class.column`.
    pub missing: BTreeSet<String>,
}

/// Masks the classes of one source.
pub struct Masker {
    classes: BTreeMap<String, ClassMasker>,
    summary: Summary,
}

/// A class and one of its columns.
type ColumnName<'a> = (&'a str, &'a str);

impl Masker {
    /// Plans the masking of these classes.
    pub fn new(profile: &Profile, schemas: &[&ClassSchema], options: Options<'_>) -> Result<Self, MaskError> {
        let masking = profile.masking.clone().unwrap_or_default();
        let scrubber = Arc::new(Scrubber::new(&masking.patterns.iter().chain(options.patterns).collect::<Vec<_>>())?);
        let personal = personal_columns(profile, schemas);
        let mut this = Self { classes: BTreeMap::new(), summary: Summary::default() };
        for schema in schemas {
            let secret = profile.facts(&schema.name).secret;
            this.summary.missing.extend(missing_columns(profile, schema));
            let mut actions = Vec::with_capacity(schema.columns.len());
            for column in &schema.columns {
                let is_it =
                    |class: &str, name: &str| applies_to(class, schema) && column.name.eq_ignore_ascii_case(name);
                let (kind, switch) = (Kind::of(column), masking.disable.iter().find(|it| is_it(&it.class, &it.column)));
                actions.push(if let Some(switch) = switch.filter(|_| options.is_clone) {
                    this.summary.disabled.insert(switch.label.clone());
                    Action::Disable(switch.value.clone().unwrap_or_else(|| kind.off().to_owned()))
                } else if secret.iter().any(|name| column.name.eq_ignore_ascii_case(name)) {
                    this.summary.secret += 1;
                    blanking(&masking, schema, column)?
                } else if personal.contains(&(schema.name.as_str(), column.name.as_str())) {
                    this.summary.personal += 1;
                    if matches!(kind, Kind::Boolean | Kind::Opaque) {
                        removal(schema, column)?
                    } else {
                        Action::Pseudonym(kind)
                    }
                } else if unqualified(&column.source_type) == "hstore" {
                    Action::ScrubValues
                } else if matches!(kind, Kind::Text | Kind::Json) || column.source_type == "xml" {
                    Action::Scrub
                } else {
                    Action::Keep
                });
            }
            if actions.iter().any(|action| *action != Action::Keep) {
                this.classes.insert(schema.name.clone(), ClassMasker::new(schema, actions, Arc::clone(&scrubber)));
            }
        }
        Ok(this)
    }

    /// The masker of a class; `None` if none of its records can change.
    pub fn class(&self, name: &str) -> Option<&ClassMasker> {
        self.classes.get(name)
    }

    /// What it does.
    pub const fn summary(&self) -> &Summary {
        &self.summary
    }
}

/// Whether a rule names a class, or the table whose row versions the class holds.
fn applies_to(pattern: &str, schema: &ClassSchema) -> bool {
    names_class(pattern, ClassFacts::versioned_class(&schema.name).as_ref().unwrap_or(&schema.name))
}

/// Rules for patterns are ignored, because they need not fit every class that they match.
fn missing_columns<'a>(profile: &'a Profile, schema: &'a ClassSchema) -> impl Iterator<Item = String> + 'a {
    let rules = profile.classes.iter().filter(|(name, _)| !is_pattern(name) && names_class(name, &schema.name));
    rules
        .flat_map(|(_, rule)| rule.personal.iter().chain(&rule.secret).flatten())
        .filter(|column| schema.column_ignoring_case(column).is_none())
        .map(|column| format!("{}.{column}", schema.name))
}

fn removal(schema: &ClassSchema, column: &Column) -> Result<Action, MaskError> {
    column.nullable.then_some(Action::Remove).ok_or_else(|| MaskError::Unsupported {
        column: format!("{}.{}", schema.name, column.name),
        source_type: column.source_type.clone(),
    })
}

/// A secret is blanked rather than removed where that is possible, because constraints may require a value.
fn blanking(masking: &Masking, schema: &ClassSchema, column: &Column) -> Result<Action, MaskError> {
    let is_unique = matches!(&schema.key, KeySpec::Columns(key) if key.contains(&column.id))
        || masking
            .unique_secrets
            .iter()
            .any(|it| applies_to(&it.class, schema) && column.name.eq_ignore_ascii_case(&it.column));
    // The server would pad an empty value, which then differs from what was written.
    let is_padded = ["character(", "binary("].iter().any(|name| column.source_type.starts_with(name));
    match Kind::of(column) {
        Kind::Text if column.source_type.ends_with("[]") => Ok(Action::Blank("{}")),
        kind @ (Kind::Text | Kind::Bytes) if is_unique || is_padded => Ok(Action::Filler(kind)),
        Kind::Integer if is_unique => Ok(Action::Pseudonym(Kind::Integer)),
        Kind::Hex => Ok(Action::Filler(Kind::Hex)),
        kind => kind.blank().map_or_else(|| removal(schema, column), |blank| Ok(Action::Blank(blank))),
    }
}

/// The columns that the profile marks, and all that a declared key connects with one of them.
fn personal_columns<'a>(profile: &Profile, schemas: &[&'a ClassSchema]) -> BTreeSet<ColumnName<'a>> {
    let (mut personal, mut links) = (BTreeSet::new(), Vec::new());
    for schema in schemas {
        let name = |column: &'a Column| (schema.name.as_str(), column.name.as_str());
        personal.extend(
            profile.facts(&schema.name).personal.iter().filter_map(|it| schema.column_ignoring_case(it)).map(name),
        );
        if let Some(table) =
            ClassFacts::versioned_class(&schema.name).and_then(|of| schemas.iter().find(|it| it.name == of))
        {
            links.extend(schema.columns.iter().map(|it| [name(it), (table.name.as_str(), it.name.as_str())]));
        }
        for reference in &schema.references {
            let pairs = reference.columns.iter().zip(&reference.target_columns);
            links
                .extend(pairs.filter_map(|(id, target)| Some([name(schema.column(*id)?), (&reference.class, target)])));
        }
    }
    loop {
        let connected: Vec<_> = links.extract_if(.., |link| link.iter().any(|it| personal.contains(it))).collect();
        if connected.is_empty() {
            return personal;
        }
        personal.extend(connected.into_iter().flatten());
    }
}
