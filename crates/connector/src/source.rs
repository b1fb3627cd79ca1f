//! The traits for sources, the systems that are backed up.
//!
//! A source provides one consistent view: classes whose rows are read in parts, in any order and on several threads,
//! and native blobs that restore the rest (DDL, sequences, grants). It never writes to the system, never waits
//! indefinitely for a lock, and never returns a row from outside the view. It reports anything that it can't capture as
//! a finding.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, DynamicValue, Encoded, KeyError, RecordEncoder};

use crate::changes::{ChangeTracker, RowVersion};
use crate::profile::AppliedProfile;

/// Takes in one encoded row.
pub type RowConsumer<'a> = dyn FnMut(&Encoded<'_>) -> Result<(), SourceError> + 'a;

/// Where a source puts the rows of one class, cell by cell in the order of the schema's columns.
pub struct RowWriter<'a> {
    ids: IdFunctions,
    encoder: RecordEncoder,
    consume: &'a mut RowConsumer<'a>,
    rows: u64,
    version: Option<&'a Cell<Option<RowVersion>>>,
}

impl<'a> RowWriter<'a> {
    /// A writer for the rows of a class.
    pub fn new(ids: IdFunctions, schema: &ClassSchema, consume: &'a mut RowConsumer<'a>) -> Self {
        Self { encoder: RecordEncoder::new(ids.clone(), schema), ids, consume, rows: 0, version: None }
    }

    /// Publishes each row's version in `cell`, where the consumer reads it.
    #[must_use]
    pub const fn with_version_cell(mut self, cell: Option<&'a Cell<Option<RowVersion>>>) -> Self {
        self.version = cell;
        self
    }

    /// Where versions are published, for a view that passes rows through a writer of its own.
    pub const fn version_cell(&self) -> Option<&'a Cell<Option<RowVersion>>> {
        self.version
    }

    /// Whether the consumer uses versions. If it does not, the source need not read them.
    pub const fn wants_versions(&self) -> bool {
        self.version.is_some()
    }

    /// Sets the version of the rows that end from now on. A row without one is read again by the next backup.
    #[inline]
    pub fn set_version(&mut self, version: Option<RowVersion>) {
        if let Some(cell) = self.version {
            cell.set(version);
        }
    }

    /// Starts a row.
    #[inline]
    pub fn begin(&mut self) {
        self.encoder.begin();
    }

    /// Adds the `index`-th column's value as the source's text. NULLs are not added.
    #[inline]
    pub fn text(&mut self, index: usize, text: &[u8]) {
        self.encoder.text(index, text);
    }

    /// Adds a value in the form that its column's codec gives its text.
    #[inline]
    pub fn canonical(&mut self, index: usize, bytes: &[u8]) {
        self.encoder.canonical(index, bytes);
    }

    /// Adds a value that carries its own storage class.
    #[inline]
    pub fn dynamic(&mut self, index: usize, value: DynamicValue<'_>) {
        self.encoder.dynamic(index, value);
    }

    /// Ends the row and hands it on.
    #[inline]
    pub fn end(&mut self) -> Result<(), SourceError> {
        let encoded = self.encoder.finish()?;
        self.rows += 1;
        (self.consume)(&encoded)
    }

    /// Hands on a row that is encoded already.
    pub fn forward(&mut self, encoded: &Encoded<'_>) -> Result<(), SourceError> {
        self.rows += 1;
        (self.consume)(encoded)
    }

    /// The source's id functions, for sources whose records depend on its key.
    pub const fn ids(&self) -> &IdFunctions {
        &self.ids
    }

    /// Rows ended so far.
    pub const fn rows(&self) -> u64 {
        self.rows
    }
}

/// What the caller asks of a capture.
#[derive(Clone, Debug, Default)]
pub struct CaptureOptions {
    /// Schemas of the preceding snapshot by class name, whose column ids are kept.
    pub earlier: BTreeMap<String, ClassSchema>,
    /// Connections that read side by side.
    pub readers: usize,
    /// Do not ask for blobs beside the catalog fingerprint and sequences: the caller compares, and restores nothing.
    pub records_only: bool,
    /// The records are compared with those of `earlier`, so nothing is captured that its schemas left out.
    pub is_comparison: bool,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Informational.
    Info,
    /// Needs attention.
    Warning,
    /// The capture lacks something: the snapshot is incomplete.
    Incomplete,
}

/// A finding about a source or a capture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// The affected object, as the source names it.
    pub subject: String,
    /// What was found, in a sentence.
    pub message: String,
}

impl Finding {
    /// A finding of severity [`Severity::Info`].
    pub fn note(subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self { severity: Severity::Info, subject: subject.into(), message: message.into() }
    }

    /// A finding of severity [`Severity::Incomplete`].
    pub fn incomplete(subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self { severity: Severity::Incomplete, subject: subject.into(), message: message.into() }
    }

