//! Confirms that the changes which made snapshots suspect were intended.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_retention::guard::Pause;
use strongroom_retention::rules::Entry;
use strongroom_retention::suspects::{AnomalyTotals, Assessment, LISTED_MAX};

use super::Subject;
use crate::Client;
use crate::installation::coordinator::Coordinator;

/// What `accept` does, or would do.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct AcceptPlan {
    /// The source's name.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// The snapshots whose findings are closed, the oldest first; empty if they are closed already.
    pub snapshots: Vec<AcceptedSnapshot>,
    /// The number of the source's findings that stay open.
    pub still_open: u64,
    /// Whether a pause of the source's deletions ends.
    pub resumes_deletion: bool,
    /// Whether the changes were made.
    pub done: bool,
}

/// A snapshot that is accepted.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct AcceptedSnapshot {
    /// Its id.
    pub snapshot: SnapshotId,
    /// Its sequence number.
    pub sequence: u64,
    /// When it was taken.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub taken: WallTime,
    /// The size of its unusual changes.
    pub totals: AnomalyTotals,
}

impl AcceptPlan {
    /// Plans to accept a snapshot. With `with_earlier`, it accepts every suspect snapshot of the source up to that one.
    pub fn new(client: &Client, selector: &str, with_earlier: bool) -> Result<Self, Failure> {
        let (subject, selected) = Coordinator::look(client)?.target(selector)?;
        let state = &subject.suspects.state;
        let selected = selected.ok_or_else(|| refusal(&subject, format!("{selector} is a source, not a snapshot")))?;
        if !with_earlier && !state.flagged().contains(selected.sequence) {
            let what = match state.assess(selected.sequence) {
                Assessment::Affected => "is not suspect itself, but follows a suspect one",
                _ => "is not suspect",
            };
            return Err(refusal(&subject, format!("snapshot {} {what}", text::short(selected.snapshot))));
        }
        let wanted = if with_earlier { 1 } else { selected.sequence }..=selected.sequence;
        let accepted = |&Entry { snapshot, sequence, taken, .. }: &Entry| AcceptedSnapshot {
            snapshot,
            sequence,
            taken,
            totals: state.totals(sequence),
        };
        let snapshots: Vec<_> = open(&subject).filter(|it| wanted.contains(&it.sequence)).map(accepted).collect();
        let paused_by = subject.state.pause.and_then(Pause::sequence);
        Ok(Self {
            source: subject.label(),
            source_id: subject.state.source,
            still_open: state.open().count().saturating_sub(snapshots.len() as u64),
            resumes_deletion: snapshots.iter().any(|it| Some(it.sequence) == paused_by),
            snapshots,
            done: false,
        })
    }

    /// Closes the findings.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        let mut coordinator = Coordinator::open(client)?;
        self.snapshots.iter().try_for_each(|it| coordinator.accept(self.source_id, it.sequence))?;
        drop(coordinator);
        // As after every change of retention, so that a stopped room saves it for a rebuild of its coordinator.
        if let Err(failure) = client.installation().depots.collect(client, &[self.source_id], false) {
            client.warn(failure.chain().join(": "));
        }
        client.installation().host.notify(client);
        self.done = true;
        Ok(())
    }
}

fn open(subject: &Subject) -> impl DoubleEndedIterator<Item = &Entry> {
    subject.history.iter().filter(|it| subject.suspects.state.open().contains(it.sequence))
}

fn refusal(subject: &Subject, what: String) -> Failure {
    let ids: Vec<String> = open(subject).rev().take(LISTED_MAX).map(|it| text::short(it.snapshot)).collect();
    let name = subject.handle();
    Failure::new(Code::Usage, what).advise(match ids.as_slice() {
        [] if subject.state.pause.is_some() => {
            format!("To end the pause of deletions: strongroom forget {name} --resume")
        }
        [] => format!("{name} has no suspect snapshot to accept; see `strongroom snapshots {name}`."),
        [only] => format!("If the change in {only} was intended: strongroom accept {only}"),
        ids => format!("Give one of {}, or accept all: strongroom accept {name}@latest --with-earlier", ids.join(", ")),
    })
}
