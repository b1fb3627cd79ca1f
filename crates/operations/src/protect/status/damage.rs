//! The findings about corrupt and missing files in depots.

use strongroom_model::text::plural;
use strongroom_proto::operators::v1::{DepotRow, SourceRow};

use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::rows;
use crate::installation::finding::Finding;

/// The kind of finding for a source whose newest snapshot has no intact copy.
pub const NEWEST_DAMAGED: &str = "newest_snapshot_damaged";
/// The kind of finding for a source with snapshots that no depot has any more.
pub(crate) const SNAPSHOTS_LOST: &str = "snapshots_lost";

pub(super) fn of_source(row: &SourceRow, is_room: bool) -> Vec<Finding> {
    let Some(damage) = &row.damage else { return Vec::new() };
    let (name, depots) = (rows::name(row), damage.depots.join(", "));
    let finding = |kind, what: String, next: String| Finding::attention(kind, format!("source {name}"), what, next);
    let (cause, mut findings) = (format!("files in depot {depots} are corrupt or missing"), Vec::new());
    if damage.is_newest_unrestorable {
        let when =
            if is_room { "The next backup is a full one" } else { "A full backup starts when its schedule allows" };
        let what = format!("its newest snapshot is damaged and can't be restored: {cause}");
        findings.push(finding(NEWEST_DAMAGED, what, format!("{when}. To take it now: strongroom backup {name}")));
    } else if damage.unrestorable > 0 {
        let count = plural(damage.unrestorable, "earlier snapshot is", "earlier snapshots are");
        let next = format!(
            "Check that disk. If you have the files elsewhere, put them back and run `strongroom verify`. Otherwise: \
             strongroom forget {name} --damaged"
        );
        findings.push(finding("snapshots_damaged", format!("{count} damaged and can't be restored: {cause}"), next));
    }
    if damage.degraded > 0 {
        let what =
            format!("{} too few intact copies: {cause}", plural(damage.degraded, "snapshot has", "snapshots have"));
        let next = "The depot repairs them from another one. If this lasts, check its disk and its log.";
        findings.push(finding("copy_damaged", what, next.to_owned()));
    }
    findings
}

/// The finding for a source whose retained snapshots have no copy since a depot was lost.
pub(super) fn of_lost_snapshots(row: &SourceRow) -> Option<Finding> {
    let (name, count) = (rows::name(row), plural(row.lost_snapshots, "snapshot", "snapshots"));
    let what = format!("{count} can't be restored: the only copies were in a depot that is lost or removed");
    let next = format!(
        "If that depot is marked lost and still has its files, run `strongroom depot activate DEPOT`; `strongroom rescue` \
         reads those of a removed one. Otherwise: strongroom forget {name} --damaged"
    );
    (row.lost_snapshots > 0).then(|| Finding::attention(SNAPSHOTS_LOST, format!("source {name}"), what, next))
}

/// The finding for damage that no source's finding covers, such as that of a keyring or of a removed source.
pub(super) fn of_depot(depot: &DepotRow, forecast: &Forecast) -> Option<Finding> {
    let files = forecast.depot(&depot.depot).map(|it| it.damaged_files).filter(|files| *files > 0)?;
    let what = format!("its scrub has found {} that it can't read or repair", plural(files, "file", "files"));
    let next = "Its log names them. Find the affected sources with `strongroom verify --read-data`, and start a new chain \
                for each: strongroom backup SOURCE --full";
    Some(Finding::attention("depot_damaged", format!("depot {}", depot.name), what, next))
}

/// Removes the findings that a damaged newest snapshot explains, because their advice would mislead.
pub(super) fn drop_symptoms(findings: &mut Vec<Finding>) {
    let damaged: Vec<String> =
        findings.iter().filter(|it| it.kind == NEWEST_DAMAGED).map(|it| it.about.clone()).collect();
    findings.retain(|it| !(matches!(it.kind, "never_protected" | "unprotected") && damaged.contains(&it.about)));
}
