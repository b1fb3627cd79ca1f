//! A *writer*: a scripted client that commits snapshots as an agent does, with their packs and the depots' receipts.
//!
//! Two writers work on the same source, unaware of each other:
//!
//! - The first performs scheduled runs. It registers the receipts before it commits the manifest head.
//! - The second models a copy of the same agent that was left running on an abandoned machine. It uploads occasionally
//!   without an ordered run, and commits the head before it registers the receipts.
//!
//! When either writer opens an upload, the other writer's upload is fenced.

use strongroom_coordinator::state::base::bytes::Signature;
use strongroom_coordinator::state::catalog::heads::SnapshotFacts;
use strongroom_coordinator::state::catalog::packs::{AddedPack, PackDifference};
use strongroom_coordinator::state::catalog::receipts::RegisterReceipt;
use strongroom_coordinator::state::catalog::snapshots::CommitSnapshot;
use strongroom_coordinator::state::catalog::uploads::CloseUpload;
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_coordinator::state::schedule::runs::commands::{FinishRun, StartRun};
use strongroom_coordinator::state::schedule::runs::{RunCause, RunOutcome, RunPlan, ScheduleSeen};
use strongroom_coordinator::state::{Answer, Command, Outcome, Refusal};
use strongroom_core::id::{HeadHash, MerkleRoot, PackId, RunId, SnapshotId, SnapshotRoot, UploadId};
use strongroom_core::manifest::ClassTags;

use super::{Actor, Chain, SharedState, unexpected};
use crate::installation::{AGENT, DEPOTS, SOURCE, id};
use crate::invariants::{ActorChecks, InvariantViolation};

/// The maximum number of packs that one simulated snapshot refers to.
const PACKS_MAX: usize = 4;
/// How many times the second writer, which has no scheduled runs, stays idle when polled between two uploads.
const IDLE_POLLS: u64 = 6;

/// A writer's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Rest(u64),
    Start,
    Open,
    Receipt(usize),
    Commit,
    Finish(RunOutcome),
    Close,
}

pub(super) struct Writer {
    number: u8,
    stage: Stage,
    /// The number of the current upload.
    round: u64,
    epoch: u64,
    seen: ScheduleSeen,
    /// The number of manifest heads that the writer has tried to commit.
    heads: u64,
    /// The head and packs that the source will have if the pending `CommitSnapshot` command succeeds.
    draft: Chain,
    /// The newest upload epoch that had been reported to any client when the pending `CommitSnapshot` command was first
    /// sent.
    newest: u64,
}

impl Writer {
    pub(super) fn new(number: u8) -> Self {
        let stage = if number == 1 { Stage::Start } else { Stage::Rest(0) };
        let (seen, draft) = (ScheduleSeen::default(), Chain::default());
        Self { number, stage, round: 1, epoch: 0, seen, heads: 0, draft, newest: 0 }
    }

    const fn has_runs(&self) -> bool {
        self.number == 1
    }

    fn run(&self) -> RunId {
        RunId(id(self.number, self.round))
    }

    fn upload(&self) -> UploadId {
        UploadId(id(self.number, self.round))
    }

    fn pack(&self) -> PackId {
        PackId(id(self.number, self.round))
    }

    fn snapshot(&self) -> SnapshotId {
        SnapshotId(id(self.number, self.heads))
    }

    fn receipt(&self, depot: usize) -> Option<RegisterReceipt> {
        let (pack, depot) = (self.pack(), *DEPOTS.get(depot)?);
        let root = MerkleRoot(*blake3::hash(&[pack.0, depot.0].concat()).as_bytes());
        let signature = Signature::new(&[1; 64]).ok()?;
        Some(RegisterReceipt { depot, source: SOURCE, epoch: self.epoch, root, packs: vec![pack], signature })
    }

    /// Builds the command that commits a successor to the newest acknowledged snapshot. The new snapshot adds one pack.
    fn commit(&mut self, shared: &SharedState, newest: u64) -> CommitSnapshot {
        self.heads += 1;
        let (pack, snapshot, before) = (self.pack(), self.snapshot(), &shared.chain);
        let is_full = before.packs.len() >= PACKS_MAX;
        let dropped: Vec<PackId> = before.packs.iter().copied().take(usize::from(is_full)).collect();
        let mut packs = before.packs.clone();
        packs.retain(|pack| !dropped.contains(pack));
        packs.insert(pack);
        let head = HeadHash(*blake3::hash(&snapshot.0).as_bytes());
        self.draft = Chain { sequence: before.sequence + 1, head: Some(head), packs };
        self.newest = newest;
        let facts = SnapshotFacts {
            sequence: self.draft.sequence,
            head,
            previous: before.head,
            root: SnapshotRoot([1; 32]),
            manifest_bytes: 900,
            plaintext_bytes: 1 << 20,
            records: 600,
            classes: 4,
            tags: ClassTags::TIER_1,
            is_complete: true,
            interval: None,
        };
        let added = AddedPack { pack, bytes: 1_000, root: MerkleRoot([1; 32]) };
        CommitSnapshot {
            source: SOURCE,
            upload: self.upload(),
            epoch: self.epoch,
            snapshot,
            facts,
            packs: PackDifference { restarts: false, added: vec![added], dropped },
            cut_age_ms: 0,
        }
    }

