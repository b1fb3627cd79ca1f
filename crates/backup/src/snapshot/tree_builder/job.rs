//! The parameters, progress, result and errors of a capture.

use std::sync::Arc;

use strongroom_connector::source::{ConsistentView, PartRead, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{ClassId, ClassRoot, SchemaDigest};
use strongroom_core::tree::params::{Top, TreeParams};

use super::build::BuildError;
use super::merge::Counters;
use super::output::OutputError;
use crate::snapshot::cache::{Index, IndexTag, SnapshotCache};
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::{SpillArea, SpillError};

/// What a capture is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Everything new is stored.
    Store,
    /// Only roots and numbers are wanted: nothing is stored, and the cache stays as it is.
    Compare,
}

/// What is known of a class before the capture.
#[derive(Clone, Debug)]
pub struct ClassBase {
    /// The class.
    pub class: ClassId,
    /// The parameters that its tree keeps; nothing for a class that is first seen.
    pub params: Option<TreeParams>,
    /// The committed root and schema digest that the index must reproduce to be used.
    pub committed: Option<(ClassRoot, SchemaDigest)>,
}

/// Everything that a capture needs.
pub struct CaptureJob<'a> {
    /// The id functions of the source.
    pub ids: &'a IdFunctions,
    /// The cut to read.
    pub cut: &'a dyn ConsistentView,
    /// For each class of the cut, what is known of it.
    pub bases: &'a [ClassBase],
    /// Lanes that read.
    pub lanes: usize,
    /// What for.
    pub mode: Mode,
    /// The cache, if there is one to be used.
    pub index: Option<&'a Index>,
    /// Its image.
    pub image: Option<&'a SnapshotCache>,
    /// Where spills go.
    pub spool: &'a Arc<SpillArea>,
    /// Counters to keep.
    pub progress: &'a Progress,
}

/// What became of one class.
#[derive(Clone, Debug)]
pub struct ClassOutcome {
    /// The class.
    pub class: ClassId,
    /// Its root.
    pub root: ClassRoot,
    /// Its schema's digest.
    pub schema: SchemaDigest,
    /// Its tree's parameters.
    pub params: TreeParams,
    /// Its top.
    pub top: Option<Top>,
    /// What became of its records.
    pub tally: Counters,
    /// What was read.
    pub read: PartRead,
    /// Bytes of its records.
    pub record_bytes: u64,
    /// Whether the cache could be used.
    pub incremental: bool,
    /// Why the cache can't follow the class, if so.
    pub uncached: Option<String>,
}

/// How a class was read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClassScan {
    /// Whether only its changes were read.
    pub is_shortcut: bool,
    pub records_read: u64,
    /// Whether a record changed although its row version did not.
    pub has_unversioned_change: bool,
    /// The tag of its index file once the snapshot is committed.
    pub tag: Option<IndexTag>,
}

/// What a capture came to: one entry per class of the cut, nothing for skipped ones.
#[derive(Clone, Debug, Default)]
pub struct CaptureOutcome {
    /// By class of the cut.
    pub classes: Vec<Option<ClassOutcome>>,
    /// Whether the image did not yield what it should hold, so that the cache is better begun anew.
    pub cache_is_broken: bool,
}

/// A capture that failed.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// The source failed.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// Rows could not be sorted.
    #[error(transparent)]
    Spill(#[from] SpillError),
    /// A class could not be built.
    #[error("class {class} can't be built")]
    Build {
        /// The class's name.
        class: String,
        /// Why.
        #[source]
        source: Box<BuildError>,
    },
    /// The result can't be stored.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// Compression failed for want of memory.
    #[error("compression failed")]
    Compression(#[source] std::io::Error),
}
