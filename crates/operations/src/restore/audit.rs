//! Records restores in the audit log, from which notifications learn of them.

use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_model::failure::Failure;
use strongroom_model::restores::RestoreKind;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ReportRestore, ReviewRestore};

use crate::Client;
use crate::coordinator::{Coordinator, rows};
use crate::policy::stored;

/// A restore has already happened, and does not wait long for a coordinator that is down.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A restore that has ended.
pub(super) struct Ended<'a> {
    pub(super) restore: RestoreId,
    pub(super) source: &'a str,
    pub(super) snapshot: SnapshotId,
    pub(super) kind: RestoreKind,
    pub(super) failure: Option<Code>,
}

/// Records a restore; a failure to do so is only a warning.
pub(super) fn record(client: &Client, ended: &Ended<'_>) {
    if client.location.from_agent.is_some() || !client.installation().exists {
        return;
    }
    let report = ReportRestore {
        restore: ended.restore.0.to_vec(),
        source: ended.source.to_owned(),
        snapshot: ended.snapshot.0.to_vec(),
        kind: ended.kind.word().to_owned(),
        failed: ended.failure.map_or(0, |code| code.number().into()),
    };
    let coordinator = Coordinator::open(&client.with_timeout(TIMEOUT).without_totp());
    let what = "the restore was not recorded in the audit log, and no notification is sent";
    match coordinator.and_then(|mut coordinator| coordinator.execute(Command::ReportRestore(report), what)) {
        Ok(()) => client.installation().host.notify(client),
        // A room on read-only media can still be restored from.
        Err(failure) if failure.code() == Code::VolumeFailed => {}
        Err(failure) => client.warn(failure.chain().join(": ")),
    }
}

/// Records that the records of a restore were signed off, or flagged as wrong.
pub fn review(client: &Client, source: &str, restore: RestoreId, is_accepted: bool) -> Result<(), Failure> {
    let mut coordinator = Coordinator::open(client)?;
    let source = rows::bytes(&stored::read_source(&mut coordinator, source)?.0.source)?;
    let review = ReviewRestore { source, restore: restore.0.to_vec(), is_accepted };
    coordinator.execute(Command::ReviewRestore(review), "the review was not recorded")
}