    /// Returns the stage that follows the success of `stage`.
    const fn after(&self, stage: Stage) -> Stage {
        match (stage, self.has_runs()) {
            (Stage::Rest(_), false) | (Stage::Start, _) => Stage::Open,
            (Stage::Open, true) | (Stage::Commit, false) => Stage::Receipt(0),
            (Stage::Receipt(0), _) => Stage::Receipt(1),
            (Stage::Open, false) | (Stage::Receipt(_), true) => Stage::Commit,
            (Stage::Commit, true) | (Stage::Finish(_), _) | (Stage::Receipt(_), false) => Stage::Close,
            (Stage::Close | Stage::Rest(_), true) => Stage::Start,
            (Stage::Close, false) => Stage::Rest(0),
        }
    }

    /// Handles the outcome of a commit and returns the next stage.
    fn committed(
        &mut self,
        shared: &mut SharedState,
        checks: &mut ActorChecks,
        outcome: &Outcome,
    ) -> Result<Stage, InvariantViolation> {
        let (snapshot, failed) = (self.snapshot(), RunOutcome::Failed { code: 1 });
        match outcome {
            Outcome::Done(Answer::Protected(is_protected)) => {
                checks.fences.committed(self.draft.sequence, self.epoch, self.newest)?;
                checks.protection.committed(snapshot, self.draft.packs.clone(), *is_protected);
                shared.chain = self.draft.clone();
                let succeeded = Stage::Finish(RunOutcome::Succeeded { snapshot });
                Ok(if self.has_runs() { succeeded } else { self.after(Stage::Commit) })
            }
            Outcome::Rejected(Refusal::Fenced(_)) if self.has_runs() => Ok(Stage::Finish(failed)),
            Outcome::Rejected(Refusal::Fenced(_)) => Ok(Stage::Close),
            // The other writer has committed a snapshot but not yet received the response, so the shared chain is out
            // of date. Retry the commit.
            Outcome::Rejected(Refusal::ChainBroken) => Ok(Stage::Commit),
            _ => Err(InvariantViolation::new("staff", format!("{outcome:?} came of {snapshot:?}"))),
        }
    }
}

impl Actor for Writer {
    fn next(&mut self, shared: &SharedState, checks: &ActorChecks, _now_ms: u64) -> Option<Command> {
        if !shared.is_installed {
            return None;
        }
        match self.stage {
            Stage::Rest(times) => {
                self.stage = if times < IDLE_POLLS { Stage::Rest(times + 1) } else { Stage::Open };
                None
            }
            Stage::Start => {
                let plan = RunPlan { source: SOURCE, period: self.round, attempt: 1, cause: RunCause::Schedule };
                Some(StartRun { run: self.run(), plan, seen: self.seen }.into())
            }
            Stage::Open => {
                let run = self.has_runs().then(|| self.run());
                Some(OpenUpload { upload: self.upload(), source: SOURCE, agent: AGENT, run }.into())
            }
            Stage::Receipt(depot) => Some(self.receipt(depot)?.into()),
            Stage::Commit => Some(self.commit(shared, checks.fences.newest()).into()),
            Stage::Finish(outcome) => Some(FinishRun { run: self.run(), outcome }.into()),
            Stage::Close => Some(CloseUpload { source: SOURCE, upload: self.upload(), epoch: self.epoch }.into()),
        }
    }

    fn on_outcome(
        &mut self,
        shared: &mut SharedState,
        checks: &mut ActorChecks,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation> {
        self.stage = match (command, outcome) {
            (Command::CommitSnapshot(_), _) => self.committed(shared, checks, outcome)?,
            (Command::OpenUpload(_), Outcome::Done(Answer::Epoch(epoch))) => {
                self.epoch = *epoch;
                checks.fences.opened(*epoch);
                self.after(self.stage)
            }
            (Command::RegisterReceipt(receipt), Outcome::Done(_)) => {
                checks.protection.receipted(&receipt.packs, receipt.depot);
                self.after(self.stage)
            }
            (Command::StartRun(start), Outcome::Done(_)) => {
                self.seen = ScheduleSeen { period: Some(start.plan.period), attempt: 1, running: Some(start.run) };
                self.after(self.stage)
            }
            (Command::FinishRun(_), Outcome::Done(_)) => {
                self.seen.running = None;
                self.after(self.stage)
            }
            (Command::CloseUpload(_), Outcome::Done(_) | Outcome::Rejected(Refusal::Fenced(_))) => {
                self.round += 1;
                self.after(self.stage)
            }
            _ => return Err(unexpected(command, outcome)),
        };
        Ok(())
    }
}
