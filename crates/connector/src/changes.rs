//! Lets a backup read only the rows that changed since the previous snapshot.
//!
//! Values always come from the consistent view. A [`ChangeTracker`] only decides which rows need not be read, and
//! answers [`ClassChanges::ReadAll`] whenever it is in doubt. A periodic full scan audits its answers.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use strongroom_core::error::Code;

use crate::source::{PartRead, RowWriter, SourceError};

/// Identifies the content of a row without reading it. Several records may share one, as the pieces of a file do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowVersion {
    /// Where the row is, such as its page number or a hash of its path. Large classes are compared in ranges of it.
    pub location: u32,
    /// Distinguishes the rows at a location, and changes whenever a row's content does.
    pub revision: u64,
}

/// What the agent's cache recorded for the previous snapshot.
#[derive(Clone, Copy, Debug)]
pub struct Baseline<'a> {
    /// That view's [`crate::source::SourceMetadata::position`].
    pub position: &'a BTreeMap<String, String>,
    /// That view's [`ChangeTracker::stamp`] of the class.
    pub stamp: &'a Stamp,
}

/// Named values that a tracker needs again at the next backup, such as a table's file or a hash of the catalog.
pub type Stamp = BTreeMap<String, String>;

/// How the changes of one class are found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClassChanges {
    /// No row changed, and nothing is read.
    Unchanged,
    /// By [`ChangeTracker::read_versions`].
    ByVersion,
    /// By [`ChangeTracker::read_keys`].
    ByKey,
    /// By a full scan. The reason is a clause that does not name the class, such as "the server was restarted".
    ReadAll(String),
}

/// Finds the rows of a consistent view that changed since the previous snapshot.
///
/// An audit calls a `read_` method and then reads the same class in full, so reading must not consume any state.
pub trait ChangeTracker: Send + Sync {
    /// The method's name in manifests and output, such as `row_versions`.
    fn method(&self) -> &'static str;

    /// The interval between the full scans that audit the method.
    fn audit_interval(&self) -> Duration;

    /// What [`Self::plan`] will need to know about the class at the next backup. It is stored only in the agent's cache.
    fn stamp(&self, _class: usize) -> Stamp {
        Stamp::new()
    }

    /// Decides how a class is read. It is called from one thread before any row is read, with the same position for all
    /// classes, and only for classes that the previous snapshot has completely and with the same schema.
    fn plan(&self, class: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError>;

    /// Passes the version of every row in `locations` to `keep`, fastest in ascending order. If that returns true, the
    /// previous snapshot's records of this version are kept. Otherwise the row must be written, after
    /// [`RowWriter::set_version`]. Records that are not kept are removed. The result counts only the written rows.
    fn read_versions(
        &self,
        _lane: usize,
        _class: usize,
        _locations: RangeInclusive<u32>,
        _keep: &mut dyn FnMut(RowVersion) -> bool,
        _rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        Err(SourceError::engine(Code::Internal, self.method(), "does not compare row versions"))
    }

    /// Writes the key columns of every row that may have changed to `touched`, and those of the rows that exist in the
    /// view to `rows`, once each. A record whose key is touched and has no row is removed. Touched keys may repeat, and are
    /// held in memory. The result counts only `rows`.
    fn read_keys(
        &self,
        _lane: usize,
        _class: usize,
        _touched: &mut RowWriter<'_>,
        _rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        Err(SourceError::engine(Code::Internal, self.method(), "does not list changed keys"))
    }
}
