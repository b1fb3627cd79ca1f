//! Records a long history of hourly snapshots for the only source of a stopped room. The snapshots have no data, and
//! are input for `bench/retention.py`.
//!
//! Usage: `long_history ROOM SNAPSHOTS`. The room is of no other use afterwards.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use strongroom_coordinator::server::LocalMember;
use strongroom_coordinator::state::catalog::heads::SnapshotFacts;
use strongroom_coordinator::state::catalog::packs::{AddedPack, PackDifference};
use strongroom_coordinator::state::catalog::snapshots::CommitSnapshot;
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_coordinator::state::schedule::runs::commands::{FinishRun, StartRun};
use strongroom_coordinator::state::schedule::runs::{RunCause, RunOutcome, RunPlan, ScheduleSeen};
use strongroom_coordinator::state::{Actor, Answer, Command, query};
use strongroom_core::id::{HeadHash, MerkleRoot, PackId, RunId, SnapshotId, SnapshotRoot, UploadId};
use strongroom_core::manifest::ClassTags;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_platform::rng::SystemEntropy;

const HOUR_MS: u64 = 3_600_000;
const CHAIN_LENGTH: u64 = 500;

fn id<const N: usize>(number: u64) -> [u8; N] {
    let mut bytes = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().into_iter();
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}

fn facts(sequence: u64) -> SnapshotFacts {
    SnapshotFacts {
        sequence,
        head: HeadHash(id(sequence)),
        previous: (sequence > 1).then(|| HeadHash(id(sequence - 1))),
        root: SnapshotRoot(id(sequence)),
        manifest_bytes: 1_000,
        plaintext_bytes: 1_000,
        records: 10,
        classes: 1,
        tags: ClassTags::default(),
        is_complete: true,
        interval: None,
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (room, count) = arguments.next().zip(arguments.next()).ok_or("usage: long_history ROOM SNAPSHOTS")?;
    let (count, disk): (u64, Arc<dyn Disk>) =
        (count.parse()?, Arc::new(RealDisk::open(Path::new(&room).join("state/coordinator"))?));
    let mut member = LocalMember::open(&disk, Arc::new(SystemClock), &SystemEntropy, Actor::System)?;
    let (source, row) = query::sources(member.rows(), None, 1)?.rows.pop().ok_or("the room has no source")?;
    let upload = UploadId(id(1));
    let Answer::Epoch(epoch) = member.submit(OpenUpload { upload, source, agent: row.facts.agent, run: None })? else {
        return Err("the upload was not opened".into());
    };
    for sequence in 1..=count {
        let (run, snapshot) = (RunId(id(sequence)), SnapshotId(id(sequence)));
        let seen: ScheduleSeen = query::schedule(member.rows(), &source)?.unwrap_or_default().seen;
        let plan = RunPlan { source, period: 0, attempt: 1, cause: RunCause::Forced };
        let added = vec![AddedPack { pack: PackId(id(sequence)), bytes: 1_000, root: MerkleRoot(id(sequence)) }];
        let packs = PackDifference { restarts: sequence % CHAIN_LENGTH == 1, added, dropped: Vec::new() };
        let cut_age_ms = (count - sequence) * HOUR_MS;
        let commands: Vec<Command> = vec![
            StartRun { run, plan, seen }.into(),
            CommitSnapshot { source, upload, epoch, snapshot, facts: facts(sequence), packs, cut_age_ms }.into(),
            FinishRun { run, outcome: RunOutcome::Succeeded { snapshot } }.into(),
        ];
        member.submit_all(commands)?;
    }
    drop(member);
    // Opening the member again flushes the changes in the Raft log to the state store.
    LocalMember::open(&disk, Arc::new(SystemClock), &SystemEntropy, Actor::System)?;
    Ok(())
}
