//! Collects the selected changes of a revert and writes them: in one transaction, or in parts if they exceed its limits.

use std::error::Error as _;
use std::sync::Arc;

use strongroom_backup::repair::changeset::{
    ChangeFilter, ChangeSet, ChangeSetError, Collector, Part, Purpose, RECORDS_MAX, ROW_BYTES_MAX,
};
use strongroom_backup::repair::events::{Choice, Events, Remainder};
use strongroom_backup::repair::partial::{Asked, FromSnapshot, OnConflict, Policy};
use strongroom_backup::snapshot::key_changes::KeyChanges;
use strongroom_backup::snapshot::view::RecordChange;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use super::{ApproveRevert, RevertRange, RevertRequest};
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::change_filter::collect_between;
use crate::read::reader::SnapshotReader;
use crate::restore::adaptation::AdaptationRequest;
use crate::restore::later::Later;
use crate::restore::series::{Ran, Series, SeriesObserver};
use crate::restore::session::{self, ConflictRule, PartialReport};
use crate::restore::snapshot_run::SnapshotRun;

/// A part has about this fraction of the limits of a transaction. That bounds memory, and leaves room for related records.
const LIMIT_DIVISOR: usize = 4;

/// A part that is too large is halved until it has this fraction of its first size. Beyond that, its records belong
/// together.
const SPLIT_DIVISOR_MAX: u32 = 16;

/// The changes that a revert selects.
pub(super) struct Selected {
    /// The end of the range whose values are not written.
    pub(super) other: OpenSnapshot,
    pub(super) filter: ChangeFilter,
    pub(super) events: Events,
    pub(super) choice: Option<Choice>,
    pub(super) key_changes: KeyChanges,
}

/// A revert whose range is open.
pub(super) struct Writer<'a> {
    pub(super) client: &'a Client,
    pub(super) reader: &'a SnapshotReader,
    pub(super) request: &'a RevertRequest<'a>,
    pub(super) range: RevertRange,
    pub(super) run: &'a SnapshotRun<'a>,
    /// The snapshot to which a rollback probably went.
    pub(super) baseline: Option<OpenSnapshot>,
    /// The options that decide what is written, for a second person to approve.
    pub(super) details: Vec<String>,
    pub(super) approve: ApproveRevert<'a>,
}

