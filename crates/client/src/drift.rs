//! Compares a live source with its newest snapshot.

use crate::remote::{Need, RemoteJob};
use std::sync::Arc;
use strongroom_proto::common::v1::JobKind;

use serde::Serialize;
use strongroom_agent::daemon::job::JobOptions;
use strongroom_backup::capture::Progress;
use strongroom_backup::drift::{ClassDrift, DriftTotals};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;

use crate::backup::local::limiter;
use crate::failure::{Attempt as _, Failure};
use crate::observer::Operation;
use crate::room::repository::{Output, RoomRepository};
use crate::source::registry;
use crate::{Client, text};

/// How a source differs from its newest snapshot.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct DriftReport {
    /// The source's name.
    pub source: String,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Whether nothing differs.
    pub equal: bool,
    /// Sums over the classes that differ. Without a key, a cluster reports only these.
    pub totals: DriftTotals,
    /// The classes that differ; empty if their names are encrypted and the client has no key.
    pub classes: Vec<ClassDrift>,
    /// How long the comparison took.
    pub duration_ms: u64,
}

/// Compares a source with its newest snapshot.
pub fn drift(client: &Client, name: &str, readers: Option<usize>) -> Result<DriftReport, Failure> {
    let began = client.clock.monotonic();
    let (snapshot, totals, classes) =
        if client.is_cluster() { through_agent(client, name, readers)? } else { in_room(client, name, readers)? };
    let duration_ms = text::ms(client.clock.monotonic().since(began));
    Ok(DriftReport { source: name.to_owned(), snapshot, equal: totals.classes == 0, totals, classes, duration_ms })
}

type Drift = (SnapshotId, DriftTotals, Vec<ClassDrift>);

fn through_agent(client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure> {
    let mut job = RemoteJob::new(client, name, JobKind::Drift)?.with_options(readers, None)?;
    let _tracker = client.track(Operation::Query, format!("comparing {name}"), &job.progress);
    let ((snapshot, totals), classes) =
        job.run(&format!("can't compare {name} with its newest snapshot"), Need::Optional)?;
    Ok((snapshot, totals, classes.unwrap_or_default()))
}

fn in_room(client: &Client, name: &str, readers: Option<usize>) -> Result<Drift, Failure> {
    let room = client.room()?;
    let source = registry::named(&room, name)?;
    let _held = room.lock_source(source.facts.id, name)?;
    room.synchronise(source.facts.id, name)?;
    if let Some(fault) = room.recall(source.facts.id, name)?.fault(name) {
        return Err(fault);
    }
    let manifests = room.manifests()?;
    let newest = manifests.of_source(source.facts.id).last().ok_or_else(|| crate::source::no_snapshots(name))?.head();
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
    let found = context.compare(&options, newest);
    let classes = found.attempt(|| format!("can't compare {name} with its newest snapshot"))?;
    let classes = classes.ok_or_else(|| Failure::new(Code::Damaged, "the agent has lost its state for the source"))?;
    Ok((newest.snapshot, DriftTotals::of(&classes), classes))
}
