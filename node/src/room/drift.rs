//! Compares a live source with its newest snapshot, in this process.

use std::sync::Arc;

use strongroom_agent::daemon::job::JobOptions;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::agents::Drift;
use strongroom_operations::installation::coordinator::rows;
use strongroom_operations::installation::observer::Operation;

use super::backup::limiter;
use super::repository::{Output, RoomRepository};
use super::{Room, sources};

/// Compares a source of a stopped room with its newest snapshot.
pub fn in_room(client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure> {
    let room = Room::of(client)?;
    let source = sources::named(&room, name)?;
    let _held = room.lock_source(source.facts.id, name)?;
    room.synchronise(source.facts.id, name)?;
    if let Some(fault) = room.checkpoint_status(source.facts.id, name)?.fault(name) {
        return Err(fault);
    }
    let manifests = room.open_manifests()?;
    let newest = manifests.newest(source.facts.id)?.ok_or_else(|| rows::no_snapshots(name))?.head();
    let context = room.job_context(client)?;
    let pace = limiter(client, context.settings.read_bytes_s_max);
    let progress = Arc::new(Progress { pace, ..Progress::expecting(newest.totals.records) });
    let _tracker = client.track(Operation::Query, format!("comparing {name}"), &progress);
    let options = JobOptions {
        is_full: false,
        set: None,
        source: &source,
        repository: &RoomRepository { depot: room.depot(), output: Output::Nowhere },
        policy: None,
        profile: None,
        tags: &[],
        readers: Some(client.readers_or_default(readers)),
        progress: &progress,
    };
    let found = context.drift(&options, newest);
    let found = found.attempt(|| format!("can't compare {name} with its newest snapshot"))?;
    let drift = found.ok_or_else(|| Failure::new(Code::Damaged, "the agent has lost its state for the source"))?;
    Ok((newest.snapshot, drift))
}
