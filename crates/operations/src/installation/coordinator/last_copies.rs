//! Finds the snapshots that become unrestorable when a depot is marked as lost or removed.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow};

use super::{Coordinator, rows};
use crate::Client;

/// The snapshots of one source that have no intact copy outside a depot.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct LastCopies {
    /// The source's name.
    pub source: String,
    /// How many of its snapshots have no intact copy in another depot.
    pub snapshots: u64,
}

/// Warns of each source whose snapshots depend on a depot, and returns them; `None` if they could not be read.
///
/// It never fails, because an operator must be able to give up a depot that is really gone.
pub fn check(client: &Client, coordinator: &mut Coordinator, depot: &DepotRow) -> Option<Vec<LastCopies>> {
    let name = &depot.name;
    let found = find(coordinator, depot)
        .inspect_err(|failure| {
            client.warn(format!("can't check whether {name} has the last copy of a snapshot: {}", failure.causes()));
        })
        .ok()?;
    for LastCopies { source, snapshots } in &found {
        let count = text::plural(*snapshots, "snapshot", "snapshots");
        client.warn(format!("no other depot has an intact copy of {count} of {source}"));
    }
    if !found.is_empty() {
        let (verb, copies) = if depot.state == "lost" { ("activate", "its copies") } else { ("drain", "other copies") };
        client.warn(format!(
            "without {name}, only `strongroom rescue` can read its copies of them. If it still has its files, start it, \
             run `strongroom depot {verb} {name}`, and wait until `strongroom snapshots` lists {copies}"
        ));
    }
    Some(found)
}

fn find(coordinator: &mut Coordinator, depot: &DepotRow) -> Result<Vec<LastCopies>, Failure> {
    let mut found = Vec::new();
    for source in coordinator.source_rows(None)? {
        let snapshots = coordinator.snapshots(&source.source)?.iter().filter(|it| depends_on(it, depot)).count();
        if snapshots > 0 {
            found.push(LastCopies { source: rows::name(&source).to_owned(), snapshots: snapshots as u64 });
        }
    }
    Ok(found)
}

/// A snapshot without any listed copy counts too, because the catalog omits those of a lost or just reactivated depot.
fn depends_on(snapshot: &SnapshotRow, depot: &DepotRow) -> bool {
    snapshot.places.iter().chain(&snapshot.unreachable_places).all(|it| *it == depot.name)
}
