//! Readopts a source of a cluster, on the host of its agent while that agent is stopped.

use std::cmp::Reverse;
use std::sync::Arc;

use strongroom_agent::daemon::LOCK;
use strongroom_agent::spool::{discard, go_on_behind, set_delivered, spooled_snapshot};
use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::capture::checkpoint::CheckpointStore;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::rows::no_snapshots;
use strongroom_operations::read::list;
use strongroom_operations::read::reader::SnapshotReader;
use strongroom_proto::operators::v1::SnapshotRow;

use super::{Approve, Job, ReadoptReport};

/// Makes the agent continue from the catalog's newest snapshot of a source.
pub(super) fn readopt(client: &Client, name: &str, approve: Approve<'_>) -> Result<ReadoptReport, Failure> {
    let folder = client.agent_folder()?.ok_or_else(|| {
        let failure = Failure::new(Code::Usage, format!("the checkpoint of {name} is on the host of its agent"));
        failure.advise("Run the command there, with --agent DIR.")
    })?;
    let source = strongroom_operations::installation::login::need(&folder, name)?;
    let (id, disk) = (source.facts.id, folder.disk());
    let mut rows = Coordinator::look(client)?.snapshots(name)?;
    rows.sort_by_key(|row| Reverse(row.sequence));
    let newest_row = rows.first().ok_or_else(|| no_snapshots(name))?;
    let newest = list::facts(name, newest_row.clone())?;
    let what = || format!("can't update the checkpoint of {name}");
    let host = folder.ensure_host_key().attempt(what)?;
    let store = CheckpointStore::new(Arc::clone(disk), &AgentFolder::dir_of(id), host, id).attempt(what)?;
    let checkpoint = store.load().ok().flatten();
    let position = checkpoint.map(|checkpoint| (checkpoint.sequence, checkpoint.snapshot));
    let remembered = position.map(|(sequence, _)| sequence);
    // The spool keeps the newest delivered manifest and all later ones.
    let is_spooled = |(sequence, snapshot)| spooled_snapshot(disk.as_ref(), id, sequence) == Some(snapshot);
    if is_spooled((newest.sequence, newest.snapshot))
        && remembered >= Some(newest.sequence)
        && position.is_some_and(is_spooled)
    {
        return Ok(ReadoptReport::nothing_to_do(&source, newest.sequence, newest.snapshot));
    }
    // A spool that has the newest snapshot may have its only manifest, and must not be discarded.
    let stored =
        rows.iter().find(|row| has_intact_copy(row)).filter(|_| !is_spooled((newest.sequence, newest.snapshot)));
    let base = stored.unwrap_or(newest_row);
    let reader = SnapshotReader::open(&base.snapshot, client)?;
    let mut problem = "the agent's checkpoint does not continue the catalog's chain, and any snapshots in its spool can't be committed and are discarded".to_owned();
    let (manifest, unreadable) = if base.sequence == newest.sequence {
        (Some(reader.repository.depot().backend().read_manifest(id, newest.sequence).attempt(what)?), None)
    } else {
        let sequence = newest.sequence;
        problem = format!("{problem}. No depot has an intact copy of snapshot {sequence}, so the next one is full");
        let invalid = |_| Failure::new(Code::GroupRefused, "the cluster returned an invalid snapshot");
        (None, Some((sequence, newest.snapshot, newest_row.head.parse().map_err(invalid)?)))
    };
    let lock = std::cell::OnceCell::new();
    let stop_and_reset = |plan: &ReadoptReport| {
        if !approve(plan)? {
            return Ok(false);
        }
        let held = disk.lock(LOCK).map_err(|error| {
            Failure::because(Code::Busy, format!("the agent in {} is running", folder.path().display()), error)
                .advise("Stop the agent, run the command again, and start the agent.")
        })?;
        lock.set(held).ok();
        // If the command is interrupted before it writes the checkpoint, repeating it completes the work.
        discard(disk, id).attempt(what)?;
        match &manifest {
            Some(manifest) => go_on_behind(disk, id, newest.sequence, manifest).attempt(what)?,
            None => set_delivered(disk, id, newest.sequence).attempt(what)?,
        }
        Ok(true)
    };
    let (manifests, decryptor) = (reader.manifests(), reader.decryptor());
    manifests.read_all()?;
    let newest = manifests.select(&base.snapshot)?;
    let job = Job { source: &source, manifests, decryptor, newest, unreadable, remembered, problem };
    job.run(client, &store, &stop_and_reset)
}

/// A snapshot is committed before its manifest is uploaded, so an agent can lose the only copy of a listed one.
const fn has_intact_copy(row: &SnapshotRow) -> bool {
    !row.places.is_empty() || !row.unreachable_places.is_empty()
}