impl Writer<'_> {
    /// Writes the changes. If they need several transactions, those are reported to `series`, or refused without one.
    pub(super) fn write_all(
        &self,
        selected: Selected,
        series: Option<&dyn SeriesObserver>,
    ) -> Result<Option<PartialReport>, Failure> {
        let failure = match self.collect(&selected, &selected.filter) {
            Ok(changes) => {
                let remainder = self.remainder(&selected, &changes);
                drop(selected);
                return self.write(&changes, remainder, self.request.is_plan_only, &[]);
            }
            Err(failure) => failure,
        };
        match (failure.source().and_then(|it| it.downcast_ref()), series) {
            (Some(&ChangeSetError::TooLarge { records, bytes }), Some(observer)) => {
                let count = (records * LIMIT_DIVISOR).div_ceil(RECORDS_MAX);
                let count = count.max((bytes * LIMIT_DIVISOR).div_ceil(ROW_BYTES_MAX));
                self.write_in_parts(selected, records, u32::try_from(count).unwrap_or(u32::MAX), observer)
                    .map(|()| None)
            }
            _ => Err(failure),
        }
    }

    fn write_in_parts(
        &self,
        mut selected: Selected,
        records: usize,
        count: u32,
        observer: &dyn SeriesObserver,
    ) -> Result<(), Failure> {
        let whole = selected.filter.part.unwrap_or(Part { number: 1, count: 1 });
        let (is_plan_only, is_consented) = (self.request.is_plan_only, self.run.is_consented.get());
        let series = Series { steps: split(whole, count), observer, is_plan_only, is_consented };
        let authorize = || {
            self.run.is_consented.set(true);
            let (records, options) = (records as u64, self.details.clone());
            self.run.authorize_all(options, [records; 3], &format!("about {} records", text::count(records)))
        };
        let mut taken: Option<ChangeSet> = None;
        series.run(&authorize, &mut |part, position, earlier| {
            selected.filter.part = Some(*part);
            let written = self.collect(&selected, &selected.filter).and_then(|changes| {
                selected.events.keep_known(&mut taken, &changes);
                let all = taken.as_ref().filter(|_| position.number == position.count);
                let remainder = all.map_or_default(|all| self.remainder(&selected, all));
                self.write(&changes, remainder, position.is_preview, earlier)
            });
            match written {
                Err(failure) if failure.code() != Code::RestoreTooLarge => Err(failure),
                Err(_) if part.count / count / whole.count < SPLIT_DIVISOR_MAX => Ok(Ran::Split(split(*part, 2))),
                Err(failure) => Err(failure.advise(
                    "These records belong to one object, so they can't be divided. Restore the classes one by one with \
                     `strongroom restore --class`, or the whole snapshot.",
                )),
                Ok(report) => Ok(Ran::Done(report.map(Box::new))),
            }
        })
    }

    fn collect(&self, selected: &Selected, filter: &ChangeFilter) -> Result<ChangeSet, Failure> {
        let Self { client, reader, request, run, .. } = *self;
        let (view, progress, transaction) = (run.snapshot.view()?, Arc::default(), self.range.transaction);
        let _watch = client.track(Operation::Query, "collecting the changes".to_owned(), &progress);
        let (purpose, ends, side) = if request.reapply {
            (Purpose::Reapply, [&selected.other, &run.snapshot], "after")
        } else {
            (Purpose::Revert, [&run.snapshot, &selected.other], "before")
        };
        let collector = Collector::new(&view, run.profile.as_ref(), filter, purpose);
        let collector = collector.map(|it| it.with_key_changes(selected.key_changes.clone()));
        let mut changes = collect_between(reader, ends, collector, filter, &progress)?;
        if !request.reapply {
            selected.events.spare_bookkeeping(&mut changes);
        }
        if selected.choice.is_some() {
            selected.events.add_purged_parts(&mut changes);
        }
        changes.point = transaction.map(|id| text::quoted(&format!("{}@{side}:{id}", request.range)));
        if !run.snapshot.manifest.head().complete && transaction.is_none() && request.filter.kinds.is_empty() {
            withhold_deletions(&mut changes);
        }
        Ok(changes)
    }

    fn remainder(&self, selected: &Selected, changes: &ChangeSet) -> Remainder {
        let command = self.range.command(self.request.range, &self.request.to.shell_word(self.client));
        selected.events.left_by(changes, selected.choice.as_ref(), &command)
    }

    fn write(
        &self,
        changes: &ChangeSet,
        remainder: Remainder,
        is_plan_only: bool,
        earlier: &[RestoreId],
    ) -> Result<Option<PartialReport>, Failure> {
        let Self { reader, request, run, range, approve, .. } = *self;
        let (view, profile, head) = (run.snapshot.view()?, run.profile.as_ref(), run.snapshot.manifest.head());
        let RevertRequest { values, ignored_columns, on_conflict, .. } = *request;
        let (edited, blocked) = session::rules(on_conflict.or(Some(ConflictRule::Skip)), OnConflict::Skip);
        let policy = Policy { changed: edited, blocked, remake: true, overwrite_needed: false };
        let (rules, later) = (profile.map_or_default(|it| it.references.clone()), Later { reader, head });
        let baseline = self.baseline.as_ref().map(OpenSnapshot::view).transpose()?;
        let records = FromSnapshot::new(&view, baseline.as_ref(), &rules, Asked::default(), policy)
            .and_then(|it| it.with_profile(profile));
        let records = records
            .attempt(|| "can't resolve the snapshot's references")?
            .with_changes(changes)
            .with_remainder(remainder)
            .with_adaptation(AdaptationRequest { values, ignored_columns, new_keys: false }.resolve(&view)?)
            .with_later(&later)
            .with_erasures(run.eraser.as_deref(), head.sequence)
            .with_finding(run.suspicion().filter(|_| !request.reapply))
            .with_earlier(earlier);
        run.run(&records, self.details.clone(), is_plan_only, &|subject, plan| approve(range, subject, plan))
    }
}

/// Divides a part into smaller ones.
fn split(part: Part, pieces: u32) -> Vec<Part> {
    let count = part.count.saturating_mul(pieces);
    (part.number..=count).step_by(part.count as usize).map(|number| Part { number, count }).collect()
}

/// A record that an incomplete snapshot lacks may have existed all the same, so its absence is no reason to delete it.
fn withhold_deletions(changes: &mut ChangeSet) {
    let (kind, word) = if changes.purpose == Purpose::Reapply {
        (RecordChange::Removed, "removed")
    } else {
        (RecordChange::Added, "added")
    };
    for (name, class) in &mut changes.classes {
        let all = class.records.len();
        class.records.retain(|_, delta| delta.kind() != kind);
        if class.records.len() < all {
            let message = format!(
                "{} not deleted, because the snapshot that lacks them is incomplete. To delete them, run the command again with --only {word}",
                text::plural((all - class.records.len()) as u64, "record is", "records are")
            );
            changes.findings.push(Finding { severity: Severity::Incomplete, subject: name.clone(), message });
        }
    }
}
