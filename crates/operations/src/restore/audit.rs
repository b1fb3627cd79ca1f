//! Records restores in the audit log, from which notifications learn of them, and has the next backups of the target
//! check their result.

use std::time::Duration;

use strongroom_backup::capture::anomaly::RestoreWatch;
use strongroom_backup::repair::partial::Plan;
use strongroom_connector::live::LiveTarget;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_model::evidence::DisclosureKind;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::restores::RestoreKind;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ReportRestore, ReviewRestore, WatchRestore};
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_retention::suspects::WatchedRestore;

use super::{Destination, target_source};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::stored_policy;
use crate::read::disclosure::{Details, Disclosure, RECORDS_MAX};
use crate::read::masking::Masking;
use crate::read::point::RecoveryPoint;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};

/// A restore has already happened, and does not wait long for a coordinator that is down.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A restore that has ended.
pub(super) struct Ended<'a> {
    pub(super) restore: RestoreId,
    pub(super) source: &'a str,
    pub(super) snapshot: SnapshotId,
    pub(super) point: Option<&'a RecoveryPoint>,
    pub(super) kind: RestoreKind,
    pub(super) failure: Option<Code>,
    pub(super) contents: Contents<'a>,
}

/// What a restore wrote, or was to write.
pub(super) enum Contents<'a> {
    /// A whole snapshot.
    Snapshot { selected: &'a SelectedSnapshot, target: &'a str, masking: Option<Masking<'a>>, replaces: bool },
    /// The records of a plan, and the number of changed records that it leaves alone.
    Records { reader: &'a SnapshotReader, source: SourceId, target: &'a str, plan: &'a Plan, left: u64 },
    /// A safety copy. An undo needs no key, so its event refers to that of the restore.
    SafetyCopy { undoes: Option<RestoreId>, records: u64 },
}

fn planned_records(plan: &Plan, target: &str) -> Details {
    let mut details = Details { target: target.to_owned(), ..Details::default() };
    for record in plan.records.iter().filter(|it| it.action.is_change()) {
        let class = plan.class_of(&record.triple).map_or_default(|it| it.live.schema.name.clone());
        *details.classes.entry(class).or_default() += 1;
        if details.records.len() < RECORDS_MAX {
            details.records.push(plan.name_of(&record.triple));
        } else {
            details.omitted += 1;
        }
    }
    details
}

fn record_contents(client: &Client, ended: &Ended<'_>) -> Result<(), Failure> {
    let (source, summary, details) = match ended.contents {
        Contents::Snapshot { selected, target, masking, replaces } => {
            let details = Details::of_snapshot(selected, None, target.to_owned());
            let summary = format!("{} live={replaces}", details.summary(masking));
            (selected.head().source, summary, Some((&selected.reader, details)))
        }
        Contents::Records { reader, source, target, plan, left } => {
            let details = planned_records(plan, target);
            (source, format!("{} live=true left={left}", details.summary(None)), Some((reader, details)))
        }
        Contents::SafetyCopy { undoes, records } => {
            let row =
                Coordinator::look(&client.with_timeout(TIMEOUT).without_totp())?.source_rows(Some(ended.source))?.pop();
            let Some((row, undoes)) = row.zip(undoes) else { return Ok(()) };
            (rows::id_of(&row)?, format!("records={records} undoes={undoes} live=true"), None)
        }
    };
    Disclosure { kind: DisclosureKind::Restore, source, summary: format!("{} {summary}", ended.restore), details }
        .record(client, "the audit log lacks the target and the records of this restore")
}

/// Records a restore; a failure to do so is only a warning.
pub(super) fn record(client: &Client, ended: &Ended<'_>) {
    if client.location.from_agent.is_some() || !client.installation().exists {
        return;
    }
    let contents = record_contents(client, ended);
    let last = ended.point.and_then(|point| point.last_included.as_ref());
    let report = ReportRestore {
        transaction: last.map_or_default(|it| it.id.clone()),
        committed_wall_us: last.map_or(0, |it| it.time.0),
        restore: ended.restore.0.to_vec(),
        source: ended.source.to_owned(),
        snapshot: ended.snapshot.0.to_vec(),
        kind: ended.kind.word().to_owned(),
        failed: ended.failure.map_or(0, |code| code.number().into()),
    };
    let coordinator = Coordinator::open(&client.with_timeout(TIMEOUT).without_totp());
    let what = "the restore was not recorded in the audit log, and no notification is sent";
    match coordinator.and_then(|mut coordinator| coordinator.execute(Command::ReportRestore(report), what)) {
        Ok(()) => {
            contents.unwrap_or_else(|failure| client.warn(failure.chain().join(": ")));
            client.installation().host.notify(client);
        }
        // A room on read-only media can still be restored from.
        Err(failure) if failure.code() == Code::VolumeFailed => {}
        Err(failure) => client.warn(failure.chain().join(": ")),
    }
}

/// A restore that has written into a database, which may be that of a source.
pub(super) struct Watch<'a> {
    /// The restore, or the one that was undone.
    pub(super) restore: RestoreId,
    /// The name of the snapshot's source.
    pub(super) source: &'a str,
    /// That source's id functions.
    pub(super) ids: &'a IdFunctions,
}

