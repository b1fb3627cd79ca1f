//! Has depots check their copies when a reader meets damage. The depots' own results decide what stops counting.

use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::ManifestHead;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{RequestCheck, SnapshotRow};

use crate::coordinator::Coordinator;
use crate::failure::Failure;
use crate::reader::SnapshotReader;
use crate::remote::POLL_INTERVAL;
use crate::room::locks::is_read_only;
use crate::room::manifests::Manifests;
use crate::schedule::read_source;
use crate::{Client, notify, text};

/// Whether every copy of a snapshot needs a corrupt or missing file.
pub(crate) const fn is_damaged(row: &SnapshotRow) -> bool {
    !row.damaged_places.is_empty() && row.places.is_empty() && row.unreachable_places.is_empty()
}

/// Has all copies of a source read in full, and returns whether the results are recorded. A failure is only a warning.
pub(crate) fn check(client: &Client, source: SourceId) -> bool {
    let checked = if client.is_cluster() {
        request_and_wait(client, source)
    } else {
        client.room().and_then(|room| room.check_copy(source)).inspect(|_| notify::check_stopped_room(client))
    };
    checked.unwrap_or_else(|failure| {
        if !is_read_only(&failure) {
            client.warn(failure.chain().join(": "));
        }
        false
    })
}

/// Has the copies checked again if a snapshot that was just restored is listed as damaged: its files may have come back.
pub(crate) fn recheck_if_listed(client: &Client, source: SourceId, snapshot: SnapshotId) {
    let rows = Coordinator::look(client).and_then(|mut it| it.snapshots(&source.to_string())).unwrap_or_default();
    if rows.iter().any(|row| is_damaged(row) && row.snapshot == snapshot.to_string()) {
        check(client, source);
    }
}

fn request_and_wait(client: &Client, source: SourceId) -> Result<bool, Failure> {
    let mut coordinator = Coordinator::open(&client.clone().without_totp())?;
    let request = Command::RequestCheck(RequestCheck { source: source.0.to_vec() });
    coordinator.execute(request, "the depots were not asked to check their copies")?;
    let deadline = client.clock.monotonic().plus(client.location.timeout);
    loop {
        let checking = read_source(&mut coordinator, &source.to_string())?.0.damage.unwrap_or_default().checking;
        if checking.is_empty() {
            return Ok(true);
        }
        if client.clock.monotonic() >= deadline {
            client.warn(format!(
                "the copies in {} are still being checked; `strongroom status` will show the result",
                checking.join(", ")
            ));
            return Ok(false);
        }
        coordinator.pause(POLL_INTERVAL);
    }
}

/// Warns if a stopped room's depot has lost a source's newest manifest, because `latest` then selects an earlier snapshot.
pub(crate) fn warn_if_newest_is_lost(client: &Client, manifests: &Manifests, source: SourceId) {
    let Some(&(snapshot, sequence)) = manifests.committed.get(&source) else { return };
    let is_recorded = manifests.damaged.contains(&(source, sequence));
    let was_stored = is_recorded || manifests.is_protected(snapshot);
    if was_stored && manifests.heads().of_source(source).all(|it| it.head().sequence < sequence) {
        let (id, name) = (text::short(snapshot), manifests.name(source));
        client.warn(format!(
            "the manifest of {id}, the newest snapshot of {name}, is corrupt or missing: using earlier snapshots"
        ));
        if !is_recorded {
            check(client, source);
        }
    }
}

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
        let is_in_depot = matches!(reader, SnapshotReader::Room { .. } | SnapshotReader::Cluster { .. });
        if failure.code() != Code::Damaged || !is_in_depot || !check(client, head.source) {
            return Self::Unknown;
        }
        let rows = Coordinator::look(client).and_then(|mut it| it.snapshots(&head.source.to_string()));
        match Self::of_rows(&rows.unwrap_or_default(), head.snapshot, &reader.manifests().name(head.source)) {
            // A stopped room reads only its own depot.
            Self::HasIntactCopy if !client.is_cluster() => Self::Unknown,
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
        let earlier = earlier.map(|id| format!(" The newest intact one before it is {id}.")).unwrap_or_default();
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
