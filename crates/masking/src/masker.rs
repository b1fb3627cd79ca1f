//! Decides what happens to each column, from a profile and the schemas of a source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::profile::{ClassFacts, FieldPath, Masking, Profile, Role, is_pattern, names_class};
use strongroom_core::record::{ClassSchema, Column, KeySpec};

use crate::column::{Action, ColumnPlan, Flag, Leftover, LeftoverKind, RuleField};
use crate::coverage::{Mention, mentions, similar_class};
use crate::dictionary::{Dictionary, Shape};
use crate::error::MaskError;
use crate::marks::{Mark, Marks, applies_to};
use crate::record::ClassMasker;
use crate::text::Scrubber;
use crate::value::Kind;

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

/// Masks the classes of one source, and records what it finds in them.
pub struct Masker {
    classes: BTreeMap<String, ClassMasker>,
    summary: Summary,
    scrubber: Option<Arc<Scrubber>>,
    mentions: Vec<Mention>,
    /// `class.column`, by the column's number.
    column_names: Vec<String>,
}

/// A class and one of its columns.
type ColumnName<'a> = (&'a str, &'a str);

impl Masker {
    /// Plans the masking of these classes.
    pub fn new(profile: &Profile, schemas: &[&ClassSchema], options: Options<'_>) -> Result<Self, MaskError> {
        let scrubber = Scrubber::new(profile.masking.iter().flat_map(|it| &it.patterns).chain(options.patterns))?;
        Self::plan(profile, schemas, Some(Arc::new(scrubber)), options.is_clone)
    }

    /// A masker that changes only marked columns and members, and neither keys nor foreign keys.
    pub fn only_marked(profile: &Profile, schemas: &[&ClassSchema]) -> Result<Self, MaskError> {
        Self::plan(profile, schemas, None, false)
    }

    fn plan(
        profile: &Profile,
        schemas: &[&ClassSchema],
        scrubber: Option<Arc<Scrubber>>,
        is_clone: bool,
    ) -> Result<Self, MaskError> {
        let (masking, personal) = (profile.masking.clone().unwrap_or_default(), personal_columns(profile, schemas));
        let linked = linked_columns(schemas);
        let (mut classes, mut summary, mut column_names) = (BTreeMap::new(), Summary::default(), Vec::new());
        for schema in schemas {
            let (marks, role) = (Marks::of(profile, &schema.name), profile.facts(&schema.name).role);
            let key = if let KeySpec::Columns(key) = &schema.key { key.clone() } else { Vec::new() };
            summary.missing.extend(missing_columns(profile, schema));
            let mut columns = Vec::with_capacity(schema.columns.len());
            for column in &schema.columns {
                let mut plan = ColumnPlan::new(column, u32::try_from(column_names.len()).unwrap_or(u32::MAX));
                column_names.push(format!("{}.{}", schema.name, column.name));
                let is_linked = linked.contains(&(schema.name.as_str(), column.name.as_str()));
                plan.is_free_text &= !is_linked;
                let mut switches = masking.disable.iter().filter(|it| is_clone && applies_to(&it.class, &schema.name));
                if let Some(switch) = switches.find(|it| column.name.eq_ignore_ascii_case(&it.column)) {
                    summary.disabled.insert(switch.label.clone());
                    plan.action = Action::Disable(switch.value.clone().unwrap_or_else(|| plan.kind.off().to_owned()));
                } else if scrubber.is_some() || !(key.contains(&column.id) || is_linked) {
                    let is_personal = personal.contains(&(schema.name.as_str(), column.name.as_str()));
                    let secret = marks.covers(Mark::Secret, &column.name).then_some(Mark::Secret);
                    plan.mark = secret.or(is_personal.then_some(Mark::Personal));
                    let action = |mark| marked_action(&masking, schema, column, mark);
                    plan.action = plan.mark.map_or_else(|| Ok(Action::unmarked(column)), action)?;
                    plan.fields = rule_fields(&marks, column, action)?;
                    let is_named = |it: &&RuleField| !is_pattern(it.path.column());
                    let has = |mark| plan.mark == mark || plan.fields.iter().filter(is_named).any(|it| it.mark == mark);
                    summary.personal += u64::from(has(Some(Mark::Personal)));
                    summary.secret += u64::from(has(Some(Mark::Secret)));
                }
                columns.push(plan);
            }
            let is_secondary = role == Role::History || role.is_left_out();
            let class = ClassMasker { columns, key, marks, scrubber: scrubber.clone(), is_secondary };
            classes.insert(schema.name.clone(), class);
        }
        Ok(Self { classes, summary, scrubber, mentions: mentions(profile), column_names })
    }

    /// The masker of a class; `None` if it has nothing to change or to search.
    pub fn class(&self, name: &str) -> Option<&ClassMasker> {
        let is_active = |it: &ColumnPlan| it.action != Action::Keep || !it.fields.is_empty();
        self.classes.get(name).filter(|class| class.columns.iter().any(is_active))
    }

    /// What it does.
    pub const fn summary(&self) -> &Summary {
        &self.summary
    }

    /// From now on, searches all other text for these values. Only the first call has an effect.
    pub fn search_for(&self, dictionary: Dictionary) {
        for column in self.columns().filter(|it| dictionary.overflow.contains(&it.number)) {
            column.report(LeftoverKind::NotSearched, &[], None);
        }
        if let Some(scrubber) = &self.scrubber {
            scrubber.dictionary.get_or_init(|| dictionary);
        }
    }