    /// A finding of severity [`Severity::Warning`].
    pub fn warning(subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, subject: subject.into(), message: message.into() }
    }
}

/// One class of a cut.
#[derive(Clone, Debug)]
pub struct SourceClass {
    /// Its schema, with the column ids of the preceding snapshot where there was one.
    pub schema: ClassSchema,
    /// Parts in which it can be read side by side, at least one.
    pub parts: usize,
    /// Rows, as the engine's statistics guess.
    pub records_estimate: u64,
    /// Bytes, as the engine's statistics guess.
    pub bytes_estimate: u64,
    /// Why it is listed but not captured, if so.
    pub skipped: Option<String>,
}

/// What is known of a cut as a whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceMetadata {
    /// The engine, for example `postgresql`.
    pub engine: String,
    /// Its version as it states it.
    pub engine_version: String,
    /// The name of the database or file.
    pub database: String,
    /// Where the cut lies in the engine's own order, for example `lsn`, `xmin`, `timeline`, `system_identifier`.
    pub position: BTreeMap<String, String>,
    /// Encoding, collation, and other settings a restore must meet.
    pub settings: BTreeMap<String, String>,
    /// Findings of planning.
    pub findings: Vec<Finding>,
    /// Whether its parts are of different moments, from the opening of the cut until all is read.
    pub is_spread: bool,
}

/// A blob that restores natively what records do not hold.
#[derive(Clone, Debug)]
pub struct NativeBlob {
    /// What it is: `ddl-before`, `ddl-after`, `sequences`, `fingerprint`, …
    pub role: String,
    /// Its content.
    pub content: Vec<u8>,
}

/// What one part of a class gave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartRead {
    /// Rows handed on.
    pub captured: u64,
    /// Rows that the engine says it sent, where it says so.
    pub expected: Option<u64>,
    /// Bytes read from the engine.
    pub bytes: u64,
}

/// Looks at the rows of one part while they are captured.
pub trait RowTap {
    /// Takes a look at one canonical record. Called for every row, so it must be quick.
    fn see(&mut self, record: &[u8]);

    /// The part is read to its end.
    fn end(self: Box<Self>);
}

/// One class of the preceding snapshot, for a source that can ask its server what has changed since.
pub struct PreviousClass<'a> {
    /// The [`SourceMetadata::position`] of that snapshot, which is complete.
    pub position: &'a BTreeMap<String, String>,
    /// Reads the class's records from the agent's cache, which may lack some. Its schema is that of the class now.
    pub records: &'a dyn Fn(&mut FeedVisitor<'_>) -> Result<(), SourceError>,
}

/// What a source shows of itself while nothing of it is captured.
#[derive(Debug)]
pub struct Inspection {
    /// What a cut would say of itself now.
    pub facts: SourceMetadata,
    /// The classes, in the order of their names.
    pub classes: Vec<SourceClass>,
    /// What the profile in use says of them, if there is one.
    pub profile: Option<Arc<AppliedProfile>>,
    /// The product that the classes look like, whether or not there is a profile for it.
    pub product: Option<String>,
    /// Each reason for which a capture would be refused as things are now.
    pub refusals: Vec<SourceError>,
}

/// A system that can be captured.
pub trait Source: Send + Sync {
    /// Opens one consistent cut.
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError>;

    /// Looks at the source. A source whose cuts lock something, or are refused for reasons that a person wants to see all
    /// at once, looks in another way than this one, which opens a cut and closes it again.
    fn inspect(&self) -> Result<Inspection, SourceError> {
        let cut = self.open(&CaptureOptions { readers: 1, records_only: true, ..CaptureOptions::default() })?;
        let (mut facts, classes, profile) =
            (cut.facts().clone(), cut.classes().to_vec(), cut.profile().map(Arc::clone));
        facts.findings.extend(cut.close()?);
        Ok(Inspection { facts, classes, profile, product: None, refusals: Vec::new() })
    }
}

/// One consistent cut of a source. Reading is from several threads at once.
pub trait ConsistentView: Send + Sync {
    /// Facts about the cut.
    fn facts(&self) -> &SourceMetadata;

    /// The classes, in the order of their names.
    fn classes(&self) -> &[SourceClass];

    /// Reads one part of a class to its end. `lane` is below [`CaptureOptions::readers`] and names the connection to
    /// use; a lane is used by one thread at a time.
    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError>;

