//! Takes snapshots out of the trash.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_retention::Sequences;
use strongroom_retention::change::Change;

use crate::Client;
use crate::installation::coordinator::Coordinator;

/// What `forget --undo` does, or would do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct UndoPlan {
    /// The source's name.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// The snapshots that come back.
    pub snapshots: Vec<SnapshotId>,
    /// Whether the source's retention will forget some of them again, unless it is changed or they are held.
    pub forgotten_again: bool,
    /// Whether the change was made.
    pub done: bool,
    #[serde(skip)]
    sequences: Sequences,
}

impl UndoPlan {
    /// Plans to bring back a snapshot, or all of a source's trash.
    pub fn new(client: &Client, target: &str) -> Result<Self, Failure> {
        let (mut subject, selected) = Coordinator::look(client)?.target(target)?;
        let (source, handle, state) = (subject.label(), subject.handle(), &mut subject.state);
        let mut sequences = state.deletions.in_trash();
        if let Some(entry) = selected {
            let id = text::short(entry.snapshot);
            if state.deletions.expired.contains(entry.sequence) {
                let failure = Failure::new(Code::Forgotten, format!("the trash period of snapshot {id} is over"));
                return Err(failure.advise(format!("Select another one: strongroom snapshots {handle}")));
            }
            sequences = sequences.within(&Sequences::range(entry.sequence, entry.sequence));
        }
        if sequences.is_empty() {
            let what =
                if selected.is_some() { "the snapshot is not in the trash" } else { "the source's trash is empty" };
            return Err(
                Failure::new(Code::NotFound, what).advise(format!("List the trash: strongroom forget {handle} --plan"))
            );
        }
        state.deletions.restore(&sequences);
        let decided = state.decide_with_tags(&subject.history, &subject.tags, jiff::tz::db(), state.expiry.now.wall);
        let is_due = decided.iter().any(|(entry, reason)| sequences.contains(entry.sequence) && !reason.keeps());
        let snapshots =
            subject.history.iter().filter(|it| sequences.contains(it.sequence)).map(|it| it.snapshot).collect();
        Ok(Self {
            source,
            source_id: state.source,
            snapshots,
            forgotten_again: state.is_active && is_due,
            done: false,
            sequences,
        })
    }

    /// Makes the change.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        super::submit(client, &[(self.source_id, Change::Undo(self.sequences.clone()))], "nothing was brought back")?;
        self.done = true;
        Ok(())
    }
}
