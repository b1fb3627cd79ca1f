//! Selects the log entries of one source, including those that only earlier snapshots have.

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use strongroom_backup::snapshot::change_log::{Authorship, ChangeLog, ClockHistory};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{RecordChange, SnapshotView, ViewError, compare};
use strongroom_connector::time_zone::SourceZone;
use strongroom_core::id::SnapshotId;
use strongroom_core::profile::Profile;
use strongroom_core::time::Interval;
use strongroom_repository::store::DepotStore;

use super::{TimelineChange, TimelineFilter};
use crate::installation::agents::IntervalShown;

/// Decides which entries of a source are listed.
pub(super) struct EntrySelection<'a> {
    pub(super) source: &'a str,
    pub(super) profile: &'a Profile,
    pub(super) clock: &'a ClockHistory,
    pub(super) zone: Option<SourceZone>,
    /// Whether the entries are the records themselves, whose keys repeat across classes.
    pub(super) are_last_edits: bool,
    pub(super) period: Interval,
    pub(super) filter: &'a TimelineFilter<'a>,
    /// The full names of the filter's classes.
    pub(super) classes: BTreeSet<String>,
}

impl EntrySelection<'_> {
    /// The change of a record, if it is wanted, and a digest that identifies it in every snapshot.
    pub(super) fn select(
        &self,
        log: &ChangeLog<'_, DepotStore>,
        record: &[u8],
    ) -> Result<Option<(u64, TimelineChange)>, ViewError> {
        let Some(stated) = log.time(record)? else { return Ok(None) };
        let in_utc = log.to_utc(record, stated, self.zone.as_ref())?;
        let interval = self.clock.correct(in_utc).unwrap_or(in_utc);
        if interval.is_apart_from(self.period) {
            return Ok(None);
        }
        let (entry, TimelineFilter { classes, users, changes }) = (log.entry(record)?, self.filter);
        let author = Authorship { user: entry.user.clone(), change: entry.change.clone(), kind: None, fields: None };
        let is_selected = |class: &String| self.classes.contains(class) || self.classes.contains(log.root_class(class));
        let is_wanted = (users.is_empty() || users.iter().any(|user| author.is_by(user)))
            && (changes.is_empty() || changes.iter().any(|id| author.is_change(id)))
            && (classes.is_empty() || entry.class.as_ref().is_some_and(is_selected));
        if !is_wanted {
            return Ok(None);
        }
        let change = log.change(record, stated)?;
        let own_key = change.record.strip_prefix(log.class.name()).filter(|_| !log.holds_versions());
        let own_key = if self.are_last_edits { Some(change.record.as_str()) } else { own_key };
        let what = log.class.schema().is_keyless().then_some(&change.what);
        let identity =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((stated.lo.0, own_key, what, &entry.key));
        let change = TimelineChange {
            source: self.source.to_owned(),
            record: change.record,
            raw_time: stated.lo.to_rfc3339(),
            time: IntervalShown::new(interval),
            concurrent: false,
            user: author.user,
            what: if self.are_last_edits { "edited".to_owned() } else { change.what },
            action: entry.kind.map(|kind| match kind {
                RecordChange::Added => "added",
                RecordChange::Removed => "removed",
                RecordChange::Changed => "changed",
            }),
            class: entry.class.clone(),
            key: entry.key.clone(),
            name: entry.name.clone(),
            fields: None,
            change_id: author.change,
            last_seen_in: None,
            raw: stated.lo,
            interval,
            entry: Some(entry),
        };
        Ok(Some((identity, change)))
    }

    /// Passes on the entries that `earlier` has and `later` lacks, unless they were `seen`. It reads only the parts of
    /// the logs that differ.
    pub(super) fn pruned(
        &self,
        snapshot: SnapshotId,
        [earlier, later]: [&SnapshotView<'_, DepotStore>; 2],
        seen: &mut HashSet<u64>,
        add: &mut dyn FnMut(TimelineChange),
    ) -> Result<(), ViewError> {
        let mut take = |(identity, change): (u64, TimelineChange)| {
            if seen.insert(identity) {
                add(TimelineChange { last_seen_in: Some(snapshot), ..change });
            }
        };
        for log in ChangeLog::of_profile(earlier, self.profile)? {
            if !later.class(log.class.name()).is_ok_and(|it| it.schema().key == log.class.schema().key) {
                log.class.scan(|record| self.select(&log, record), &mut take)?;
                continue;
            }
            let mut outcome = Ok(());
            let mut visit = |_: &str, _, old: Option<&[u8]>, _: Option<&[u8]>| {
                if let (Some(old), Ok(())) = (old, &outcome) {
                    outcome = self.select(&log, old).map(|found| found.into_iter().for_each(&mut take));
                }
            };
            compare(earlier, later, Some(log.class.name()), &Progress::default(), Some(&mut visit)).and(outcome)?;
        }
        Ok(())
    }
}
