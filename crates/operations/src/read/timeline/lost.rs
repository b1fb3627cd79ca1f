//! Finds the changes that a restore lost: the change records that a later snapshot has and the restored one lacks.
//!
//! The comparison uses no clock, so a change just before or after the restored snapshot is never misplaced.

use std::collections::BTreeSet;

use strongroom_backup::snapshot::change_log::ChangeLog;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::replay::{Target, locate};
use strongroom_backup::snapshot::view::{SnapshotView, ViewError, compare};
use strongroom_core::audit::AuditEvent;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::profile::Profile;
use strongroom_core::time::WallTime;
use strongroom_journal::TransactionId;
use strongroom_model::failure::Failure;
use strongroom_model::restores::{RESTORE_ACTION, ReportPointRestore, ReportRestore, RestoreKind};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::Manifests;
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::audit::{checkpoint, events};
use crate::read::reader::SnapshotReader;
use crate::read::reader::journal::SourceJournal;

/// Audit events per request.
const PAGE: u32 = 500;

/// A restore that went back past a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Rollback<'m> {
    pub(super) restored: &'m VerifiedManifest,
    /// The last transaction that was replayed over it.
    transaction: Option<TransactionId>,
    pub(super) later: &'m VerifiedManifest,
}

impl Rollback<'_> {
    /// Opens the snapshot or the point that was restored.
    pub(super) fn open(&self, client: &Client, reader: &SnapshotReader) -> Result<OpenSnapshot, Failure> {
        let Some(id) = self.transaction else { return reader.decryptor().snapshot(reader.manifests(), self.restored) };
        let head = self.restored.head();
        let journal = SourceJournal::open(client, reader, head.source)?.up_to(head.sequence);
        journal.replay(locate(&journal, Target::After(id))?)
    }
}

/// The snapshot that was restored, and the later one to compare it with: the last before the restore, at most `selected`.
/// `is_named` says that the user chose that one.
pub(super) fn snapshots<'m>(
    client: &Client,
    manifests: &'m Manifests,
    selected: &'m VerifiedManifest,
    is_named: bool,
    restored: Option<&str>,
) -> Result<Rollback<'m>, Failure> {
    let (source, newest) = (selected.head().source, selected.head().sequence);
    let name = manifests.name(source);
    let select = |selector: &str| {
        manifests.select(&if selector.contains('@') { selector.to_owned() } else { format!("{name}@{selector}") })
    };
    let given = restored.map(select).transpose()?;
    if let Some(other) = given.filter(|given| given.head().source != source) {
        let what = format!("snapshot {} is not of {name}", text::short(other.head().snapshot));
        return Err(Failure::new(Code::Usage, what).advise(format!("List its snapshots: strongroom snapshots {name}")));
    }
    // The snapshots after a restored one and before its restore, the oldest first.
    let between = |restored: &VerifiedManifest, time: WallTime| {
        let range = restored.head().sequence + 1..=newest;
        let mut later: Vec<_> = manifests
            .of_source(source)
            .filter(|it| range.contains(&it.head().sequence) && it.head().started <= time)
            .collect();
        later.sort_by_key(|it| it.head().sequence);
        later
    };
    let pair = |snapshot: SnapshotId, transaction, time| {
        let restored = manifests.of_source(source).find(|it| it.head().snapshot == snapshot)?;
        let is_wanted = given.is_none_or(|given| given.head().snapshot == snapshot);
        between(restored, time).pop().filter(|_| is_wanted).map(|later| Rollback { restored, transaction, later })
    };
    if let Some(found) = last_restore(client, &name, pair)? {
        return Ok(found);
    }
    let Some(restored) = given else {
        let what = format!("the audit log has no full restore of {name} that went back past a snapshot");
        return Err(Failure::new(Code::NotFound, what).advise(format!(
            "If there is a snapshot of the damaged database, name both: strongroom timeline {name}@DAMAGED --lost --restored SNAPSHOT"
        )));
    };
    let id = text::short(restored.head().snapshot);
    match between(restored, WallTime(i64::MAX))[..] {
        [] => Err(Failure::new(Code::NotFound, format!("{name} has no snapshot after {id}")).advise(
            "Lost changes are read from a later snapshot. Take one of the damaged database before you replace it.",
        )),
        [only] => Ok(Rollback { restored, transaction: None, later: only }),
        _ if is_named => Ok(Rollback { restored, transaction: None, later: selected }),
        _ => Err(Failure::new(
            Code::Ambiguous,
            format!("the audit log does not say when {id} was restored, and several snapshots follow it"),
        )
        .advise(format!(
            "Name the last one before the restore: strongroom timeline {name}@SNAPSHOT --lost --restored {id}"
        ))),
    }
}

