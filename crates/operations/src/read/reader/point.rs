//! Opens a source at a point: finds the base snapshot, and replays its interval of the journal.

use std::sync::Arc;

use strongroom_backup::snapshot::replay::{Point, locate};
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_journal::Visibility;
use strongroom_model::failure::Failure;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::selector::split_point;

use super::journal::SourceJournal;
use super::{SelectedSnapshot, SnapshotReader};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::observer::Operation;
use crate::installation::stored_policy::read_source;
use crate::read::point;

impl SnapshotReader {
    /// Opens the snapshot or the [point] that a selector names. Keep the reader while the result is in use.
    pub fn snapshot(&self, client: &Client, selector: &str) -> Result<OpenSnapshot, Failure> {
        let manifest = self.manifests().select(&point::anchor(selector))?;
        let Some((name, rest)) = split_point(selector) else {
            return self.decryptor().snapshot(self.manifests(), manifest);
        };
        let (rest, base) = point::split_base(rest);
        let base = base.map(|id| self.manifests().select(id)).transpose()?;
        if base.is_some_and(|it| it.head().source != manifest.head().source) {
            return Err(Failure::new(Code::Usage, format!("{selector} ends with a snapshot of another source"))
                .advise(format!("Take an id from `strongroom snapshots {name}`.")));
        }
        let target = point::parse(rest, client.clock.wall())?;
        let progress = Arc::default();
        let _tracker = client.track(Operation::Query, format!("replaying the journal of {name}"), &progress);
        let journal = SourceJournal::open(client, self, manifest.head().source)?.heeding(Arc::clone(&progress));
        let journal = journal.up_to(base.map_or(u64::MAX, |it| it.head().sequence));
        journal.replay(locate(&journal, target)?)
    }

    /// The newest point of a source, without replaying anything; `None` if its newest snapshot has no journal.
    pub(crate) fn newest_point(&self, client: &Client, source: SourceId) -> Result<Option<Point>, Failure> {
        SourceJournal::open(client, self, source)?.newest_point()
    }

    /// A note for the restore of a continuous source's snapshot, which may not be the best recovery point.
    pub(crate) fn journal_hint(&self, client: &Client, snapshot: &OpenSnapshot) -> Option<Finding> {
        let head = snapshot.manifest.head();
        let may_have_journal = self.is_managed() && Visibility::of(&snapshot.body.source_position).is_some();
        if snapshot.point.is_some() || !may_have_journal {
            return None;
        }
        let (row, _) = read_source(&mut Coordinator::look(client).ok()?, &head.source.to_string()).ok()?;
        let name = rows::name(&row);
        let message = format!(
            "is continuous, and this snapshot lacks later transactions. To include them up to a point, restore `{name} --at \
             TIME` or `--before ID` (see `strongroom log {name}`); `--at latest` includes all"
        );
        rows::is_continuous(&row).then(|| Finding::note(name, message))
    }
}

impl SelectedSnapshot {
    /// Moves to the last point in this snapshot's interval of the journal, if it has one.
    pub fn advance(&mut self, client: &Client) -> Result<(), Failure> {
        self.advance_in_this_copy(client).or_else(|failure| {
            let id = self.head().snapshot.to_string();
            let reader = self.reader.after_damage(client, &id, failure)?;
            self.snapshot = reader.snapshot(client, &id)?;
            self.reader = reader;
            self.advance_in_this_copy(client)
        })
    }

    fn advance_in_this_copy(&mut self, client: &Client) -> Result<(), Failure> {
        let head = self.snapshot.manifest.head();
        let progress = Arc::default();
        let _tracker = client.track(Operation::Query, format!("replaying the journal of {}", self.source), &progress);
        let journal =
            SourceJournal::open(client, &self.reader, head.source)?.up_to(head.sequence).heeding(Arc::clone(&progress));
        if let Some(point) = journal.newest_point()? {
            self.snapshot = journal.replay(point)?;
        }
        Ok(())
    }

    /// The same for an emergency: if the journal is unusable, the snapshot is kept, with a warning.
    pub(crate) fn advance_if_intact(&mut self, client: &Client) -> Result<(), Failure> {
        match self.advance(client) {
            Err(failure) if matches!(failure.code(), Code::Damaged | Code::JournalMismatch | Code::JournalGap) => {
                let (name, causes) = (&self.source, failure.chain().join(": "));
                client.warn(format!("the journal of {name} can't be replayed, so only its snapshot is used: {causes}"));
                Ok(())
            }
            result => result,
        }
    }

    /// Opens the same snapshot or point again, in any depot that has an intact copy.
    pub(crate) fn reopen(&self, client: &Client) -> Result<Self, Failure> {
        let mut selected = Self::open(client, &self.head().snapshot.to_string())?;
        if let Some(point) = &self.snapshot.point {
            let snapshot = SourceJournal::open(client, &selected.reader, self.head().source)?.replay(point.clone())?;
            selected.snapshot = snapshot;
        }
        Ok(selected)
    }
}