    /// What finds the changed rows without reading the others, if the source can.
    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        None
    }

    /// Whether [`Self::read_since`] is worth calling.
    fn is_incremental(&self) -> bool {
        false
    }

    /// Writes all rows of a class that has one part, taking the unchanged ones from `previous`. `None` means that no row
    /// was written, and that the class must be read in full.
    fn read_since(
        &self,
        _class: usize,
        _previous: &PreviousClass<'_>,
        _rows: &mut RowWriter<'_>,
    ) -> Result<Option<PartRead>, SourceError> {
        Ok(None)
    }

    /// The blobs that restore the rest natively, `fingerprint` (the catalog fingerprint) among them.
    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError>;

    /// The columns of a class in which the engine may reject NULL although they are nullable, as under a check
    /// constraint. `None` if a restore needs every column, as one that overwrites records in place does.
    fn constrained_columns(&self, _class: &ClassSchema) -> Result<Option<Vec<String>>, SourceError> {
        Ok(None)
    }

    /// What wants to look at the rows of a class; asked for once a part. A part that is read again is looked at again.
    fn tap(&self, _class: usize) -> Option<Box<dyn RowTap + '_>> {
        None
    }

    /// What the profile in use says of the cut, if there is one.
    fn profile(&self) -> Option<&Arc<AppliedProfile>> {
        None
    }

    /// Whether the cut must be given up, for example because others queue behind its locks. Asked now and then.
    fn check(&self) -> Result<(), SourceError> {
        Ok(())
    }

    /// Ends the cut and frees what it held. Findings made since the opening are returned.
    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }
}

/// A source that could not be captured.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The engine or the way to it failed; the code says how.
    #[error("{subject}: {message}")]
    Engine {
        /// What kind of failure.
        code: Code,
        /// The source, class or statement.
        subject: String,
        /// What happened.
        message: String,
        /// The engine's own error.
        #[source]
        source: Option<Box<dyn std::error::Error + Send + Sync>>,
    },
    /// A row has no usable key.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The engine of the backup stopped: its own error is reported elsewhere.
    #[error("reading was stopped")]
    Stopped,
}

/// The next step for one failure. It travels in the error's chain of sources, so that every wrapper passes it on.
#[derive(Debug, thiserror::Error)]
#[error("{next}")]
pub struct Advice {
    /// What to do.
    pub next: String,
    #[source]
    cause: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// Marks a failure that concerns one class only.
#[derive(Debug, thiserror::Error)]
#[error("the class can't be read")]
struct ClassOnly(#[source] Option<Box<dyn std::error::Error + Send + Sync>>);

impl SourceError {
    /// Marks a failure of [`ConsistentView::read`] that concerns this class only, such as a corrupt page. A backup then
    /// drops the rows that it has of the class, names it, and captures the others. The view and the connection must
    /// still be usable.
    #[must_use]
    pub fn class_only(self) -> Self {
        match self {
            Self::Engine { code, subject, message, source } => {
                Self::Engine { code, subject, message, source: Some(Box::new(ClassOnly(source))) }
            }
            other => other,
        }
    }

    /// For a failure marked by [`Self::class_only`], its message and its causes in one line.
    pub fn class_failure(&self) -> Option<String> {
        let Self::Engine { message, .. } = self else { return None };
        let causes = std::iter::successors(std::error::Error::source(self), |cause| cause.source());
        let (mut text, mut is_marked) = (message.clone(), false);
        for cause in causes {
            if cause.is::<ClassOnly>() {
                is_marked = true;
            } else if !cause.is::<Advice>() && !text.contains(&cause.to_string()) {
                text = format!("{text}: {cause}");
            }
        }
        is_marked.then_some(text)
    }

    /// An engine's failure without an inner error.
    pub fn engine(code: Code, subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Engine { code, subject: subject.into(), message: message.into(), source: None }
    }

    /// The same failure with the next step that suits it better than the one of its code.
    #[must_use]
    pub fn advise(self, next: impl Into<String>) -> Self {
        match self {
            Self::Engine { code, subject, message, source } => {
                let source = Some(Box::new(Advice { next: next.into(), cause: source }) as _);
                Self::Engine { code, subject, message, source }
            }
            other => other,
        }
    }

    /// Names the class or object that the failure is about, before where it happened.
    #[must_use]
    pub fn about(self, object: &str) -> Self {
        match self {
            Self::Engine { code, subject, message, source } => {
                Self::Engine { code, subject: format!("{object} in {subject}"), message, source }
            }
            other => other,
        }
    }

    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Engine { code, .. } => *code,
            Self::Key(_) => Code::SourceUnsupported,
            Self::Stopped => Code::Interrupted,
        }
    }
}

/// One record on its way into a target.
pub struct FeedRecord<'a> {
    /// The canonical record; cells in blobs have their content in `large`, in the order of the cells.
    pub record: &'a [u8],
    /// Contents of the cells that refer to blobs.
    pub large: &'a [Vec<u8>],
}

/// Receives records.
pub type FeedVisitor<'a> = dyn FnMut(&FeedRecord<'_>) -> Result<(), SourceError> + 'a;
