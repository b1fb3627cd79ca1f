//! The traits for targets, the destinations of a full restore.
//!
//! A target loads into a location that can't be mistaken for a finished restore: a staging database, or an empty
//! database marked as being restored. The data is verified there through the [`crate::source::Source`] of the same
//! engine, and only then published under the target's name. Until then, that name refers to the previous contents.
//!
//! A system that has no such location is an [`UpsertTarget`]: its records are written in place, and then read back.

use std::collections::BTreeMap;
use std::path::Path;

use strongroom_core::record::ClassSchema;

use crate::assigned_ids::IdLogSlot;
use crate::caveat::Caveat;
use crate::comparison::Comparison;
use crate::delta::DeltaTarget;
use crate::journal::{JournalEntry, Journals};
pub use crate::source::{FeedRecord, FeedVisitor};
use crate::source::{Finding, NativeBlob, Severity, Source, SourceError, SourceMetadata};

/// The subject of every finding about an owner, account or grant that a restore did not re-create.
pub const PRIVILEGES: &str = "privileges";

/// What the operator chose for a whole restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Objects belong to the restoring login instead of their owners in the snapshot.
    pub no_owner: bool,
    /// Grants are not restored.
    pub no_privileges: bool,
    /// What happens when a definition can't be restored.
    pub on_difference: OnDifference,
}

/// What happens to a restore whose rows are complete and whose definitions are not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDifference {
    /// It is published, unless it would replace data: then it is kept under another name.
    #[default]
    Report,
    /// It is removed.
    Refuse,
    /// It is published.
    Accept,
}

/// An incomplete restore that was kept beside the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// The name under which it is kept.
    pub name: String,
    /// The commands that put it in the target's place; empty if only another restore can.
    pub swap: String,
}

/// What became of an incomplete load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It has the target's name.
    Published(Vec<Finding>),
    /// It is kept beside the target.
    SetAside(SetAside),
}

/// The result of [`Load::keep_sequences_ahead`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptSequences {
    /// The sequences, or tables with a counter, that are now ahead of the snapshot.
    pub advanced: Vec<String>,
    /// Those that could not be read or advanced, each with the reason.
    pub failed: Vec<(String, String)>,
}

impl KeptSequences {
    /// Records whether a sequence was advanced.
    pub fn record(&mut self, name: &str, outcome: Result<bool, impl std::fmt::Display>) {
        match outcome {
            Ok(false) => {}
            Ok(true) => self.advanced.push(name.to_owned()),
            Err(reason) => self.failed.push((name.to_owned(), reason.to_string())),
        }
    }
}

/// What a target must know before it loads.
pub struct LoadPlan<'a> {
    /// Facts of the snapshot's cut.
    pub facts: &'a SourceMetadata,
    /// The schemas of all classes, in the order of their names.
    pub classes: &'a [ClassSchema],
    /// The native blobs of the snapshot.
    pub blobs: &'a [NativeBlob],
    /// Whether a target that holds data may be replaced.
    pub over: bool,
    /// A short random word, unique to this restore, for names of staging objects.
    pub token: &'a str,
    /// A short word that is the same for all restores of the same records, so that one can continue another.
    pub content_id: &'a str,
    /// Lanes that load side by side.
    pub loaders: usize,
    /// What the operator chose.
    pub options: RestoreOptions,
}

/// Gives the records of one class, in key order: calls back with each record's canonical bytes, large values resolved.
pub type RecordFeed<'a> =
    dyn FnMut(&mut dyn FnMut(&FeedRecord<'_>) -> Result<(), SourceError>) -> Result<u64, SourceError> + 'a;

/// Selects records.
pub type RecordFilter<'a> = Box<dyn Fn(&FeedRecord<'_>) -> bool + 'a>;

/// Passes all records of a class to a visitor, in key order, as often as it is called.
pub type ClassReader<'a> = dyn Fn(&ClassSchema, &mut FeedVisitor<'_>) -> Result<(), SourceError> + 'a;

/// The result of a restore in place.
#[derive(Clone, Debug, Default)]
pub struct Upserted {
    /// Records that were missing or differed, and now match.
    pub written: u64,
    /// By class, the snapshot's records that were read back unchanged.
    pub matching: BTreeMap<String, u64>,
    /// The records that differ, and anything else to report.
    pub findings: Vec<Finding>,
}

/// A system that is restored in place, record by record.
pub trait UpsertTarget {
    /// Writes the records that are missing or differ, and reads all of them back.
    fn restore(&self, plan: &LoadPlan<'_>, records: &ClassReader<'_>) -> Result<Upserted, SourceError>;

    /// The same, for a restore that can be undone or that undoes another.
    fn restore_journaled(
        &self,
        plan: &LoadPlan<'_>,
        records: &ClassReader<'_>,
        _journals: Journals<'_>,
    ) -> Result<Upserted, SourceError> {
        self.restore(plan, records)
    }

    /// Names the records of a journal that an undo deletes, and those that it must keep. Nothing is written.
    fn plan_deletions(
        &self,
        _plan: &LoadPlan<'_>,
        _records: &ClassReader<'_>,
        _undone: &[JournalEntry],
    ) -> Result<Vec<Finding>, SourceError> {
        let message = "their deletion, which this connector does not support";
        Ok(vec![Caveat::LeftOut.finding("records that the restore created", message)])
    }
}

/// A place that can take a whole restore.
pub trait Target: Send + Sync {
    /// Checks what can be checked before anything is written, in sentences for the plan: what will be created,
    /// replaced, refused. Errors refuse the restore.
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError>;

