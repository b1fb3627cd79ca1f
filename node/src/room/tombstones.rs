//! Restores forgotten snapshots to a coordinator that was rebuilt, or put back from a copy.
//!
//! Every manifest must be committed, because each names the one before. Those of collected snapshots have no packs that an
//! upload could bring, so they are committed directly, or skipped if they were pruned.

use strongroom_coordinator::state::catalog::retention::ChangeRetention;
use strongroom_coordinator::state::catalog::retention::erasures::{self, ImportErasure};
use strongroom_coordinator::state::catalog::retention::pruning::SkipCollected;
use strongroom_coordinator::state::catalog::snapshots::{CommitSnapshot, CommittingUpload};
use strongroom_coordinator::state::catalog::uploads::CloseUpload;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_coordinator::state::{Answer, Command, query};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{SourceId, UploadId};
use strongroom_core::manifest::{Predecessor, UnverifiedManifest};
use strongroom_core::seal::VerifyingKey;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::backend::BackendError;
use strongroom_retention::Sequences;
use strongroom_retention::change::Change;

use super::Room;
use super::coordinator::{RoomCoordinator, state_unreadable};

impl Room {
    /// The command that skips a missing manifest and those after it, if they were collected and an intact one follows.
    pub(super) fn skip_from(
        &self,
        source: SourceId,
        signer: &VerifyingKey,
        first: u64,
    ) -> Result<Option<SkipCollected>, Failure> {
        let what = || format!("can't read the manifests of source {source}");
        let collected = self.depot().tombstones(source).attempt(what)?.collected;
        if !collected.contains(first) {
            return Ok(None);
        }
        let next = self.depot().sequences(source).attempt(what)?.into_iter().find(|it| *it > first);
        let Some(next) = next.filter(|next| Sequences::range(first, next - 1).without(&collected).is_empty()) else {
            return Ok(None);
        };
        let verified = UnverifiedManifest::parse(&self.backend().read_manifest(source, next).attempt(what)?)
            .and_then(|it| it.verify(std::slice::from_ref(signer), Predecessor::Unchecked));
        let manifest = verified.ok().filter(|it| it.head().restarts_packs || collected.contains(next));
        let skip = manifest.and_then(|it| SkipCollected::before(it.head(), true));
        Ok(skip.filter(|it| (it.source, it.last) == (source, next - 1)))
    }
}

impl RoomCoordinator<'_> {
    /// Changes a source's retention.
    pub(crate) fn change_retention(&mut self, source: SourceId, change: Change, what: &str) -> Result<(), Failure> {
        let enable = EnableFeatures { level: FeatureLevel::RETENTION };
        // The level must be applied before the change is proposed.
        self.submit(vec![enable.into()], || what)?;
        self.submit(vec![ChangeRetention { source, change, is_stopped_room: true }.into()], || what).map(drop)
    }

    /// Opens an upload under which snapshots are committed directly.
    pub(super) fn open_upload(&mut self, source: SourceId, what: &str) -> Result<CommittingUpload, Failure> {
        let upload = UploadId(random_array(self.room().entropy()).attempt(|| what)?);
        let open = OpenUpload { upload, source, agent: self.room().settings().parts.agent, run: None };
        match self.submit(vec![open.into()], || what)?.pop() {
            Some(Answer::Epoch(epoch)) => Ok(CommittingUpload { source, upload, epoch }),
            _ => Err(Failure::new(Code::Internal, what)),
        }
    }

    /// Commits the collected snapshots that follow the newest committed one, up to a corrupt or lost manifest.
    pub(super) fn commit_collected(&mut self, source: SourceId) -> Result<(), Failure> {
        let (room, what) = (self.room(), || format!("can't commit the forgotten snapshots of source {source}"));
        let collected = room.depot().tombstones(source).attempt(what)?.collected;
        let (signer, by) = (self.signer_of(source)?, self.open_upload(source, &what())?);
        let newest = query::head(self.rows(), &source).attempt(state_unreadable)?.map_or(0, |head| head.sequence);
        let mut commands: Vec<Command> = Vec::new();
        let mut sequence = newest + 1;
        while collected.contains(sequence) {
            let bytes = match room.backend().read_manifest(source, sequence) {
                Err(BackendError::NoManifest { .. }) => {
                    let Some(skip) = room.skip_from(source, &signer, sequence)? else { break };
                    self.submit(vec![EnableFeatures { level: FeatureLevel::COMPACT_HISTORY }.into()], what)?;
                    commands.push(skip.into());
                    sequence = skip.last + 1;
                    continue;
                }
                read => read.attempt(what)?,
            };
            // The coordinator checks that it follows the one before.
            let verified = UnverifiedManifest::parse(&bytes)
                .and_then(|it| it.verify(std::slice::from_ref(&signer), Predecessor::Unchecked));
            let Ok(manifest) = verified else { break };
            commands.push(CommitSnapshot::of_head(manifest.head(), bytes.len() as u64, by, 0).into());
            sequence += 1;
        }
        commands.push(CloseUpload { source, upload: by.upload, epoch: by.epoch }.into());
        self.submit(commands, what).map(drop)
    }

    /// Copies the erasures that only the depot knows into the coordinator.
    fn import_erasures(&mut self, source: SourceId) -> Result<(), Failure> {
        let known = erasures::list(self.rows(), source).attempt(state_unreadable)?;
        let mut lost = self.room().depot().erasures(source)?.entries;
        lost.retain(|entry| !known.covers(entry));
        if lost.is_empty() {
            return Ok(());
        }
        let what = || format!("can't restore the erasures of source {source}");
        self.submit(vec![EnableFeatures { level: FeatureLevel::GOVERNANCE }.into()], what)?;
        self.submit(lost.into_iter().map(|entry| ImportErasure { source, entry }.into()).collect(), what).map(drop)
    }

    /// Copies the depot's tombstones and erasures of a source into the coordinator. Returns whether it has tombstones.
    pub(super) fn import_tombstones(&mut self, source: SourceId) -> Result<bool, Failure> {
        let what = format!("can't restore the tombstones of source {source}");
        let tombstones = self.room().depot().tombstones(source).attempt(|| &what)?;
        let has_any = !tombstones.forgotten.is_empty();
        if has_any {
            self.change_retention(source, Change::Import(tombstones), &what)?;
        }
        self.import_erasures(source)?;
        Ok(has_any)
    }
}
