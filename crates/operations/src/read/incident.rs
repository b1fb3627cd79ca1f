//! Explains a change by class, field, author and time, and lets a person select parts of it for a revert.

pub mod changes;
#[doc(hidden)]
pub mod events;
mod groups;
pub mod selection;
pub mod usual;

use strongroom_backup::capture::comparison::{Anomaly, Comparison};
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::Failure;

pub use groups::ChangeGroup;

use crate::Client;
use crate::read::browse::listing;
use crate::read::reader::SelectedSnapshot;
use crate::read::upload_route::UploadRoute;
use crate::read::vocabulary::field_label;

/// Why a snapshot is suspect.
#[non_exhaustive]
pub struct Incident {
    /// Its unusual changes, with labels for their classes and fields.
    pub anomalies: Vec<Anomaly>,
    /// The snapshot that it was compared with, if that is still kept.
    pub previous: Option<SnapshotId>,
}

/// Reads what the backup found.
pub fn read(selected: &SelectedSnapshot) -> Result<Incident, Failure> {
    let Comparison { mut anomalies, previous, .. } = Comparison::of(&selected.snapshot.body).unwrap_or_default();
    let labels = listing::labels(selected)?;
    for anomaly in &mut anomalies {
        anomaly.field = anomaly.field.as_deref().map(field_label);
        anomaly.class = labels.many(&anomaly.class);
        anomaly.label = None;
    }
    Ok(Incident {
        anomalies,
        previous: previous.filter(|it| selected.reader.manifests().select(&it.to_string()).is_ok()),
    })
}

/// Why the changes of a snapshot's source can't be reverted, if they can't.
pub fn revert_obstacle(client: &Client, selected: &SelectedSnapshot) -> Option<&'static str> {
    let body = &selected.snapshot.body;
    if strongroom_backup::snapshot::masking::is_masked(body) {
        Some("Its snapshots are masked, so they don't have the original values.")
    } else if UploadRoute::of(client, &body.engine).is_some() {
        Some(
            "Strongroom can't write to this product. `strongroom status` shows how to export the records for its upload wizard.",
        )
    } else {
        (body.engine == "files").then_some("Files are restored as a whole snapshot.")
    }
}
