//! The traits for the input of a partial restore, from a snapshot or a safety copy: its records and reference lookups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_connector::assigned_ids::IdMap;
use strongroom_connector::live::{Effect, LiveClass, LiveReference};
use strongroom_connector::row::{Row, Value};
use strongroom_connector::source::Finding;
use strongroom_core::id::RestoreId;
use strongroom_core::profile::{RebuildStep, RecordRule};
use strongroom_core::record::ClassSchema;

use super::conflict::Conflict;
use super::error::PartialError;
use super::orphans::Dependencies;
use super::plan::{OnConflict, Plan, PlannedClass, Policy, Triple};
use super::related::{Undeclared, Written};
use super::session::CachedSession;
use super::undrop::Undrop;

/// A record that was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskedRecord {
    /// Its class, as the snapshot calls it.
    pub class: String,
    /// Its key as it was written.
    pub text: String,
    /// The encoded keys that this may stand for.
    pub keys: Vec<Vec<u8>>,
}

/// What was asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Asked {
    /// Whole classes.
    pub classes: Vec<String>,
    /// Single records.
    pub records: Vec<AskedRecord>,
    /// Further records of the entities that were asked for, by class and encoded key.
    pub parts: Vec<(String, Vec<u8>)>,
    /// What records refer to and the target lacks, too.
    pub with_references: bool,
    /// What belongs to records and the target lacks, too.
    pub with_owned: bool,
    /// Whether records that the snapshot lacks are deleted: those of whole classes or, without any, the records' parts.
    pub delete_extra: bool,
}

/// What a restore knows about the application. Its safety copy keeps this, because an undo reads no snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RestoreContext {
    /// The profile's record rules.
    pub rules: Vec<RecordRule>,
    /// The classes whose records the application computes.
    pub derived_classes: Vec<String>,
    /// The profile's steps after a partial restore.
    pub rebuild_steps: Vec<RebuildStep>,
    /// The profile's secret columns, by its names and patterns of classes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, Vec<String>>,
    /// In a safety copy: the positions of the records of which only single fields were restored.
    pub relinked: BTreeSet<usize>,
    /// In a safety copy: the records that referred to the created ones before the restore, where the engine allows that.
    pub dangling: Option<BTreeSet<String>>,
    /// In a safety copy: how its ids correspond to the target's, where the server assigns them.
    #[serde(skip_serializing_if = "IdMap::is_empty")]
    pub ids: IdMap,
    /// The tables and columns that are re-created, or dropped again.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undrop: Option<Undrop>,
    /// The restores that the same command has committed before this one, in their order.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<RestoreId>,
}

/// What was gathered.
#[derive(Default)]
pub struct Gathered {
    /// The classes.
    pub classes: Vec<PlannedClass>,
    /// The records.
    pub triples: Vec<Triple>,
    /// Records of whole classes that are as they should be, by the class's number.
    pub unchanged: BTreeMap<usize, u64>,
    /// Records of whole classes that the snapshot lacks and that are left.
    pub extra: u64,
    /// Conflicts that were seen, by record.
    pub seen: Vec<(usize, Conflict)>,
    /// What a person should know.
    pub findings: Vec<Finding>,
    /// Why nothing can be done.
    pub refusals: Vec<String>,
}

impl Gathered {
    /// The position of a class. A new one is added with all its columns.
    pub(super) fn class_number(&mut self, live: &LiveClass) -> usize {
        self.classes.iter().position(|it| it.live.schema.name == live.schema.name).unwrap_or_else(|| {
            let common = live.schema.columns.iter().map(|column| column.id).collect();
            self.classes.push(PlannedClass { live: live.clone(), common, is_whole: false });
            self.classes.len() - 1
        })
    }
}

/// The option that lets a revert or an undo change later work, unless it was given.
pub(super) fn overwrite_option(policy: Policy) -> Option<&'static str> {
    (policy.changed != OnConflict::Overwrite).then_some("--on-conflict overwrite")
}

/// What is known beside the target.
pub trait Known {
    /// The schema of a class, if it is known.
    fn schema(&self, class: &str) -> Option<&ClassSchema>;

    /// The records that a reference leads to with these values, question by question.
    fn find(
        &self,
        from: &ClassSchema,
        reference: &LiveReference,
        values: &[Vec<Value>],
    ) -> Result<Vec<Option<Row>>, PartialError>;

    /// What records refer to though no engine checks it, record by record. Nothing, unless something is known of it.
    fn undeclared(&self, records: &[Written<'_>]) -> Result<Vec<Vec<Undeclared>>, PartialError> {
        Ok(vec![Vec::new(); records.len()])
    }

    /// The columns that name a type, if a class is the registry of types: installations number types as they come.
    /// None, where the types are those of the same installation.
    fn names_of_types(&self, _class: &str) -> Vec<String> {
        Vec::new()
    }
}

/// What a restore is to do: from a snapshot, or back from a safety copy.
pub trait RestoreRequest: Known {
    /// Classes that are read from end to end.
    fn whole(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Findings about records that belong with those of a plan and are not restored.
    fn omissions(&self, _plan: &Plan) -> Result<Vec<Finding>, PartialError> {
        Ok(Vec::new())
    }

    /// The number of records that changed in the same interval, and that the last plan leaves as they are.
    #[doc(hidden)]
    fn records_left(&self) -> u64 {
        0
    }

    /// What may be done.
    fn policy(&self) -> Policy;

    /// The option that the user must add before a deletion may have this effect on a record that was not selected.
    fn option_for(&self, _effect: &Effect) -> Option<&'static str> {
        overwrite_option(self.policy())
    }

    /// Gathers the records, asking the target for its side of them.
    fn gather(&self, asker: &mut CachedSession<'_>) -> Result<Gathered, PartialError>;

    /// The same, with the reasons why each record is among them.
    fn select(&self, session: &mut CachedSession<'_>) -> Result<(Gathered, Dependencies), PartialError> {
        Ok((self.gather(session)?, Dependencies::default()))
    }

    /// Amends a plan once its records are judged.
    #[doc(hidden)]
    fn conclude(&self, _plan: &mut Plan) {}

    /// Called when a plan is written and read back. An error rolls the transaction back.
    #[doc(hidden)]
    fn before_commit(
        &self,
        _session: &mut CachedSession<'_>,
        _plan: &Plan,
        _have_triggers_fired: bool,
    ) -> Result<(), PartialError> {
        Ok(())
    }

    /// What is known about the application.
    fn context(&self) -> RestoreContext {
        RestoreContext::default()
    }

    /// Whether the user typed the value of a column, which the target may return in another notation.
    fn is_user_value(&self, _class: &str, _column: &str) -> bool {
        false
    }
}
