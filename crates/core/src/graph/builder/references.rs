//! Adds each class's references: those declared by the source, and those defined by rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::record::ColumnId;

use super::GraphBuilder;
use crate::graph::document::DocumentPath;
use crate::graph::key_value::{put_text, tuple_text};
use crate::graph::names::{glob_matches, star};
use crate::graph::plan::{Condition, PlannedReference, Resolution};
use crate::graph::resolved::Kind;
use crate::graph::rules::{ANY_CLASS, ConventionalRule, EmbeddedRule, GenericRule, Holds, RuleError};
use crate::graph::types::{TypeMap, TypeTarget};

/// A reference that is about to be added to a `ClassPlan`. Its columns are not yet registered for extraction from
/// records.
struct NewReference<'r> {
    kind: Kind,
    name: String,
    columns: Vec<ColumnId>,
    resolution: Resolution,
    none: Option<&'r str>,
    when: &'r BTreeMap<String, String>,
}

impl GraphBuilder<'_> {
    fn add(&mut self, class: usize, new: NewReference<'_>) {
        let NewReference { kind, name, columns, resolution, none, when } = new;
        if matches!(resolution, Resolution::Elsewhere) {
            let of = self.graph.plans.get(class).map_or_else(String::new, |plan| plan.schema.name.clone());
            self.graph.unjudged.push((of, name));
            return;
        }
        let (Some(slots), Some(when)) = (self.slots(class, &columns), self.condition(class, when)) else { return };
        let none = none.map(|text| {
            let mut key_value = Vec::new();
            put_text(&mut key_value, text.as_bytes());
            key_value
        });
        let Some(plan) = self.graph.plans.get_mut(class) else { return };
        let precedes =
            |it: &&PlannedReference| kind != Kind::Embedded && it.columns == columns && !it.when.slots.is_empty();
        let unless = plan.references.iter().filter(precedes).map(|earlier| earlier.when.clone()).collect();
        let (owner, required) = (false, false);
        plan.references.push(PlannedReference {
            name,
            kind,
            columns,
            owner,
            required,
            slots,
            resolution,
            none,
            when,
            unless,
        });
    }

    /// Builds the `Condition` for a rule's `when` map of columns to required values. Returns `None` if the class lacks
    /// one of those columns.
    fn condition(&mut self, class: usize, when: &BTreeMap<String, String>) -> Option<Condition> {
        let columns: Vec<ColumnId> = when.keys().map(|name| self.column(class, name)).collect::<Option<_>>()?;
        let mut values = Vec::new();
        for text in when.values() {
            put_text(&mut values, text.as_bytes());
        }
        Some(Condition { slots: self.slots(class, &columns)?, values })
    }

    pub(super) fn declared(&mut self, class: usize) {
        let references = self.graph.plans.get(class).map_or_default(|plan| plan.schema.references.clone());
        for reference in references {
            let target = self.graph.by_name.get(&reference.class).copied();
            let set = target.and_then(|target| {
                let columns = reference.target_columns.iter().map(|name| self.column(target, name));
                let columns: Vec<ColumnId> = columns.collect::<Option<_>>()?;
                self.set(target, &columns)
            });
            let is_any = target.is_none() && reference.class == ANY_CLASS;
            let resolution =
                if is_any { self.all_keys_set() } else { set }.map_or(Resolution::Elsewhere, Resolution::Set);
            let (name, columns, when) = (reference.name, reference.columns, &BTreeMap::new());
            self.add(class, NewReference { kind: Kind::Declared, name, columns, resolution, none: None, when });
        }
    }

    pub(super) fn generic(&mut self, rule: &GenericRule, types: &Arc<TypeMap>) {
        let mut applied = false;
        for class in self.matching_classes(&rule.class) {
            let (Some(of), Some(id)) = (self.column(class, &rule.r#type), self.column(class, &rule.id)) else {
                continue;
            };
            let name = rule.name.clone().unwrap_or_else(|| format!("{}, {}", rule.r#type, rule.id));
            let resolution = Resolution::Generic(Arc::clone(types));
            let (none, when) = (rule.none.as_deref(), &rule.when);
            self.add(class, NewReference { kind: Kind::Generic, name, columns: vec![of, id], resolution, none, when });
            applied = true;
        }
        if !applied {
            self.record_unused_rule(format!("generic: {}, {}, {}", rule.class, rule.r#type, rule.id));
        }
    }

    pub(super) fn embedded(&mut self, at: usize, rule: &EmbeddedRule, types: &Arc<TypeMap>) -> Result<(), RuleError> {
        let document_path = DocumentPath::parse(&rule.path)?;
        let resolution = match &rule.holds {
            Holds::Typed => Resolution::Typed(document_path, Arc::clone(types)),
            Holds::Key(class) => match self.lead(class) {
                TypeTarget::Set(set) => Resolution::Keys(document_path, set),
                _ => Resolution::Elsewhere,
            },
            Holds::Value(target) => {
                let column = self.class(&target.class).and_then(|it| Some((it, self.column(it, &target.column)?)));
                let set = column.and_then(|(class, column)| self.set(class, &[column]));
                set.map_or(Resolution::Elsewhere, |set| Resolution::Keys(document_path, set))
            }
            Holds::Fields(_) => {
                let definitions = self.definitions.get(at).and_then(Option::as_ref);
                let fields = definitions.map_or_default(|definitions| definitions.fields.clone());
                let unknown = |key_value: &[u8]| TypeTarget::NoClass(format!("type {}", tuple_text(key_value)));
                let lead = |key_value: &[u8]| types.get(key_value).cloned().unwrap_or_else(|| unknown(key_value));
                Resolution::Fields(
                    document_path,
                    fields.into_iter().map(|(name, key_value)| (name, lead(&key_value))).collect(),
                )
            }
        };
        let mut applied = false;
        for class in self.matching_classes(&rule.class) {
            let Some(column) = self.column(class, &rule.column) else { continue };
            applied = true;
            if matches!(&resolution, Resolution::Fields(_, fields) if fields.is_empty()) {
                continue;
            }
            let name = rule.name.clone().unwrap_or_else(|| format!("{}{}", rule.column, rule.path));
            let (columns, resolution) = (vec![column], resolution.clone());
            self.add(
                class,
                NewReference { kind: Kind::Embedded, name, columns, resolution, none: None, when: &rule.when },
            );
        }
        if !applied {
            self.record_unused_rule(format!("embedded: {}, {}", rule.class, rule.column));
        }
        Ok(())
    }

    pub(super) fn conventional(&mut self, rule: &ConventionalRule) -> Result<(), RuleError> {
        let stars = |text: &str| text.matches('*').count();
        if stars(&rule.column) > 1 || stars(&rule.target) > stars(&rule.column) {
            return Err(RuleError::Stars { pattern: format!("{} -> {}", rule.column, rule.target) });
        }
        let mut applied = false;
        for class in self.matching_classes(&rule.class) {
            for (id, name) in self.undeclared_columns(class, &rule.column) {
                let target = rule.target.replacen('*', star(&rule.column, &name).unwrap_or_default(), 1);
                let Some(target) = self.class(&target) else { continue };
                let set = match &rule.target_column {
                    Some(column) => self.column(target, column).and_then(|id| self.set(target, &[id])),
                    None => self.key_set(target),
                };
                let Some(set) = set else { continue };
                let (name, resolution) = (rule.name.clone().unwrap_or(name), Resolution::Set(set));
                let (none, when) = (rule.none.as_deref(), &rule.when);
                self.add(
                    class,
                    NewReference { kind: Kind::Conventional, name, columns: vec![id], resolution, none, when },
                );
                applied = true;
            }
        }
        if !applied {
            self.record_unused_rule(format!("conventional: {}, {} -> {}", rule.class, rule.column, rule.target));
        }
        Ok(())
    }

    /// The class's columns whose names match `pattern`. A column is skipped if it is already the only column of an
    /// unconditional reference.
    fn undeclared_columns(&self, class: usize, pattern: &str) -> Vec<(ColumnId, String)> {
        let Some(plan) = self.graph.plans.get(class) else { return Vec::new() };
        let is_declared =
            |id: ColumnId| plan.references.iter().any(|it| it.columns == [id] && it.when.slots.is_empty());
        let is_named = |name: &str| glob_matches(pattern, name) || pattern.eq_ignore_ascii_case(name);
        let columns = plan.schema.columns.iter().filter(|column| is_named(&column.name) && !is_declared(column.id));
        columns.map(|column| (column.id, column.name.clone())).collect()
    }
}