    fn dictionary(&self) -> Option<&Dictionary> {
        self.scrubber.as_ref()?.dictionary.get()
    }

    /// The number of different values that it searches for.
    pub fn searched_values(&self) -> u64 {
        self.dictionary().map_or(0, Dictionary::count)
    }

    /// The columns whose masked values occur in a text outside the records. Single words don't count.
    pub fn origins_in(&self, text: &str) -> BTreeSet<String> {
        let mut origins = BTreeSet::new();
        if let Some(dictionary) = self.dictionary() {
            dictionary.find(text, |it| {
                if it.is_exact && it.original.shape != Shape::Word {
                    origins.insert(self.column_name(it.original.column));
                }
            });
        }
        origins
    }

    fn columns(&self) -> impl Iterator<Item = &ColumnPlan> {
        self.classes.values().flat_map(|it| &it.columns)
    }

    fn column_name(&self, number: u32) -> String {
        self.column_names.get(number as usize).cloned().unwrap_or_default()
    }

    /// The columns in which it has replaced copies or credentials that no rule marks.
    pub fn cleaned_columns(&self) -> Vec<String> {
        self.columns().filter(|it| it.cleaned.is_set()).map(|it| self.column_name(it.number)).collect()
    }

    /// What it has found so far, and has not replaced.
    pub fn leftovers(&self) -> Vec<Leftover> {
        let mut all = Vec::new();
        for column in self.columns() {
            all.extend(column.sightings().map(|it| Leftover {
                kind: it.kind,
                field: it.members.iter().fold(self.column_name(column.number), |field, member| field + "." + member),
                origin: it.origin.map(|number| self.column_name(number)),
            }));
        }
        all
    }

    /// The classes and columns that rules name and the schemas lack.
    pub fn absent_names(&self) -> BTreeSet<String> {
        self.mentions.iter().filter_map(|it| it.absent(&self.classes)).collect()
    }

    /// The class that an absent name probably means.
    pub fn similar_class(&self, name: &str) -> Option<&str> {
        similar_class(&self.classes, name)
    }

    /// The paths, conditions and patterns that no record has matched so far.
    pub fn unused_rules(&self) -> BTreeSet<String> {
        let patterns = self.scrubber.iter().flat_map(|it| &it.patterns).filter(|(_, matched)| !matched.is_set());
        let patterns = patterns.map(|(pattern, _)| format!("the pattern {pattern}"));
        self.mentions.iter().filter_map(|it| it.unused(&self.classes)).chain(patterns).collect()
    }
}

/// The columns at either end of a foreign key.
fn linked_columns<'a>(schemas: &[&'a ClassSchema]) -> BTreeSet<ColumnName<'a>> {
    let mut linked = BTreeSet::new();
    for schema in schemas {
        for reference in &schema.references {
            let own = reference.columns.iter().filter_map(|id| schema.column(*id));
            linked.extend(own.map(|it| (schema.name.as_str(), it.name.as_str())));
            linked.extend(reference.target_columns.iter().map(|it| (reference.class.as_str(), it.as_str())));
        }
    }
    linked
}

fn marked_action(masking: &Masking, schema: &ClassSchema, column: &Column, mark: Mark) -> Result<Action, MaskError> {
    match (mark, Kind::of(column)) {
        (Mark::Secret, _) => blanking(masking, schema, column),
        (Mark::Personal, Kind::Boolean | Kind::Opaque) => removal(schema, column),
        (Mark::Personal, kind) => Ok(Action::Pseudonym(kind)),
    }
}

fn rule_fields(
    marks: &Marks,
    column: &Column,
    action: impl Fn(Mark) -> Result<Action, MaskError>,
) -> Result<Vec<RuleField>, MaskError> {
    let mut fields = Vec::new();
    for (rule, it) in marks.rules.iter().enumerate() {
        for (mark, paths) in [(Some(Mark::Personal), &it.personal), (Some(Mark::Secret), &it.secret), (None, &it.keep)]
        {
            for path in paths.iter().filter(|path| path.is_in(&column.name)) {
                let action = mark.filter(|_| path.is_whole_column()).map(&action).transpose()?;
                fields.push(RuleField { rule, path: path.clone(), mark, action, matched: Flag::default() });
            }
        }
    }
    Ok(fields)
}

/// Rules for patterns are ignored, because they need not fit every class that they match.
fn missing_columns<'a>(profile: &'a Profile, schema: &'a ClassSchema) -> impl Iterator<Item = String> + 'a {
    let rules = profile.classes.iter().filter(|(name, _)| !is_pattern(name) && names_class(name, &schema.name));
    let is_named = |class: &String| !is_pattern(class) && names_class(class, &schema.name);
    let masks = profile.records.iter().filter(move |it| it.classes.iter().any(is_named)).flat_map(|it| &it.mask);
    let fields = masks.flat_map(|it| it.personal.iter().chain(&it.secret).chain(it.when.keys()));
    rules
        .flat_map(|(_, rule)| rule.personal.iter().chain(&rule.secret).flatten().map(String::as_str))
        .chain(fields.map(FieldPath::column).filter(|it| !is_pattern(it)))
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
            .any(|it| applies_to(&it.class, &schema.name) && column.name.eq_ignore_ascii_case(&it.column));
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
        let marks = Marks::of(profile, &schema.name);
        personal.extend(schema.columns.iter().filter(|it| marks.covers(Mark::Personal, &it.name)).map(name));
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
