//! Follows a server's transaction log, for continuous protection.
//!
//! ```text
//!   check ──► create ──► snapshot ──► follow ──► next, request_mark, acknowledge …          remove
//!               ▲            ▲                     │
//!               └─ log lost ─┴──────── gap ────────┘
//! ```
//!
//! An error is temporary: the caller follows again from its last durable position. Anything that following again would
//! not resolve is an [`Entry::Gap`].

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_core::record::ClassSchema;
use strongroom_journal::{Coverage, Entry, Gap, Position};

use crate::source::{Finding, SourceError};

/// The entry of a view's position that describes its tables for a reader, which may start after they have changed. A
/// backup passes it to [`FollowOptions::base`], and leaves it out of the manifest.
#[doc(hidden)]
pub const CATALOG_KEY: &str = "log_catalog";

/// A setting or grant that the server lacks.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct Prerequisite {
    /// What was found and what is needed. It names no class.
    pub problem: String,
    /// The statement or step that corrects it.
    pub remedy: String,
}

/// Whether a server's log can be followed.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Readiness {
    /// Everything that prevents it.
    pub missing: Vec<Prerequisite>,
    /// What will cause gaps or is not covered. The subject is the name of the class, if there is one.
    pub findings: Vec<Finding>,
}

/// Where following starts.
#[derive(Clone, Debug)]
pub struct FollowOptions {
    /// The source, which names the slot.
    pub source: SourceId,
    /// The base snapshot's [`crate::source::SourceMetadata::position`], against which the reader checks the server's
    /// identity and catalog. Transactions that this snapshot contains are skipped, even those that would cause a gap.
    pub base: BTreeMap<String, String>,
    /// The schemas of the classes that the base snapshot captured, by name. Changes to other classes are dropped.
    pub schemas: BTreeMap<String, ClassSchema>,
    /// The position of the last durable commit or mark, which is at least the last acknowledged one. No transaction is
    /// returned twice. With `None`, the reader starts at the base snapshot, and the caller guarantees that this was taken
    /// after [`TransactionLog::create`] and after the last acknowledgement.
    pub resume: Option<Position>,
}

/// What a reader knows about the history that it has read. The caller saves it with the journal, and keeps it across
/// snapshots until the next [`TransactionLog::create`]. The default value knows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Bookmark {
    /// The entries that a snapshot's position has if it was taken from the same server and history.
    pub place: BTreeMap<String, String>,
    /// What the connector needs to recognise the transactions that it has returned, such as the last commit.
    pub evidence: BTreeMap<String, String>,
}

impl Bookmark {
    /// Whether a snapshot with this position may be compared with the transactions that were read.
    pub fn matches(&self, position: &BTreeMap<String, String>) -> bool {
        self.place.iter().all(|(key, value)| position.get(key) == Some(value))
    }
}

/// Which of the transactions that were read the present server lacks, as after a failover to a lagging replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Divergence {
    /// Those whose [`strongroom_journal::Commit::position`] is higher than this.
    After(Position),
    /// The last so many.
    Last(u64),
}

/// The result of [`TransactionLog::follow`].
pub enum Following {
    /// The log is being read.
    Reader(Box<dyn LogReader>),
    /// The log can't continue this base snapshot.
    Gap(Gap),
}

/// The transaction log of one database. Each method opens its own connection, and none waits indefinitely.
pub trait TransactionLog: Send + Sync {
    /// Checks the server's settings and the user's grants, without changing anything.
    fn check(&self, source: SourceId) -> Result<Readiness, SourceError>;

    /// What the server and the login lack, before the database has been restored there.
    #[doc(hidden)]
    fn check_server(&self, _source: SourceId) -> Result<Vec<Prerequisite>, SourceError> {
        Ok(Vec::new())
    }

    /// Makes the server retain its log from now on. It replaces the source's slot if there is one.
    fn create(&self, source: SourceId) -> Result<(), SourceError>;

    /// As [`Self::create`], but waits for as long as the server needs. About once a second, `waiting` receives what it
    /// waits for, and returns whether to go on.
    fn create_waiting(
        &self,
        source: SourceId,
        _waiting: &mut dyn FnMut(SourceError) -> bool,
    ) -> Result<(), SourceError> {
        self.create(source)
    }

    /// Starts reading.
    fn follow(&self, options: &FollowOptions) -> Result<Following, SourceError>;

    /// As [`Self::follow`], and returns a gap before any mark unless the server has the history of the bookmark.
    fn follow_from(&self, options: &FollowOptions, _bookmark: &Bookmark) -> Result<Following, SourceError> {
        self.follow(options)
    }

    /// Compares the history of a bookmark with that of the server to which the URL leads now. `None` if that server has
    /// all of it, or if the two can't be related.
    fn divergence(&self, _bookmark: &Bookmark) -> Result<Option<Divergence>, SourceError> {
        Ok(None)
    }

    /// Drops the source's slots on the URL's other servers, which a switchover leaves behind.
    fn remove_elsewhere(&self, _source: SourceId) -> Result<(), SourceError> {
        Ok(())
    }

    /// Drops the source's slot, if there is one.
    fn remove(&self, source: SourceId) -> Result<(), SourceError>;

    /// The same for a source that has moved, except on a server where its new agent reads the slot.
    #[doc(hidden)]
    fn remove_after_move(&self, source: SourceId) -> Result<(), SourceError> {
        self.remove(source)
    }
}

/// A connection that streams committed transactions in commit order.
pub trait LogReader: Send {
    /// What the log leaves out of the base snapshot's classes.
    fn coverage(&self) -> Coverage;

    /// Returns the next entry, or `None` if there is none within about `timeout`.
    ///
    /// It returns no [`Entry::Start`]. A transaction without changes stands for a change of the catalog that the rows still
    /// fit. It must not be called after a gap or an error, either of which can interrupt a transaction.
    fn next(&mut self, timeout: Duration) -> Result<Option<Entry>, SourceError>;

    /// Notes the server's time and the end of its log, and replaces any pending request.
    ///
    /// Once [`Self::next`] has returned every transaction that was committed before this call, it samples the sequences,
    /// and returns an [`Entry::Mark`]. This also happens on an idle server. A mark that precedes a gap needs no request.
    fn request_mark(&mut self) -> Result<(), SourceError>;

    /// Describes the history up to the last commit or mark that [`Self::next`] has returned.
    fn bookmark(&self) -> Bookmark {
        Bookmark::default()
    }

    /// Lets the server discard its log up to the position of a commit or mark that is durable.
    fn acknowledge(&mut self, position: Position) -> Result<(), SourceError>;
}
