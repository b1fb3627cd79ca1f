//! Completes the history of a rebuilt coordinator with what no upload can bring: damaged snapshots, the true times, and
//! open findings.

use std::collections::BTreeMap;

use strongroom_agent::spool::spooled_comparison;
use strongroom_coordinator::state::base::bytes::Signature;
use strongroom_coordinator::state::catalog::heads::SnapshotFacts;
use strongroom_coordinator::state::catalog::packs::PackDifference;
use strongroom_coordinator::state::catalog::receipts::RegisterReceipt;
use strongroom_coordinator::state::catalog::retention::suspects::{ImportFindings, ReportComparison};
use strongroom_coordinator::state::catalog::snapshots::{CommitSnapshot, CommittingUpload};
use strongroom_coordinator::state::catalog::uploads::CloseUpload;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::{Command, query};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{HeadHash, SnapshotId, SnapshotRoot, SourceId};
use strongroom_core::manifest::{ManifestHead, Predecessor, UnverifiedManifest};
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, Receipt, manifest_entry};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::change::{BATCH_MAX, Change};
use strongroom_retention::elapsed_ms;

use crate::room::coordinator::{RoomCoordinator, state_unreadable};

/// The age below which the time of a snapshot's commit is close enough.
const TOLERANCE_MS: u64 = 60_000;

impl RoomCoordinator<'_> {
    /// The depot's valid heads of a source after a sequence number, each with the size of its manifest.
    fn heads_after(&self, source: SourceId, after: u64) -> Result<BTreeMap<u64, (ManifestHead, u64)>, Failure> {
        let (depot, what) = (self.room().depot(), || format!("can't read the manifests of source {source}"));
        let (signers, mut heads) = (self.signers()?.remove(&source).unwrap_or_default(), BTreeMap::new());
        for sequence in depot.sequences(source).attempt(what)?.into_iter().filter(|it| *it > after) {
            let bytes = depot.backend().read_manifest(source, sequence).attempt(what)?;
            let verified = UnverifiedManifest::parse(&bytes).and_then(|it| it.verify(&signers, Predecessor::Unchecked));
            let head =
                verified.ok().map(|it| it.head().clone()).filter(|it| (it.source, it.sequence) == (source, sequence));
            heads.extend(head.map(|head| (sequence, (head, bytes.len() as u64))));
        }
        Ok(heads)
    }

    /// Gives the snapshots after a sequence number the times in their manifests, instead of that of the rebuild.
    pub(super) fn restore_times(&mut self, source: SourceId, after: u64, newest: u64) -> Result<(), Failure> {
        let (now, heads) = (self.room().clock().wall(), self.heads_after(source, after)?);
        let times = heads.range(..=newest).map(|(sequence, (head, _))| (*sequence, head.started));
        let times: Vec<_> = times.filter(|(_, started)| elapsed_ms(*started, now) > TOLERANCE_MS).collect();
        let what = "can't restore the times of the snapshots";
        times
            .chunks(BATCH_MAX)
            .try_for_each(|times| self.change_retention(source, Change::CorrectTimes(times.to_vec()), what))
    }

    /// Restores the findings that the stopped room has saved, and repeats the agent's report on any newer snapshot.
    pub(super) fn restore_findings(&mut self, source: SourceId, newest: u64) -> Result<(), Failure> {
        let what = || "can't restore the suspect snapshots";
        let report = spooled_comparison(self.room().agent().disk().as_ref(), source, newest).attempt(what)?;
        let saved = self.room().saved_findings(source).filter(|it| it.findings.reported() > 0);
        let import = saved
            .map(|it| Command::from(ImportFindings { source, findings: it.findings, stale: it.stale, guard: None }));
        let repeat = report.map(|report| Command::from(ReportComparison { source, report }));
        let commands: Vec<Command> = import.into_iter().chain(repeat).collect();
        let Some(command) = commands.first() else { return Ok(()) };
        self.submit(vec![EnableFeatures { level: command.feature_level() }.into()], what)?;
        self.submit(commands, what).map(drop)
    }

    /// Commits the rest of a damaged chain, so that the full snapshot which replaced it can follow. A lost manifest gets an
    /// empty, incomplete placeholder. Returns whether anything was committed.
    ///
    /// Without such a snapshot, a plain room leaves the gap open for a repair. The agent of `up` can't back up across one.
    pub(super) fn commit_damaged(&mut self, source: SourceId) -> Result<bool, Failure> {
        let (room, what) = (self.room(), format!("can't commit the damaged snapshots of source {source}"));
        let newest = query::head(self.rows(), &source).attempt(state_unreadable)?;
        let (first, mut previous) = newest.map_or((1, None), |it| (it.sequence + 1, Some(it.hash)));
        let heads = self.heads_after(source, first - 1)?;
        let before_full = heads.range(first + 1..).find(|(_, (head, _))| head.restarts_packs).map(|(full, _)| full - 1);
        let Some(last) = before_full.or_else(|| room.daemons().and(heads.keys().next_back().copied())) else {
            return Ok(false);
        };
        let by = self.open_upload(source, &what)?;
        let mut commands = vec![self.confirmation(by, CONFIRMS_MANIFESTS, &what)?];
        for sequence in first..=last {
            let Some((_, (head, bytes))) = heads.range(sequence..).next() else { break };
            let mut commit = CommitSnapshot::of_head(head, *bytes, by, 0);
            if head.sequence > sequence {
                // The last placeholder must have the hash that the next manifest names.
                let facts = placeholder(sequence, previous, commit.facts);
                let snapshot = SnapshotId(random_array(room.entropy()).attempt(|| &what)?);
                commit = CommitSnapshot { snapshot, facts, packs: PackDifference::default(), ..commit };
            } else if head.previous != previous {
                // It belongs to another history.
                break;
            }
            previous = Some(commit.facts.head);
            commands.extend([commit.into(), self.confirmation(by, sequence, &what)?]);
        }
        commands.push(CloseUpload { source, upload: by.upload, epoch: by.epoch }.into());
        self.submit(commands, || what).map(|_| previous != newest.map(|it| it.hash))
    }

    /// The depot's confirmation of a manifest, as the lost state had it. Only a confirmed snapshot is checked and listed as
    /// damaged.
    fn confirmation(&self, by: CommittingUpload, sequence: u64, what: &str) -> Result<Command, Failure> {
        let (CommittingUpload { source, epoch, .. }, settings) = (by, self.room().settings());
        let (depot, entry) = (settings.parts.depot, manifest_entry(source, sequence));
        let receipt = Receipt::over(settings.profile, depot, source, epoch, &[entry]);
        let signature = Signature::new(&receipt.sign(&self.room().depot_key()?).attempt(|| what)?);
        let signature = signature.map_err(|error| Failure::because(Code::Internal, what, error))?;
        Ok(RegisterReceipt { depot, source, epoch, root: receipt.root, packs: vec![entry.0], signature }.into())
    }
}

fn placeholder(sequence: u64, previous: Option<HeadHash>, next: SnapshotFacts) -> SnapshotFacts {
    SnapshotFacts {
        sequence,
        previous,
        head: next.previous.unwrap_or(next.head),
        root: SnapshotRoot([0; 32]),
        manifest_bytes: 0,
        plaintext_bytes: 0,
        records: 0,
        classes: 0,
        is_complete: false,
        ..next
    }
}
