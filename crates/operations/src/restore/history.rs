//! Lists past restores from the audit log, whichever program ran them.

use std::collections::BTreeMap;

use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::evidence::field;
use strongroom_model::failure::Failure;
use strongroom_model::restores::{RESTORE_ACTION, REVIEW_ACTION, ReportRestore, RestoreKind, ReviewRestore};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::history::{self, Entry, Selection};
use crate::read::disclosure::Details;

/// A restore or an undo that has ended. One from before feature level 13 has no details.
#[derive(Clone, Debug)]
pub struct PastRestore {
    /// Its id.
    pub restore: RestoreId,
    /// The position of its audit event.
    pub event: u64,
    /// The position of the event with its details.
    pub detail_event: Option<u64>,
    /// When it ended.
    pub time: WallTime,
    /// Who ran it.
    pub operator: String,
    /// The name of the snapshot's source.
    pub source: String,
    /// That source's id.
    pub source_id: Option<SourceId>,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// How much of it.
    pub kind: RestoreKind,
    /// The number of the error code; 0 on success.
    pub failed: u16,
    /// The records that it wrote, or was to write.
    pub records: Option<u64>,
    /// `masked` or `clone`, if it was masked.
    pub masking: Option<String>,
    /// The restore that it undoes.
    pub undoes: Option<RestoreId>,
    /// The undo that took it back.
    pub undone_by: Option<RestoreId>,
    /// Who approved it.
    pub approver: Option<String>,
    /// Its last review.
    pub review: Option<Review>,
}

/// The review of a restore.
#[derive(Clone, Debug)]
pub struct Review {
    /// Whether the records were signed off.
    pub is_accepted: bool,
    /// The reviewer.
    pub by: String,
    /// Its time.
    pub time: WallTime,
    /// The position of its audit event.
    pub event: u64,
}

impl PastRestore {
    /// Decrypts its target and records, which takes a key and the right to read the source. An undo has none of its own.
    pub fn details(&self, client: &Client) -> Result<Option<Details>, Failure> {
        let Some((source, event)) = self.source_id.zip(self.detail_event) else { return Ok(None) };
        let encrypted = history::attachment(&mut Coordinator::look(client)?, Selection::Restores, event)?;
        (!encrypted.is_empty()).then(|| Details::decrypt(client, source, &encrypted)).transpose()
    }
}

/// Joins the events of each restore.
#[derive(Default)]
pub struct RestoreLog {
    /// The restores so far, in the log's order.
    pub restores: Vec<PastRestore>,
    /// The details of restores whose own event is still to come.
    details: BTreeMap<String, Entry>,
    /// The position and the source of the last `restore.authorise`.
    authorised: Option<(u64, String)>,
    /// The unused approvers, by operator and source.
    approvers: BTreeMap<(String, String), String>,
}

impl RestoreLog {
    /// Takes the next event of the log.
    pub fn read(&mut self, entry: &Entry) {
        let word = |index| entry.object.split(' ').nth(index).unwrap_or_default().to_owned();
        match entry.action.as_str() {
            _ if entry.refusal.is_some() => {}
            "restore.authorise" => self.authorised = Some((entry.number, word(0))),
            "approval.use" => {
                if let Some((_, source)) = self.authorised.take_if(|(number, _)| *number + 1 == entry.number) {
                    self.approvers.insert((entry.actor.clone(), source), word(3));
                }
            }
            "restore.detail" => {
                self.details.insert(word(1), entry.clone());
            }
            RESTORE_ACTION => self.add(entry),
            REVIEW_ACTION => {
                if let Some(ReviewRestore { restore, is_accepted, .. }) = ReviewRestore::from_object(&entry.object)
                    && let Some(it) = self.find(restore)
                {
                    it.review =
                        Some(Review { is_accepted, by: entry.actor.clone(), time: entry.time, event: entry.number });
                }
            }
            _ => {}
        }
    }

    fn find(&mut self, restore: RestoreId) -> Option<&mut PastRestore> {
        self.restores.iter_mut().rfind(|it| it.restore == restore)
    }

    fn add(&mut self, entry: &Entry) {
        let Some(ReportRestore { restore, source, snapshot, kind, failed }) = ReportRestore::from_object(&entry.object)
        else {
            return;
        };
        let detail = self.details.remove(&restore.to_string());
        let object = detail.as_ref().map_or("", |it| it.object.as_str());
        let source_id = object.split(' ').next().unwrap_or_default();
        let undoes: Option<RestoreId> = field(object, "undoes").and_then(|id| id.parse().ok());
        if let Some(undone) = undoes.filter(|_| failed == 0).and_then(|id| self.find(id)) {
            undone.undone_by = Some(restore);
        }
        // A restore that writes nothing uses its approval and has no event, so a later one must not inherit it.
        let is_live = field(object, "live") == Some("true");
        let approver = self.approvers.remove(&(entry.actor.clone(), source_id.to_owned())).filter(|_| is_live);
        self.restores.push(PastRestore {
            restore,
            event: entry.number,
            detail_event: detail.as_ref().map(|it| it.number),
            time: entry.time,
            operator: entry.actor.clone(),
            source: source.to_string(),
            source_id: source_id.parse().ok(),
            snapshot,
            kind,
            failed,
            records: field(object, "records").and_then(|it| it.parse().ok()),
            masking: field(object, "masking").filter(|it| *it != "none").map(str::to_owned),
            undoes,
            undone_by: None,
            approver,
            review: None,
        });
    }
}

/// The restores of the caller's sources, the newest first. Every role may list them.
pub fn list(client: &Client) -> Result<Vec<PastRestore>, Failure> {
    let mut log = RestoreLog::default();
    history::search(&mut Coordinator::look(client)?, Selection::Restores, |entry, _| log.read(&entry))?;
    log.restores.reverse();
    Ok(log.restores)
}
