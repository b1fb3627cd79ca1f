//! Checks a room's coordinator state, and compares the catalog with the room's depot and checkpoints.

use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::rows::is_in;
use strongroom_operations::installation::depots::CatalogSource;
use strongroom_repository::manifests::Signers;

use super::Check;
use super::checks::failed;
use crate::room::Room;
use crate::room::catalog::{Agreement, lost};

const CATALOGUE: &str = "catalogue";

/// Fails if the state of a stopped room's coordinator does not match its digest. A running member checks that itself.
pub(super) fn require_consistent(room: &Room) -> Result<(), Failure> {
    if room.read_coordinator()?.member().is_digest_right().attempt(|| "can't read the coordinator's state")? {
        return Ok(());
    }
    Err(Failure::new(Code::MemberUnusable, "its row counts do not match its rows")
        .advise("Move ROOM/state/coordinator elsewhere: the next command rebuilds it."))
}

/// A source of the room's agent, with the sequence number and the id of its newest committed snapshot.
pub(super) struct OwnSource {
    pub(super) name: String,
    pub(super) id: SourceId,
    newest: Option<(u64, SnapshotId)>,
}

/// Checks the depot's files, the catalog and the checkpoints. `is_replica` is true if the cluster has other depots.
pub(super) fn compare(room: &Room, coordinator: &mut Coordinator, is_replica: bool) -> Result<Vec<Check>, Failure> {
    let (mut own, active) = (Vec::new(), coordinator.sources()?);
    let keyring = room.depot().read_keyring();
    let mut signers = keyring.ok().flatten().map_or_default(|it| Signers::of_keyring(&it).known);
    for row in active.values() {
        let CatalogSource { id, name, signers: keys, snapshots, .. } = CatalogSource::read(coordinator, row)?;
        signers.insert(id, keys);
        let is_busy = coordinator.has_scheduler() && !row.running.is_empty();
        let is_elsewhere = is_replica && snapshots.first().is_some_and(|it| !is_in(it, &room.settings().site));
        if !is_busy && !is_elsewhere && row.facts.as_ref().is_some_and(|it| it.agent == room.agent().agent().0) {
            let newest = snapshots.first().and_then(|it| Some((it.sequence, it.snapshot.parse().ok()?)));
            own.push(OwnSource { name, id, newest });
        }
    }
    let depot = super::checks::depot(room, &Signers::of_sources(signers), is_replica);
    Ok([catalog(room, &own), depot, super::checkpoints::checks(room, &own)].concat())
}

fn catalog(room: &Room, sources: &[OwnSource]) -> Vec<Check> {
    let mut checks = Vec::new();
    for OwnSource { name, id, newest } in sources {
        match room.agreement(*id, *newest) {
            Ok(Agreement::Same) => {}
            Ok(Agreement::Undelivered) => checks.push(Check::warning(
                CATALOGUE,
                format!("a snapshot of {name} waits in the spool"),
                format!("Run `strongroom backup {name}`: it delivers that snapshot first."),
            )),
            Ok(Agreement::DepotAhead) => checks.push(Check::warning(
                CATALOGUE,
                format!("the depot holds snapshots of {name} that are not committed"),
                format!("Run `strongroom backup {name}`: it commits them first."),
            )),
            Ok(Agreement::DepotLacks(snapshot)) => checks.push(failed(CATALOGUE, &lost(name, snapshot))),
            Ok(Agreement::Gap(gap)) => checks.push(failed(CATALOGUE, &gap.to_failure(name))),
            Err(failure) => checks.push(failed(CATALOGUE, &failure)),
        }
    }
    if checks.is_empty() {
        let agreed = text::plural(sources.len() as u64, "source", "sources");
        checks.push(Check::ok(CATALOGUE, format!("consistent with the depot for {agreed}")));
    }
    checks
}
