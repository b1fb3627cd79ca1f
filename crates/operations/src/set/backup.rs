//! Takes a snapshot of a recovery set now: one backup per member, all at the same time.

use strongroom_backup::recovery_set::SetCapture;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::snapshots::{SetSnapshot, SetSnapshotMember};
use crate::Client;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;

/// The result of a set's backup.
pub struct SetBackup {
    /// The set's snapshot; `None` if no member took part in one.
    pub snapshot: Option<SetSnapshot>,
    /// The result for each member, in restore order.
    pub members: Vec<Result<BackupReport, Failure>>,
}

/// Backs up the members of a set. `request` gives the tags and the number of readers.
pub fn backup(client: &Client, name: &str, request: &BackupRequest<'_>) -> Result<SetBackup, Failure> {
    let set = super::find(client, name)?;
    let capture = SetCapture { name: set.set.clone(), id: new_run(client)?, members: set.ids.clone() };
    let installation = client.installation();
    let members: Vec<Result<BackupReport, Failure>> = std::thread::scope(|scope| {
        let handles = set.members.iter().zip(installation.agents.set_backups(capture));
        let threads: Vec<_> = handles
            .map(|(source, job)| scope.spawn(move || job(client, &BackupRequest { source, ..*request })))
            .collect();
        let died = || Failure::new(Code::Internal, "the backup was aborted by an internal error");
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| Err(died()))).collect()
    });
    installation.host.notify(client);
    let capture = members.iter().flatten().find_map(|report| Some(report.totals.set.as_ref()?.capture.clone()));
    let snapshot = capture.map(|capture| {
        let member = |(source, report): (&String, &Result<BackupReport, Failure>)| {
            let taken = report.as_ref().ok().and_then(|it| Some((&it.totals, it.totals.set.as_ref()?)));
            match taken.filter(|(_, share)| share.capture.id == capture.id) {
                Some((totals, share)) => SetSnapshotMember::new(source, totals.snapshot, totals.complete, share),
                None => SetSnapshotMember::missing(source),
            }
        };
        SetSnapshot::new(&capture, set.members.iter().zip(&members).map(member).collect())
    });
    Ok(SetBackup { snapshot, members })
}
