//! Reports an import of an older dump that has not ended.

use strongroom_proto::operators::v1::SourceRow;

use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::finding::Finding;

const IMPORT_UNFINISHED: &str = "import_unfinished";

/// The finding for a source of dumps whose snapshots are not in the order of their dates.
pub(super) fn finding(coordinator: &mut Coordinator, row: &SourceRow) -> Option<Finding> {
    // Not every role may read a source's retention.
    let subject = row.is_imported.then(|| coordinator.subject(row))?.ok()?;
    let (forgotten, name) = (subject.state.deletions.tombstones().forgotten, rows::name(row));
    let is_ordered =
        subject.history.iter().filter(|it| !forgotten.contains(it.sequence)).is_sorted_by_key(|it| it.taken);
    let what = "an older dump is being added, or that was interrupted, so its snapshots are out of order";
    let next = format!("Unless the import is running, repeat it: strongroom import FILE --source {name}");
    (!is_ordered).then(|| Finding::attention(IMPORT_UNFINISHED, format!("source {name}"), what, next))
}
