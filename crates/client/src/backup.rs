//! Takes a snapshot of a source now. Backups encrypt to a public key, so they need no passphrase.

pub(crate) mod cluster;
pub(crate) mod local;

use std::path::Path;

use serde::Serialize;
use strongroom_backup::summary::{BackupDetails, BackupTotals};
use strongroom_connector::source::Finding;
use strongroom_core::id::RunId;

use crate::failure::Failure;
use crate::list::IntervalShown;
use crate::{Client, profiles};

/// The backup to take.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupRequest<'a> {
    /// A source's name, or a URL, which is registered if it is new.
    pub source: &'a str,
    /// A profile for this snapshot, instead of the source's own.
    pub profile: Option<&'a str>,
    /// Tags to store with the snapshot.
    pub tags: &'a [String],
    /// A file with the password of a new source.
    pub password_file: Option<&'a Path>,
    /// Parallel connections to the source.
    pub readers: Option<usize>,
    /// Whether to start a new chain with a full snapshot.
    pub is_full: bool,
}

/// The result of a backup.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct BackupReport {
    /// The source's name.
    pub source: String,
    /// The numbers.
    #[serde(flatten)]
    pub totals: BackupTotals,
    /// The details; empty if they are encrypted and the client has no key.
    #[serde(flatten)]
    pub details: BackupDetails,
    /// How long the whole run took.
    pub duration_ms: u64,
    /// Whether the snapshot has the copies that its policy requires.
    pub protected: bool,
    /// Where it is stored.
    pub places: Vec<String>,
    /// The interval that contains the snapshot's true time; present where a daemon has measured its clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<IntervalShown>,
    /// The findings that the tracker has received already.
    #[serde(skip)]
    pub early_findings: Vec<Finding>,
}

/// Takes a snapshot, and returns when it can be read.
pub fn backup(client: &Client, request: &BackupRequest<'_>) -> Result<BackupReport, Failure> {
    if let Some(profile) = request.profile {
        // An unusable profile is refused before a new source is registered.
        profiles::choice(profile)?;
    }
    if client.is_cluster() {
        cluster::backup(client, request, client.location.timeout)
    } else {
        in_room(client, request, crate::schedule::new_run(client)?)
    }
}

/// Takes a snapshot in a stopped room, and sends the notifications that follow from it.
pub(crate) fn in_room(client: &Client, request: &BackupRequest<'_>, run: RunId) -> Result<BackupReport, Failure> {
    let report = local::backup(client, request, run, None);
    crate::notify::check_stopped_room(client);
    report
}
