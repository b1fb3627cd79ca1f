//! Handles one batch of Raft's output for the member: outgoing messages and newly committed log entries.
//!
//! `Group`, which runs Raft, calls this handler. The handler sends the messages immediately, applies the entries to the
//! state in order, and answers the requests that wait for those entries.

use strongroom_core::time::WallTime;
use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::mutant::{self, Mutant};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{DigestReport, LogMessage};

use super::corruption::Integrity;
use super::event::Outbox;
use super::incoming::Staged;
use super::{Core, MemberConfig, MemberError};
use crate::id::{LogIndex, MemberId, Position};
use crate::raft::Handler;
use crate::raft::log::CompactionPoint;
use crate::state::{Configuration, Outcome, Request, Stamp};
use crate::store;

/// The handler for one Ready iteration.
pub(super) struct Turn<'a> {
    pub(super) core: &'a mut Core,
    pub(super) config: &'a MemberConfig,
    pub(super) out: &'a mut dyn Outbox,
}

impl Handler for Turn<'_> {
    type Error = MemberError;

    fn send(&mut self, to: MemberId, message: LogMessage) {
        let is_snapshot = message.snapshot.is_some();
        let envelope = self.core.envelope(to, Content::Log(message));
        if !is_snapshot {
            self.out.send(envelope);
        } else if let Some(job) = self.core.snapshots.job(to, envelope) {
            self.out.send_snapshot(job);
        }
    }

    fn command(&mut self, at: Position, bytes: &[u8]) -> Result<(), MemberError> {
        let before = self.core.machine.stamp();
        let own = mutant::is_active(Mutant::ApplyReadsClock).then(|| self.with_local_time(bytes)).flatten();
        let outcome = self.core.machine.apply(at, own.as_deref().unwrap_or(bytes))?;
        self.applied(at, &outcome, before)
    }

    fn configuration(&mut self, at: Position, new: Configuration, context: &[u8]) -> Result<(), MemberError> {
        tracing::info!(index = %at.index, ?new, "the members changed");
        let before = self.core.machine.stamp();
        let outcome = self.core.machine.apply_configuration(at, new, context)?;
        self.core.divergence.retain_members(self.core.machine.configuration());
        self.applied(at, &outcome, before)
    }

    fn read(&mut self, token: &[u8], index: LogIndex) {
        self.core.reads.answered(token, index);
    }

    fn install(&mut self, at: Position) -> Result<CompactionPoint, MemberError> {
        let Some(staged) = self.core.take_staged(at) else { return Err(MemberError::NotStaged) };
        let generation = self.core.generation + 1;
        let disk = &self.core.disk;
        let path = store::path(generation);
        // If a state file of this generation exists, an interrupted installation of a Raft snapshot left it behind. The
        // Raft log never referred to that file, so it can be deleted.
        store::discard(disk, &path)?;
        disk.rename_no_replace(staged.file.path(), &path)?;
        disk.sync_dir(store::DIR)?;
        self.core.snapshots.staged = Some(staged);
        Ok(CompactionPoint { position: at, generation })
    }

    fn installed(&mut self) -> Result<(), MemberError> {
        let Some(staged) = self.core.snapshots.staged.take() else { return Err(MemberError::NotStaged) };
        let old = store::path(self.core.generation);
        self.core.generation += 1;
        self.core.flushed = staged.machine.position();
        self.core.flushing = None;
        self.core.integrity = Integrity::default();
        let Staged { store, machine, .. } = *staged;
        (self.core.machine, self.core.store) = (machine, store);
        tracing::info!(index = %self.core.flushed.index, "a snapshot was installed");
        store::discard(&self.core.disk, &old)?;
        clear_temporaries(self.core.disk.as_ref(), store::DIR)?;
        Ok(())
    }
}

impl Turn<'_> {
    /// Answers the request that waits for the log entry at `at`.
    ///
    /// Also compares state digests with the other members, after a fixed number of entries and after a fixed period of
    /// cluster time. Both are derived from the log, so all members take their digests at the same entries.
    fn applied(&mut self, at: Position, outcome: &Outcome, before: Stamp) -> Result<(), MemberError> {
        self.core.proposals.applied(at, outcome, self.out);
        self.out.applied(at, outcome);
        let (config, now) = (self.config, self.core.machine.stamp());
        let period = |stamp: Stamp| stamp.accrued_ms.checked_div(config.digest_ms);
        let has_passed = period(before) != period(now);
        if has_passed || at.index.0.is_multiple_of(config.digest_entries) {
            self.report(at.index)?;
        }
        Ok(())
    }

    /// Restamps a request with a time that differs on every member. Used only by a mutant (a bug injected by tests).
    fn with_local_time(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut request, _) = Request::decode(bytes).ok()?;
        request.stamp.wall = WallTime(i64::from_be_bytes(self.core.identity.member.number().to_be_bytes()));
        request.encode().ok()
    }

    /// Sends the state's digest at `index` to the peers, and checks for divergence.
    fn report(&mut self, index: LogIndex) -> Result<(), MemberError> {
        let digest = self.core.machine.digest();
        for to in self.core.others(self.core.machine.configuration()) {
            let report = DigestReport { index: index.0, digest: digest.to_bytes().to_vec().into() };
            self.out.send(self.core.envelope(to, Content::Digest(report)));
        }
        self.core.divergence.heard(self.core.identity.member, index, digest);
        self.core.check_divergence()
    }
}