impl Watch<'_> {
    /// Has backups check the records that a plan has written. Without a plan, as after an undo, the checks end.
    pub(super) fn records(&self, client: &Client, target: &dyn LiveTarget, plan: Option<&Plan>) {
        let marks = |_, ids: &IdFunctions| Some(RestoreWatch::of_plan(self.restore.to_string(), plan?, ids).marks);
        let address = target.place();
        self.report(client, &target_source::at(client, &address).unwrap_or_default(), Some(&address), &marks);
    }

    /// Has the next backup of a fully restored source expect the rollback, and later ones check its references.
    pub(super) fn full(&self, client: &Client, to: &Destination<'_>, snapshot: &OpenSnapshot) {
        let marks = |source, ids: &IdFunctions| {
            let (id, is_own) = (self.restore.to_string(), source == snapshot.manifest.head().source);
            Some(
                if is_own { RestoreWatch::of_snapshot(id, &snapshot.body, ids) } else { RestoreWatch::of_full(id) }
                    .marks,
            )
        };
        let local: Vec<_> = target_source::find(client, to, "").unwrap_or_default().iter().map(|it| it.id).collect();
        self.report(client, &local, to.live(client).ok().map(|it| it.place()).as_deref(), &marks);
    }

    /// Has the next backup expect the rollback to a safety copy.
    pub(super) fn full_undo(&self, client: &Client, place: &str) {
        let marks = |_, _: &IdFunctions| Some(RestoreWatch::of_full(self.restore.to_string()).marks);
        self.report(client, &target_source::at(client, place).unwrap_or_default(), None, &marks);
    }

    /// Reports it for `local`, the sources on this host whose database is the target. If the snapshot's source is on another
    /// host, its agent gets a digest of the `address`, and compares that itself. A failure is at most a warning.
    fn report(&self, client: &Client, local: &[SourceId], address: Option<&str>, marks: Marks<'_>) {
        if client.location.from_agent.is_some() || !client.installation().exists {
            return;
        }
        let what = "the next backups will not check the result of this restore";
        let open = || Coordinator::open(&client.with_timeout(TIMEOUT).without_totp());
        let command = |source: SourceId, ids: &IdFunctions, address: Option<&str>| {
            let marks = marks(source, ids);
            Command::WatchRestore(WatchRestore {
                source: source.0.to_vec(),
                restore: self.restore.0.to_vec(),
                is_undone: marks.is_none(),
                marks: marks.unwrap_or_default(),
                target: address.map(|address| WatchedRestore::target_digest(ids, address).to_vec()),
            })
        };
        let send = || -> Result<(), Failure> {
            if let Some(folder) = client.local_agent()? {
                for source in local {
                    let Some(known) = folder.source(*source).attempt(|| what)? else { continue };
                    let ids = IdFunctions::new(folder.profile(), &known.secrets.id_key());
                    open()?.execute(command(*source, &ids, None), what)?;
                }
                if !local.is_empty() || folder.named(self.source).attempt(|| what)?.is_some() {
                    return Ok(());
                }
            }
            let mut coordinator = open()?;
            let Some(row) = coordinator.sources()?.remove(self.source).filter(|_| address.is_some()) else {
                return Ok(());
            };
            coordinator.execute(command(rows::id_of(&row)?, self.ids, address), what)
        };
        match send() {
            Err(failure) if !local.is_empty() && failure.code() != Code::VolumeFailed => {
                client.warn(failure.chain().join(": "));
            }
            Err(failure) => {
                tracing::info!(error = failure.chain().join(": "), "failed to report a restore to its source");
            }
            Ok(()) => {}
        }
    }
}

/// The marks of a restore under the id functions of a source.
type Marks<'a> = &'a dyn Fn(SourceId, &IdFunctions) -> Option<Vec<u8>>;

/// Records that the records of a restore were signed off, or flagged as wrong.
pub fn review(client: &Client, source: &str, restore: RestoreId, is_accepted: bool) -> Result<(), Failure> {
    let mut coordinator = Coordinator::open(client)?;
    let source = rows::bytes(&stored_policy::read_source(&mut coordinator, source)?.0.source)?;
    let review = ReviewRestore { source, restore: restore.0.to_vec(), is_accepted };
    coordinator.execute(Command::ReviewRestore(review), "the review was not recorded")
}