    /// `Some` if the server assigns ids. With a log, re-created records are recognised after they were renamed.
    fn id_log(&self) -> Option<&IdLogSlot> {
        None
    }

    /// What would keep the application from working after the restore, such as an owner that can't be set or an
    /// account that can't log in. The message of a [`Severity::Info`] finding names something that was not checked.
    /// Nothing is written.
    fn readiness_problems(&self, _plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    /// What the plan must add after comparing snapshot and target, such as reopened access. Nothing is written.
    fn review(&self, _plan: &LoadPlan<'_>, _records: &ClassReader<'_>) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    /// Whether the restore overwrites existing data without keeping it under another name. If so, the target's URL is
    /// opened as a source and saved in a safety copy before anything is written.
    fn overwrites(&self, _plan: &LoadPlan<'_>) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// Creates the staging place and everything that must stand before data.
    fn begin(&self, plan: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError>;

    /// The way to restore in place. If there is one, [`Self::begin`] is not called.
    fn upserts(&self) -> Option<&dyn UpsertTarget> {
        None
    }

    /// The way to write only the records that differ, if there is one.
    #[doc(hidden)]
    fn deltas(&self) -> Option<&dyn DeltaTarget> {
        None
    }
}

/// A load under way. Dropping it without [`Load::publish`] leaves the target's name leading to what was there before.
pub trait Load: Send + Sync {
    /// Loads one class; lanes work side by side, one thread a lane.
    fn load(&self, lane: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError>;

    /// Whether several lanes should load a large class at once. It `is_dominant` if one lane would still be loading it
    /// long after the others have loaded the rest.
    #[doc(hidden)]
    fn shares(&self, _class: &ClassSchema, _is_dominant: bool) -> bool {
        false
    }

    /// Loads a range of the records of such a class. Returns false if the target has refused any.
    #[doc(hidden)]
    fn load_share(&self, _lane: usize, _class: &ClassSchema, _feed: &mut RecordFeed<'_>) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// Follows the last share, with the number of records in all. Without one, a share was refused: the class must then be
    /// emptied, because [`Self::load`] loads it again.
    #[doc(hidden)]
    fn end_shares(&self, _lane: usize, _class: &ClassSchema, _records: Option<u64>) -> Result<(), SourceError> {
        Ok(())
    }

    /// Replaces [`Self::after_data`] for a caller that goes on with [`Self::beside_verification`].
    #[doc(hidden)]
    fn before_verification(&self) -> Result<Vec<Finding>, SourceError> {
        self.after_data()
    }

    /// Runs while the rows are read back: builds and checks what [`Self::before_verification`] has left. It changes no rows.
    #[doc(hidden)]
    fn beside_verification(&self) -> Result<(), SourceError> {
        Ok(())
    }

    /// Builds indexes, constraints, triggers, sequences and grants. Findings name what the target could not take.
    fn after_data(&self) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    /// The loaded place as a source, for the verdict.
    fn as_source(&self) -> Result<Box<dyn Source>, SourceError>;

    /// Records that the target could not take whole, counted by class, for example since the user who restores may not
    /// give files away. They are told in findings, and [`Load::as_source`] reads them as the snapshot has them, so that
    /// whatever else differs still shows: a verdict counts them as different.
    fn allowed(&self) -> Vec<(String, u64)> {
        Vec::new()
    }

    /// Selects the single records of a class that the target rejected, if there are any. The others are then verified
    /// without them. [`Self::finish`] must report them as differences.
    fn rejected(&self, _class: &ClassSchema) -> Option<RecordFilter<'_>> {
        None
    }

    /// Called once the rows have been read back: creates what would have hindered that, and compares the definitions.
    /// `expected` are the snapshot's blobs, and `found` those of [`Load::as_source`].
    fn finish(&self, expected: &[NativeBlob], found: &[NativeBlob]) -> Result<Comparison, SourceError> {
        Ok(Comparison::exact(expected, found))
    }

    /// Called after verification: advances each sequence to its position in the database that is being replaced, so that
    /// no id is issued twice. An error does not stop the restore.
    fn keep_sequences_ahead(&self) -> Result<KeptSequences, SourceError> {
        Ok(KeptSequences::default())
    }

    /// Ends a load whose definitions are incomplete. If publishing it would replace data, it is kept under a name of its
    /// own and the target is left as it is; otherwise it is published.
    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        self.publish().map(Ending::Published)
    }

    /// Puts the loaded place under the target's name. An error says that the name leads to what was there before; what
    /// fails after it was taken is a finding.
    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError>;

    /// Gives up: removes the staging place.
    fn abandon(self: Box<Self>) -> Result<(), SourceError>;
}

/// A path as one word of a shell command.
pub fn shell_word(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', "'\\''"))
}

/// What became of a step after the target's name was taken: a failure is told, for the restore is there. Only being
/// stopped is passed on.
pub fn warning_after_publish(
    path: &Path,
    outcome: Result<(), SourceError>,
    sentence: impl FnOnce(String) -> String,
) -> Result<Option<Finding>, SourceError> {
    let Err(error) = outcome else { return Ok(None) };
    if matches!(error, SourceError::Stopped) {
        return Err(error);
    }
    let because = std::error::Error::source(&error).map_or_default(|cause| format!(": {cause}"));
    let message = sentence(format!("{error}{because}"));
    Ok(Some(Finding { severity: Severity::Warning, subject: path.display().to_string(), message }))
}