/// Applies `select` to the snapshot, last transaction and time of each full restore of a source, and returns the newest result.
fn last_restore<T>(
    client: &Client,
    name: &str,
    select: impl Fn(SnapshotId, Option<TransactionId>, WallTime) -> Option<T>,
) -> Result<Option<T>, Failure> {
    const WHAT: &str = "can't read the audit log";
    let mut coordinator = Coordinator::look(client)?;
    let mut end = coordinator.read(WHAT, checkpoint)?.events;
    while end > 0 {
        let (start, mut last) = (end.saturating_sub(PAGE.into()), None);
        let mut from = start;
        while from < end {
            let page = coordinator.read(WHAT, |rpc| events(rpc, from, PAGE))?;
            from += (page.events.len() as u64).max(1);
            let decoded = page.events.iter().filter_map(|bytes| AuditEvent::decode(bytes).ok());
            let restores = decoded.filter(|it| it.action.as_str() == RESTORE_ACTION && it.result.as_str().is_empty());
            let reports = restores.filter_map(|it| Some((ReportRestore::from_object(it.object.as_str())?, it)));
            let is_wanted = |it: &ReportRestore| {
                it.kind == RestoreKind::Full
                    && it.source.as_str() == name
                    && [0, Code::RestoreIncomplete.number()].contains(&it.failed)
            };
            last = reports
                .filter(|(it, _)| is_wanted(it))
                .filter_map(|(it, event)| {
                    let transaction = ReportPointRestore::transaction_in(event.object.as_str());
                    select(it.snapshot, transaction.and_then(|id| id.parse().ok()), event.wall)
                })
                .next_back()
                .or(last);
        }
        if last.is_some() {
            return Ok(last);
        }
        end = start;
    }
    Ok(None)
}

/// The records in one log of `later` that `restored` does not have.
pub(super) fn entries(
    restored: &SnapshotView<'_, DepotStore>,
    later: &SnapshotView<'_, DepotStore>,
    profile: &Profile,
    log: &ChangeLog<'_, DepotStore>,
) -> Result<Vec<Vec<u8>>, ViewError> {
    let (mut old, mut new) = (Vec::new(), Vec::new());
    let mut visit = |_: &str, _, before: Option<&[u8]>, after: Option<&[u8]>| {
        // Pruned records were not replaced by anything.
        old.extend(before.filter(|_| after.is_some()).map(<[u8]>::to_vec));
        new.extend(after.map(<[u8]>::to_vec));
    };
    compare(restored, later, Some(log.class.name()), &Progress::default(), Some(&mut visit))?;
    // A product may move a replaced record to another key, with its old time, as DataHub does with an aspect.
    let earlier = ChangeLog::of_profile(restored, profile)?.into_iter().find(|it| it.class.name() == log.class.name());
    let times = old.iter().filter_map(|record| earlier.as_ref()?.time(record).transpose());
    let known: BTreeSet<WallTime> = times.map(|time| time.map(|time| time.lo)).collect::<Result<_, _>>()?;
    let mut changes = Vec::new();
    for record in new {
        if log.time(&record)?.is_some_and(|time| !known.contains(&time.lo)) {
            changes.push(record);
        }
    }
    Ok(changes)
}
