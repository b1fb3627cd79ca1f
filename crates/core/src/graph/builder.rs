//! Builds the reference graph from schemas and rules.
//!
//! Rules are written for many versions of a product, so a rule whose class or column is missing is reported as unused
//! and is not an error. Only a rule that is invalid for every source is rejected.

mod references;
mod shapes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::codec::Malformed;
use crate::record::{ClassSchema, ColumnId, KeySpec};

use super::key_value::put_text;
use super::names::{class_matches, resolve};
use super::plan::{ClassPlan, ReferenceGraph, SetId, TargetSet};
use super::registry::{FieldDefinitions, Registry};
use super::rules::{ANY_CLASS, Holds, ReferenceRules, RuleError};
use super::types::{Template, TypeMap, TypeTarget};

/// Builds a [`ReferenceGraph`].
pub struct GraphBuilder<'r> {
    rules: &'r ReferenceRules,
    elsewhere: Vec<String>,
    registry: Option<Registry>,
    definitions: Vec<Option<FieldDefinitions>>,
    sets_by_columns: BTreeMap<(usize, Vec<ColumnId>), SetId>,
    graph: ReferenceGraph,
}

impl<'r> GraphBuilder<'r> {
    /// A builder for classes with these schemas.
    pub fn new<'s>(
        schemas: impl IntoIterator<Item = &'s ClassSchema>,
        rules: &'r ReferenceRules,
    ) -> Result<Self, RuleError> {
        let dangles = |name: &str| rules.may_dangle.iter().any(|pattern| class_matches(pattern, name));
        let plan = |schema: &ClassSchema| ClassPlan::new(schema.clone(), dangles(&schema.name));
        let plans: Vec<ClassPlan> = schemas.into_iter().map(plan).collect();
        let by_name = plans.iter().enumerate().map(|(at, plan)| (plan.schema.name.clone(), at)).collect();
        let graph = ReferenceGraph { plans, by_name, sets: Vec::new(), idle_rules: Vec::new(), unjudged: Vec::new() };
        let mut builder = Self {
            rules,
            elsewhere: Vec::new(),
            registry: None,
            definitions: Vec::new(),
            sets_by_columns: BTreeMap::new(),
            graph,
        };
        builder.find_registry()?;
        for rule in &rules.embedded {
            builder.definitions.push(builder.field_definitions(&rule.holds));
        }
        Ok(builder)
    }

    /// Declares classes that exist but whose records are unavailable. References to them are not checked.
    pub fn elsewhere(&mut self, names: impl IntoIterator<Item = String>) {
        self.elsewhere.extend(names);
    }

    /// The classes whose records must be passed to [`Self::take`] before [`Self::build`].
    pub fn wants(&self) -> Vec<String> {
        let classes = self.registry.iter().map(|registry| registry.class);
        let classes = classes.chain(self.definitions.iter().flatten().map(|definitions| definitions.class));
        let classes: BTreeSet<usize> = classes.collect();
        classes.iter().filter_map(|at| self.graph.plans.get(*at)).map(|plan| plan.schema.name.clone()).collect()
    }

    /// Reads a record of a class that [`Self::wants`] lists.
    pub fn take(&mut self, class: &str, record: &[u8]) -> Result<(), Malformed> {
        let at = self.graph.by_name.get(class).copied();
        if let Some(registry) = self.registry.as_mut().filter(|registry| Some(registry.class) == at) {
            registry.take(record)?;
        }
        let definitions = self.definitions.iter_mut().flatten().filter(|definitions| Some(definitions.class) == at);
        definitions.into_iter().try_for_each(|definitions| definitions.take(record))
    }

    /// Adds a column to those that are read from each record, so that the caller can compute the column's maximum
    /// value; see [`ClassPlan::tracked`].
    pub fn track(&mut self, class: &str, column: &str) {
        let Some(plan) = self.graph.by_name.get(class).and_then(|at| self.graph.plans.get_mut(*at)) else { return };
        if let Some(id) = plan.schema.column_named(column).map(|column| column.id)
            && let Some(slot) = plan.slot(id)
        {
            plan.tracked.push((id, slot));
        }
    }

    /// Builds the graph.
    pub fn build(mut self) -> Result<ReferenceGraph, RuleError> {
        let rules = self.rules;
        for class in 0..self.graph.plans.len() {
            self.declared(class);
        }
        let types = Arc::new(self.registered_types());
        for rule in &rules.generic {
            let map = match &rule.names {
                Some(template) => Arc::new(self.named_types(&Template::parse(template)?)),
                None if self.rules.types.as_ref().is_none_or(|types| types.class.is_empty()) => {
                    return Err(RuleError::NoRegistry { class: rule.class.clone() });
                }
                None => Arc::clone(&types),
            };
            self.generic(rule, &map);
        }
        for (at, rule) in rules.embedded.iter().enumerate() {
            self.embedded(at, rule, &types)?;
        }
        for rule in &rules.conventional {
            self.conventional(rule)?;
        }
        self.owners();
        self.edges();
        self.ends();
        self.mark_undashed_sets();
        Ok(self.graph)
    }

    fn mark_undashed_sets(&mut self) {
        let is_undashed = |set: &TargetSet| {
            let column = |id| self.graph.plans.get(set.class)?.schema.column(id);
            matches!(set.columns[..], [id] if column(id).is_some_and(|column| column.source_type == "char(32)"))
        };
        let sets = (0..).zip(&self.graph.sets).filter(|(_, set)| is_undashed(set));
        let sets: Arc<[SetId]> = sets.map(|(number, _)| SetId(number)).collect();
        for plan in &mut self.graph.plans {
            plan.undashed_sets = Arc::clone(&sets);
        }
    }

    fn find_registry(&mut self) -> Result<(), RuleError> {
        let Some(rule) = self.rules.types.as_ref().filter(|rule| !rule.class.is_empty()) else { return Ok(()) };
        if let Some(class) = self.class(&rule.class)
            && let Some(plan) = self.graph.plans.get(class)
        {
            self.registry = Registry::new(rule, class, &plan.schema)?;
        }
        if self.registry.is_none() {
            self.record_unused_rule(format!("types: {}", rule.class));
        }
        Ok(())
    }

    fn field_definitions(&self, holds: &Holds) -> Option<FieldDefinitions> {
        let Holds::Fields(rule) = holds else { return None };
        let class = self.class(&rule.class)?;
        FieldDefinitions::new(rule, class, &self.graph.plans.get(class)?.schema)
    }

    fn class(&self, name: &str) -> Option<usize> {
        resolve(name, self.graph.plans.iter().map(|plan| plan.schema.name.as_str()))
    }

    fn matching_classes(&self, pattern: &str) -> Vec<usize> {
        let fit = |(_, plan): &(usize, &ClassPlan)| class_matches(pattern, &plan.schema.name);
        self.graph.plans.iter().enumerate().filter(fit).map(|(at, _)| at).collect()
    }

    fn record_unused_rule(&mut self, rule: String) {
        self.graph.idle_rules.push(rule);
    }

    fn column(&self, class: usize, name: &str) -> Option<ColumnId> {
        Some(self.graph.plans.get(class)?.schema.column_ignoring_case(name)?.id)
    }

    fn slots(&mut self, class: usize, columns: &[ColumnId]) -> Option<Vec<usize>> {
        let plan = self.graph.plans.get_mut(class)?;
        columns.iter().map(|id| plan.slot(*id)).collect()
    }

    /// Registers these columns of a class as a `TargetSet` that references can point to, and returns its id. An
    /// existing set with the same columns is reused.
    fn set(&mut self, class: usize, columns: &[ColumnId]) -> Option<SetId> {
        let place = (class, columns.to_vec());
        if let Some(known) = self.sets_by_columns.get(&place) {
            return Some(*known);
        }
        let slots = self.slots(class, columns)?;
        let id = SetId(u32::try_from(self.graph.sets.len()).ok()?);
        let plan = self.graph.plans.get_mut(class)?;
        plan.sets.push((id, slots));
        let is_key = matches!(&plan.schema.key, KeySpec::Columns(key) if key == columns);
        self.graph.sets.push(TargetSet { class, columns: columns.to_vec(), is_key, spans_classes: false });
        self.sets_by_columns.insert(place, id);
        Some(id)
    }

    /// The `TargetSet` for references to a class's key; `None` unless the key is a single column.
    fn key_set(&mut self, class: usize) -> Option<SetId> {
        match self.graph.plans.get(class)?.schema.key.clone() {
            KeySpec::Columns(columns) if columns.len() == 1 => self.set(class, &columns),
            _ => None,
        }
    }

    /// The `TargetSet` for references that may point into any class. It covers the keys of all classes whose key is a
    /// single text column.
    fn all_keys_set(&mut self) -> Option<SetId> {
        let known = self.graph.sets.iter().position(|set| set.spans_classes);
        let id = SetId(u32::try_from(known.unwrap_or(self.graph.sets.len())).ok()?);
        if known.is_some() {
            return Some(id);
        }
        let mut first = None;
        for (class, plan) in self.graph.plans.iter_mut().enumerate() {
            let Some(column) = plan.schema.text_key() else { continue };
            let slot = plan.slot(column)?;
            plan.sets.push((id, vec![slot]));
            first.get_or_insert(TargetSet { class, columns: vec![column], is_key: true, spans_classes: true });
        }
        self.graph.sets.push(first?);
        Some(id)
    }

    /// Resolves a class name to a reference target.
    fn lead(&mut self, name: &str) -> TypeTarget {
        if name == ANY_CLASS && self.class(name).is_none() {
            return self.all_keys_set().map_or(TypeTarget::Elsewhere, TypeTarget::Set);
        }
        if let Some(class) = self.class(name) {
            return self.key_set(class).map_or(TypeTarget::Elsewhere, TypeTarget::Set);
        }
        let is_elsewhere = name.is_empty() || resolve(name, self.elsewhere.iter().map(String::as_str)).is_some();
        if is_elsewhere { TypeTarget::Elsewhere } else { TypeTarget::NoClass(name.to_owned()) }
    }

    fn registered_types(&mut self) -> TypeMap {
        let mut map = TypeMap::default();
        let found = self.registry.as_ref().map_or_default(|registry| registry.types.clone());
        for (key_value, names, class) in found {
            let overridden = self.rules.types.as_ref().and_then(|rule| rule.overrides.get(&names));
            let lead = self.lead(overridden.unwrap_or(&class));
            map.put(key_value, lead);
        }
        map
    }

    fn named_types(&mut self, template: &Template) -> TypeMap {
        let mut map = TypeMap::default();
        let mut put = |text: &str, lead: TypeTarget| {
            let mut key_value = Vec::new();
            put_text(&mut key_value, text.as_bytes());
            map.put(key_value, lead);
        };
        let names: Vec<String> = self.graph.plans.iter().map(|plan| plan.schema.name.clone()).collect();
        for name in names.iter().chain(&self.elsewhere.clone()) {
            if let Some(value) = template.value_of(name) {
                // Look the class up again from the type value. The result may differ from `name`, because a name
                // without its schema can match several classes.
                let lead = self.lead(&template.fill(&[value.to_owned()]));
                put(value, lead);
            }
        }
        // PostgreSQL's `regclass` prints a table with its schema, and quotes a name that is not in lower case.
        for name in names.iter().filter(|name| template.fill(std::slice::from_ref(name)) == **name) {
            let Some((schema, table)) = name.rsplit_once('.') else { continue };
            let lead = self.lead(name);
            put(name, lead.clone());
            put(&format!("{schema}.\"{table}\""), lead);
        }
        let overrides = self.rules.types.as_ref().map_or_default(|rule| rule.overrides.clone());
        for (value, class) in &overrides {
            let lead = self.lead(class);
            put(value, lead);
        }
        map
    }
}
