//! Explains a restore that met damage.

use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::ManifestHead;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::SnapshotRow;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::is_damaged;
use crate::installation::damage::check;
use crate::read::reader::SnapshotReader;

/// What a check has shown about a snapshot that could not be read.
pub(crate) enum Diagnosis {
    /// The failure is not about damage, or the copies were not checked.
    Unknown,
    /// A reachable depot has an intact copy.
    HasIntactCopy,
    /// No depot has one. The text says what the operator can do.
    Damaged(String),
}

impl Diagnosis {
    /// Has the copies checked if a failure to read a snapshot is about damage.
    pub(crate) fn of(client: &Client, reader: &SnapshotReader, head: &ManifestHead, failure: &Failure) -> Self {
        if failure.code() != Code::Damaged || !reader.is_managed() || !check(client, head.source) {
            return Self::Unknown;
        }
        let rows = Coordinator::look(client).and_then(|mut it| it.snapshots(&head.source.to_string()));
        match Self::of_rows(&rows.unwrap_or_default(), head.snapshot, &reader.manifests().name(head.source)) {
            // A stopped room reads only its own depot.
            Self::HasIntactCopy if !reader.is_replica() => Self::Unknown,
            diagnosis => diagnosis,
        }
    }

    fn of_rows(rows: &[SnapshotRow], snapshot: SnapshotId, source: &str) -> Self {
        let Some(own) = rows.iter().find(|it| it.snapshot == snapshot.to_string()) else { return Self::Unknown };
        if !is_damaged(own) {
            return if own.places.is_empty() { Self::Unknown } else { Self::HasIntactCopy };
        }
        let earlier = rows.iter().filter(|it| it.sequence < own.sequence && it.is_complete && !it.places.is_empty());
        let earlier = earlier.max_by_key(|it| it.sequence).map(|it| text::short(&it.snapshot));
        let earlier = earlier.map_or_default(|id| format!(" The newest intact one before it is {id}."));
        Self::Damaged(format!(
            "No depot has an intact copy of this snapshot.{earlier} Choose another one by its id (strongroom snapshots \
             {source}), because `latest` may soon be a new full backup. Single classes and records may still restore."
        ))
    }

    /// The failure with the advice that follows from this.
    pub(crate) fn advise(self, failure: Failure) -> Failure {
        match self {
            Self::Unknown => failure,
            Self::HasIntactCopy => {
                failure.advise("The depots have checked their copies. Run the command again to read an intact one.")
            }
            Self::Damaged(next) => failure.advise(next),
        }
    }
}
