//! Takes a snapshot of a recovery set now: one backup per member, all at the same time.

use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::RecoverySet;
use super::snapshots::{SetSnapshot, SetSnapshotMember};
use crate::Client;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;

/// How often a set is captured if other runs of its members keep starting first.
const ATTEMPTS_MAX: usize = 3;

/// The result of a set's backup.
pub struct SetBackup {
    /// The set's snapshot; `None` if no member took part in one.
    pub snapshot: Option<SetSnapshot>,
    /// The result for each member, in restore order.
    pub members: Vec<Result<BackupReport, Failure>>,
}

impl SetBackup {
    /// Whether all members were backed up, but in different captures of the set.
    fn is_split(&self) -> bool {
        let captures = self.members.iter().map(|member| Some(member.as_ref().ok()?.totals.set.as_ref()?.capture.id));
        captures.collect::<Option<Vec<_>>>().is_some_and(|ids| ids.iter().any(|id| Some(id) != ids.first()))
    }
}

/// Backs up the members of a set. `request` gives the tags and the number of readers.
pub fn backup(client: &Client, name: &str, request: &BackupRequest<'_>) -> Result<SetBackup, Failure> {
    let set = super::find(client, name)?;
    for _ in 1..ATTEMPTS_MAX {
        let taken = take(client, &set, request)?;
        if !taken.is_split() {
            return Ok(taken);
        }
        client.observer.notice(&format!("A member of {name} started late, so the set is backed up again."));
    }
    take(client, &set, request)
}

fn take(client: &Client, set: &RecoverySet, request: &BackupRequest<'_>) -> Result<SetBackup, Failure> {
    // Started members wait only briefly for a busy one.
    for member in &set.members {
        match client.installation().agents.wait_until_idle(client, member) {
            Err(failure) if failure.code() == Code::Interrupted => return Err(failure),
            // The member's backup reports any other failure, which must not prevent those of the rest.
            _ => {}
        }
    }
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
