//! The follower's steps after it has lost its place in the log: account for what the server lacks, and create a new slot.

use strongroom_connector::log::{Bookmark, TransactionLog};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_journal::Entries;
use strongroom_model::failure::{Attempt as _, Failure};

use super::{Follower, READ_FAILED, Session};
use crate::daemon::continuous::loss::{Commits, Loss};
use crate::daemon::continuous::state::Slot;

const SLOT_WAITS: &str = "the new replication slot waits for open transactions, which the agent's log names";

impl Session<'_> {
    pub(super) fn create_slot(&mut self) -> Result<(), Failure> {
        let Follower { context, control, source, .. } = *self.follower;
        let (log, _slots) = (self.log()?, control.lock_slots());
        control.lock().awaits_snapshot = None;
        let loss = self.note_loss(log.as_ref());
        // Ignore a failure to drop the replication slots at the source's former URLs. The supervisor task retries the
        // drop, and reports if it fails.
        context.folder.release_former_slots(&self.source, &|former| context.drop_slot(former)).ok();
        self.state.slot = None;
        self.store.create_directory()?;
        self.save()?;
        context.folder.record_slot(&self.source)?;
        let mut logged = String::new();
        log.create_waiting(source, &mut |cause| self.report_wait(&cause, &mut logged))
            .attempt(|| "the agent can't create the replication slot")?;
        let missing = log.check(source).attempt(|| READ_FAILED)?.missing;
        if !missing.is_empty() {
            let steps: Vec<_> = missing.iter().map(|it| format!("{}: {}", it.problem, it.remedy)).collect();
            return Err(
                Failure::new(Code::ContinuousNotReady, "the server lacks a setting or grant").advise(steps.join(" "))
            );
        }
        // The server may have become the primary only after the first comparison.
        if !matches!(loss, Ok(Some(_))) {
            self.note_loss(log.as_ref())?;
        }
        self.state.slot = Some(Slot { created: context.machine.clock.wall(), url: self.source.facts.url.clone() });
        (self.state.bookmark, self.state.earlier) = (Bookmark::default(), None);
        self.save()
    }

    /// Shows that the slot is waiting, and lets backups proceed without it. Returns whether to go on waiting.
    fn report_wait(&self, cause: &SourceError, logged: &mut String) -> bool {
        let why = cause.to_string();
        if why != *logged {
            tracing::warn!(source = %self.follower.source, why, "continuous protection waits");
            *logged = why;
        }
        let is_stopped = self.follower.control.update(|shared| {
            (shared.answered, shared.failure) = (shared.signals.sync, Some((cause.code(), SLOT_WAITS.to_owned())));
            shared.signals.stop.is_some()
        });
        !is_stopped && !self.has_source_changed()
    }

    /// Records which transactions of the journal the server at the source's URL lacks, if any.
    pub(super) fn note_loss(&mut self, log: &dyn TransactionLog) -> Result<Option<Loss>, Failure> {
        if self.state.bookmark == Bookmark::default() {
            return Ok(None);
        }
        let Some(divergence) = log.divergence(&self.state.bookmark).attempt(|| READ_FAILED)? else { return Ok(None) };
        let intervals = self.state.earlier.iter().chain(&self.state.interval);
        let mut commits = Commits::after(intervals.clone().find_map(|it| it.first_mark));
        for interval in intervals {
            // A damaged part ends its interval, as it does for a restore.
            for (part, _) in (1..=interval.parts).map_while(|number| self.store.part(&interval.base, number).ok()) {
                Entries::new(&part).map_while(Result::ok).for_each(|entry| commits.add(interval.base.snapshot, &entry));
            }
        }
        let now = self.follower.context.machine.clock.wall();
        let Some(loss) = commits.loss(divergence, now) else { return Ok(None) };
        if !self.state.losses.iter().any(|it| it.is_same_as(&loss)) {
            tracing::warn!(source = %self.follower.source, "{}", loss.describe(&self.source.name));
        }
        self.state.losses.retain(|it| it.is_recent(now) && !it.is_same_as(&loss));
        self.state.losses.push(loss.clone());
        self.publish_losses();
        Ok(Some(loss))
    }

    /// Passes the losses to the supervisor, which reports them.
    pub(super) fn publish_losses(&self) {
        let described = self.state.losses.iter().map(|it| (it.clone(), it.describe(&self.source.name)));
        self.follower.control.lock().losses = described.collect();
    }
}
