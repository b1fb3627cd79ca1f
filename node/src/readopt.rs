//! Rebuilds a source checkpoint that was lost or restored from an old copy, from the depot's newest snapshot.
//!
//! This never happens automatically, because a clone of the host looks the same and both would continue the chain. Only the
//! checkpoint is written. The cache is kept if it describes that snapshot; otherwise the next backup stores everything once.

mod cluster;

use serde::Serialize;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::capture::checkpoint::CheckpointStore;
use strongroom_coordinator::state::query;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::{HeadHash, SnapshotId, SourceId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::coordinator::rows::no_snapshots;
use strongroom_operations::sources::checkpoint::readoption;
use strongroom_operations::{Client, sources as source};
use strongroom_repository::decryptor::{Decryptor, OpenSnapshot};
use strongroom_repository::manifests::Manifests;
use strongroom_repository::verify::Finding;

use crate::room::catalog::{Agreement, lost};
use crate::room::checkpoints::CheckpointStatus;
use crate::room::coordinator::state_unreadable;
use crate::room::{Room, sources};

/// The outcome of a readoption.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ReadoptReport {
    /// The source's name.
    pub source: String,
    /// Its id.
    pub id: SourceId,
    /// The chain position in this host's checkpoint, if it has one.
    pub remembered: Option<u64>,
    /// The newest snapshot.
    pub snapshot: SnapshotId,
    /// Its chain position.
    pub sequence: u64,
    /// When its capture ended; null if there is nothing to do.
    #[serde(serialize_with = "source::rfc3339")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub finished: Option<WallTime>,
    /// The host that took it; null if there is nothing to do.
    pub host: Option<String>,
    /// Whether the checkpoint was written.
    pub readopted: bool,
    /// Why the next backup would fail; `None` if there is nothing to do.
    #[serde(skip)]
    pub problem: Option<String>,
}

impl ReadoptReport {
    fn nothing_to_do(source: &RegisteredSource, sequence: u64, snapshot: SnapshotId) -> Self {
        let (id, source, remembered) = (source.facts.id, source.name.clone(), Some(sequence));
        Self { source, id, remembered, snapshot, sequence, finished: None, host: None, readopted: false, problem: None }
    }
}

/// Receives the plan, and decides whether it is carried out.
pub type Approve<'a> = &'a dyn Fn(&ReadoptReport) -> Result<bool, Failure>;

/// Makes this host continue from the newest snapshot of a source.
pub fn readopt(client: &Client, name: &str, approve: Approve<'_>) -> Result<ReadoptReport, Failure> {
    if client.has_scheduler() {
        return cluster::readopt(client, name, approve);
    }
    in_room(&Room::of(client)?, client, name, approve)
}

/// The same in a room that is not `up`.
pub(crate) fn in_room(
    room: &Room,
    client: &Client,
    name: &str,
    approve: Approve<'_>,
) -> Result<ReadoptReport, Failure> {
    let source = sources::named(room, name)?;
    let id = source.facts.id;
    let _lock = room.lock_source(id, name)?;
    if room.has_undelivered(id)? {
        room.synchronise(id, name)?;
    }
    let checkpoint_status = room.checkpoint_status(id, name)?;
    let Some(fault) = checkpoint_status.fault(name) else {
        let (sequence, snapshot) = checkpoint_status.snapshot().ok_or_else(|| no_snapshots(name))?;
        return Ok(ReadoptReport::nothing_to_do(&source, sequence, snapshot));
    };
    if !matches!(fault.code(), Code::LedgerBehind | Code::SnapshotLost) || checkpoint_status.newest() == 0 {
        return Err(fault);
    }
    let manifests = room.manifests()?;
    let newest = newest(room, client, &manifests, &source, &checkpoint_status)?;
    let decryptor = room.decryptor(client)?;
    let remembered = checkpoint_status.snapshot().map(|(sequence, _)| sequence);
    let job = Job {
        source: &source,
        manifests: &manifests,
        decryptor: &decryptor,
        newest,
        unreadable: None,
        remembered,
        problem: fault.to_string(),
    };
    let report = job.run(client, &room.checkpoint_store(id)?, approve)?;
    if report.readopted {
        // The daemon continues from the spool's newest manifest.
        room.synchronise(id, name)?;
    }
    Ok(report)
}

/// A readoption that is needed.
struct Job<'a> {
    source: &'a RegisteredSource,
    manifests: &'a Manifests,
    decryptor: &'a Decryptor,
    /// The newest snapshot that can be read.
    newest: &'a VerifiedManifest,
    /// The end of the chain, if that is a later snapshot.
    unreadable: Option<(u64, SnapshotId, HeadHash)>,
    remembered: Option<u64>,
    problem: String,
}

impl Job<'_> {
    fn run(self, client: &Client, store: &CheckpointStore, approve: Approve<'_>) -> Result<ReadoptReport, Failure> {
        let Self { source, manifests, decryptor, newest, unreadable, remembered, problem } = self;
        let head = newest.head();
        let ids = IdFunctions::new(head.scope.profile, &source.secrets.id_key());
        let snapshot = OpenSnapshot { ids, ..decryptor.stored_snapshot(manifests, newest)? };
        let mut readoption = readoption(client, decryptor, manifests, &snapshot)?;
        if let Some((sequence, snapshot, head)) = unreadable {
            readoption.continue_after(sequence, snapshot, head);
        }
        let mut report = ReadoptReport {
            remembered,
            finished: Some(head.finished),
            host: Some(snapshot.body.host),
            problem: Some(problem),
            ..ReadoptReport::nothing_to_do(source, head.sequence, head.snapshot)
        };
        if approve(&report)? {
            let what = || format!("can't write this host's checkpoint of {}", source.name);
            readoption.write(store, client.entropy.as_ref()).attempt(what)?;
            report.readopted = true;
        }
        Ok(report)
    }
}

/// The newest snapshot, if the chain is intact from the last committed one. Earlier faults are reported, but do not
/// prevent backups.
fn newest<'m>(
    room: &Room,
    client: &Client,
    manifests: &'m Manifests,
    source: &RegisteredSource,
    checkpoint_status: &CheckpointStatus,
) -> Result<&'m VerifiedManifest, Failure> {
    let (id, name, coordinator) = (source.facts.id, source.name.as_str(), room.read_coordinator()?);
    let committed = query::head(coordinator.rows(), &id).attempt(state_unreadable)?.map_or(0, |head| head.sequence);
    for finding in manifests.findings() {
        match finding {
            Finding::BadManifest { source, sequence, why } if *source == id => {
                if *sequence > committed || *sequence == checkpoint_status.newest() {
                    let what = format!("can't continue from manifest {sequence} of {name}: {why}");
                    return Err(Failure::new(Code::Damaged, what)
                        .advise("Restore the depot's manifests from a copy, then run the command again."));
                }
                client.warn(finding.to_string());
            }
            Finding::MissingManifest { source, .. } if *source == id => client.warn(finding.to_string()),
            _ => {}
        }
    }
    if let Some(gap) = room.gap_from(id, committed.saturating_add(1))? {
        return Err(gap.to_failure(name));
    }
    if let Agreement::DepotLacks(snapshot) = coordinator.agreement(id)? {
        return Err(lost(name, snapshot));
    }
    manifests.of_source(id).last().ok_or_else(|| no_snapshots(name))
}
