//! Finds related records in a snapshot: through declared keys, type-and-id references, and references in documents.
//!
//! The reference graph gives the targets, and the snapshot shows which exist. Callers decide which of them to restore.
//! Lookups are batched, so that each class is read at most once.

use std::collections::HashSet;

use strongroom_connector::row::Row;
use strongroom_core::graph::rules::{Holds, ReferenceRules, TypeRegistryRule};
use strongroom_core::graph::{ClassPlan, Kind, RecordName, ReferenceGraph, Resolved, Target};
use strongroom_core::profile::names_class;

use super::error::PartialError;
use super::snapshot::{RowsByKey, SnapshotRows, WantedByClass};
use crate::integrity::snapshot_graph;
use crate::view::ObjectStore;

/// The registry of types that applications on Django have, of which not every one has a profile.
const DJANGO_TYPES: (&str, [&str; 2]) = ("django_content_type", ["app_label", "model"]);

/// A record that is to be written.
#[derive(Clone, Copy, Debug)]
pub struct Written<'r> {
    /// Its class.
    pub class: &'r str,
    /// As it is to be.
    pub wanted: &'r Row,
    /// As the target has it.
    pub live: Option<&'r Row>,
}

/// A reference that no engine checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undeclared {
    /// What the profile calls it.
    pub reference: String,
    /// The record that it leads to; nothing if the snapshot lacks it, too.
    pub target: Option<(RecordName, Row)>,
}

/// What is known of the references of a snapshot.
pub(super) struct Related {
    graph: ReferenceGraph,
    types: Option<TypeRegistryRule>,
    /// The classes in which several records can have the value that a reference names.
    shared: Vec<String>,
}

impl Related {
    /// Reads what the rules need to be followed.
    pub(super) fn new<S: ObjectStore>(rows: &SnapshotRows<'_, S>, rules: &ReferenceRules) -> Result<Self, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let shared = rules.embedded.iter().filter_map(|rule| match &rule.holds {
            Holds::Value(target) => Some(target.class.clone()),
            _ => None,
        });
        Ok(Self { graph: snapshot_graph(rows.view, rules)?, types: rules.types.clone(), shared: shared.collect() })
    }

    /// What records need: all that they refer to, but for what they refer to already as the target has them.
    pub(super) fn needed_by<'r, S: ObjectStore>(
        &self,
        rows: &SnapshotRows<'_, S>,
        records: impl IntoIterator<Item = Written<'r>>,
    ) -> Result<RowsByKey, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut targets = HashSet::new();
        for record in records {
            targets.extend(self.new_references(record)?.into_iter().map(|reference| reference.target));
        }
        let mut needed = RowsByKey::new();
        for (name, row) in rows.targets(&targets)?.into_values() {
            needed.entry(name.class).or_default().insert(name.key, row);
        }
        // A value in a document may refer to several records, such as all aspects of a URN.
        let mut shared = WantedByClass::new();
        for target in &targets {
            let Target::Unique { class, values } = target else { continue };
            if self.shared.iter().any(|pattern| names_class(pattern, class)) {
                let cells = Row::from_bytes(&values.cells)?.values(&values.columns);
                shared.entry(class.clone()).or_default().entry(values.columns.clone()).or_default().extend(cells);
            }
        }
        for (class, more) in rows.holding(&shared)? {
            needed.entry(class).or_default().extend(more);
        }
        Ok(needed)
    }

    /// What each record refers to without its source declaring it, with the same exception. Classes that keep history
    /// refer to what may be gone: of them nothing is said.
    pub(super) fn undeclared<S: ObjectStore>(
        &self,
        rows: &SnapshotRows<'_, S>,
        records: &[Written<'_>],
    ) -> Result<Vec<Vec<Undeclared>>, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let is_unchecked = |reference: &Resolved| match reference.target {
            Target::Record(_) | Target::Unique { .. } => reference.kind != Kind::Declared,
            Target::AnyClass(_) => true,
            Target::NoClass { .. } | Target::Half => false,
        };
        let mut references = Vec::with_capacity(records.len());
        for record in records {
            let mut own = Vec::new();
            if self.graph.plan(record.class).is_some_and(|plan| !ClassPlan::may_dangle(plan)) {
                own = self.new_references(*record)?;
                own.retain(is_unchecked);
            }
            references.push(own);
        }
        let targets = references.iter().flatten().map(|reference| reference.target.clone()).collect();
        let found = rows.targets(&targets)?;
        let told = |reference: Resolved| {
            let target = found.get(&reference.target).cloned();
            Undeclared { reference: reference.name, target }
        };
        Ok(references.into_iter().map(|own| own.into_iter().map(told).collect()).collect())
    }

    /// The records that belong to some others, which are given with their classes.
    pub(super) fn owned_by<'r, S: ObjectStore>(
        &self,
        rows: &SnapshotRows<'_, S>,
        owners: impl IntoIterator<Item = (&'r str, &'r Row)>,
    ) -> Result<RowsByKey, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        rows.holding(&self.owner_references(owners)?)
    }

    /// The values with which owned records refer to these owners, by the class of the owned records.
    pub(super) fn owner_references<'r>(
        &self,
        owners: impl IntoIterator<Item = (&'r str, &'r Row)>,
    ) -> Result<WantedByClass, PartialError> {
        let mut wanted = WantedByClass::new();
        for (class, owner) in owners {
            for incoming in self.graph.incoming(class, owner.as_bytes())?.into_iter().filter(|found| found.belongs) {
                let Some(values) = Row::from_bytes(&incoming.values.cells)?.values(&incoming.values.columns) else {
                    continue;
                };
                let of_class = wanted.entry(incoming.class).or_default();
                of_class.entry(incoming.values.columns).or_default().insert(values);
            }
        }
        Ok(wanted)
    }

    /// The columns that name a type, if a class is the registry of types.
    pub(super) fn names_of_types(&self, class: &str) -> Vec<String> {
        let simple = class.rsplit('.').next().unwrap_or_default();
        match self.types.as_ref().filter(|rule| !rule.class.is_empty()) {
            Some(rule) if rule.class == class || rule.class == simple => rule.naming_columns(),
            None if simple == DJANGO_TYPES.0 => DJANGO_TYPES.1.map(str::to_owned).to_vec(),
            _ => Vec::new(),
        }
    }

    /// The references of a record, but for those that the target's record has already.
    fn new_references(&self, record: Written<'_>) -> Result<Vec<Resolved>, PartialError> {
        let mut references = self.graph.references(record.class, record.wanted.as_bytes(), &[])?;
        if let Some(live) = record.live {
            references.retain(|reference| !record.wanted.differing(live, &reference.columns).is_empty());
        }
        Ok(references)
    }
}
