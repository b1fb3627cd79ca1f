//! Finds related records in a snapshot: through declared keys, type-and-id references, and references in documents.
//!
//! The reference graph gives the targets, and the snapshot shows which exist. Callers decide which of them to restore.
//! Lookups are batched, so that each class is read at most once.

use strongroom_connector::row::Row;
use strongroom_core::graph::rules::{ReferenceRules, TypeRegistryRule};
use strongroom_core::graph::{
    ClassPlan, Incoming, Kind, PlannedReference, RecordName, ReferenceGraph, Resolved, Target,
};
use strongroom_core::record::ClassSchema;

use super::error::PartialError;
use super::snapshot::{Rows, SnapshotRows};
use crate::snapshot::integrity::snapshot_graph;
use crate::snapshot::view::ObjectStore;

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
}

impl Related {
    /// Reads what the rules need to be followed.
    pub(super) fn new<S: ObjectStore>(rows: &SnapshotRows<'_, S>, rules: &ReferenceRules) -> Result<Self, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        Ok(Self { graph: snapshot_graph(rows.view, rules)?, types: rules.types.clone() })
    }

    /// The schemas of all classes.
    pub(super) fn schemas(&self) -> impl Iterator<Item = &ClassSchema> {
        self.graph.plans().iter().map(ClassPlan::schema)
    }

    /// Whether a class keeps history, and so may refer to deleted records.
    pub(super) fn is_log(&self, class: &str) -> bool {
        self.graph.plan(class).is_some_and(ClassPlan::may_dangle)
    }

    /// The references of a row that are not empty.
    pub(super) fn references(&self, class: &str, row: &Row) -> Result<Vec<Resolved>, PartialError> {
        Ok(self.graph.references(class, row.as_bytes(), &[])?)
    }

    /// The values with which other records would refer to a row.
    pub(super) fn incoming(&self, class: &str, row: &Row) -> Result<Vec<Incoming>, PartialError> {
        Ok(self.graph.incoming(class, row.as_bytes())?)
    }

    /// The class and the definition of an incoming reference.
    pub(super) fn reference(&self, incoming: &Incoming) -> Option<(&ClassPlan, &PlannedReference)> {
        let plan = self.graph.plan(&incoming.class)?;
        let is_it = |it: &&PlannedReference| it.name == incoming.reference && it.columns == incoming.values.columns;
        Some((plan, plan.references().iter().find(is_it)?))
    }

    /// The undeclared references that writing each record would set. Those of history classes are left out.
    pub(super) fn undeclared(
        &self,
        rows: &dyn Rows,
        records: &[Written<'_>],
    ) -> Result<Vec<Vec<Undeclared>>, PartialError> {
        let is_unchecked = |reference: &Resolved| match reference.target {
            Target::Record(_) | Target::Unique { .. } => reference.kind != Kind::Declared,
            Target::AnyClass(_) => true,
            Target::NoClass { .. } | Target::Half => false,
        };
        let mut references = Vec::with_capacity(records.len());
        for record in records {
            let mut own = Vec::new();
            if !self.is_log(record.class) {
                own = self.new_references(*record)?;
                own.retain(is_unchecked);
            }
            references.push(own);
        }
        let targets = references.iter().flatten().map(|reference| reference.target.clone()).collect();
        let found = rows.targets(&targets)?;
        let told = |reference: Resolved| {
            let target = found.get(&reference.target).and_then(|records| records.first()).cloned();
            Undeclared { reference: reference.name, target }
        };
        Ok(references.into_iter().map(|own| own.into_iter().map(told).collect()).collect())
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
        let Some(live) = record.live else { return self.references(record.class, record.wanted) };
        let planned = self.graph.plan(record.class).into_iter().flat_map(ClassPlan::references);
        let changed = record.wanted.differing(live, &planned.flat_map(|it| it.columns.clone()).collect::<Vec<_>>());
        if changed.is_empty() {
            return Ok(Vec::new());
        }
        let mut references = self.references(record.class, record.wanted)?;
        references.retain(|reference| reference.columns.iter().any(|column| changed.contains(column)));
        Ok(references)
    }
}
