//! The finding about a depot whose scrub has found damage that is not repaired.

use strongroom_proto::operators::v1::DepotRow;

use super::findings::Finding;
use crate::forecast::Forecast;
use crate::text::plural;

pub(super) fn finding(depot: &DepotRow, forecast: &Forecast) -> Option<Finding> {
    let files = forecast.depot(&depot.depot).map(|it| it.damaged_files).filter(|files| *files > 0)?;
    let what = format!(
        "it has {} that no other depot has replaced, so its copies of some snapshots can't be restored",
        plural(files, "corrupt or missing file", "corrupt or missing files")
    );
    let next = "Find the affected sources with `strongroom verify --read-data`, and start a new chain for each: \
                strongroom backup SOURCE --full";
    Some(Finding::attention("depot_damaged", format!("depot {}", depot.name), what, next))
}
