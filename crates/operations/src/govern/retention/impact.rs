//! Counts the snapshots that a change of retention drops.

use strongroom_access::approval::shortens;
use strongroom_core::contract::BackupPolicy;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::SourceRow;
pub use strongroom_retention::deletions::SHORTENED_ACTION;
use strongroom_retention::deletions::{DROPPED_TRASH_MS, TRASH_MS_DEFAULT};
use strongroom_retention::state::SourceState;
use strongroom_retention::{DAY_MS, Sequences};

use super::Subject;
use crate::govern::policy_change::PolicyChange;
use crate::installation::coordinator::Coordinator;
use crate::installation::schedule::Schedule;

/// The snapshots of a source that a new retention does not keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionImpact {
    /// The source's name.
    pub source: String,
    /// Their number.
    pub dropped: u64,
    /// The number of snapshots that are not forgotten.
    pub total: u64,
    /// How long they would stay in the trash.
    pub trash_ms: u64,
}

/// The snapshots that a state's rules would forget now.
fn due(subject: &Subject, state: &SourceState) -> Sequences {
    let decided = state.decide_with_tags(&subject.history, &subject.tags, jiff::tz::db(), state.expiry.now.wall);
    decided.iter().filter(|(_, reason)| !reason.keeps()).map(|(entry, _)| entry.sequence).collect()
}

impl RetentionImpact {
    /// The effect of a new policy; `None` if it drops no snapshot.
    pub fn of(
        coordinator: &mut Coordinator,
        row: &SourceRow,
        [before, after]: [&BackupPolicy; 2],
    ) -> Result<Option<Self>, Failure> {
        // A leader without retention reports none, and deletes nothing.
        if row.retention.is_none() || (before.retention == after.retention && !after.shortens_tag_rules(before)) {
            return Ok(None);
        }
        let mut subject = coordinator.subject(row)?;
        let changed = SourceState { policy: Some(after.clone()), ..subject.state.clone() };
        if changed.needs_tags() {
            subject.tags = coordinator.known_tags(row)?;
        }
        // After a shortening, the number is that of `forget --plan`, which includes those that were due anyway.
        let is_shorter = shortens(&before.retention, &after.retention) || after.shortens_tag_rules(before);
        let known = if is_shorter { Sequences::default() } else { due(&subject, &subject.state) };
        let dropped = due(&subject, &changed).without(&known).count();
        let forgotten = subject.state.deletions.tombstones().forgotten;
        let total = subject.history.iter().filter(|it| !forgotten.contains(it.sequence)).count() as u64;
        let period_ms = subject.state.expiry.trash_ms;
        let trash_ms = if period_ms < TRASH_MS_DEFAULT { period_ms } else { period_ms.max(DROPPED_TRASH_MS) };
        Ok((dropped > 0).then_some(Self { source: subject.name, dropped, total, trash_ms }))
    }

    /// The same for a planned change.
    pub fn of_change(schedule: &mut Schedule, change: &PolicyChange) -> Result<Option<Self>, Failure> {
        let Ok(before) = schedule.policy() else { return Ok(None) };
        Self::of(&mut schedule.coordinator, &schedule.row, [&before, &change.after])
    }

    /// What the change means, for the person who makes it.
    pub fn sentence(&self) -> String {
        let Self { source, dropped, total, trash_ms } = self;
        let period = match trash_ms / DAY_MS {
            0 => text::rough(*trash_ms),
            days => text::plural(days, "day", "days"),
        };
        format!(
            "The new retention drops {} of {} of {source}. They stay in the trash for {period}, from where \
             `strongroom forget {source} --undo` brings them back.",
            text::count(*dropped),
            text::plural(*total, "snapshot", "snapshots"),
        )
    }
}

/// After a source's retention was shortened: the snapshots that it has moved to the trash since, or is about to.
pub fn dropped_since(
    coordinator: &mut Coordinator,
    source: &str,
    change: strongroom_core::time::WallTime,
) -> Result<u64, Failure> {
    let row = coordinator.source_rows(Some(source))?.swap_remove(0);
    let subject = coordinator.subject(&row)?;
    let trash = subject.state.deletions.trash.iter().filter(|batch| batch.forgotten.wall >= change);
    Ok(due(&subject, &subject.state).count() + trash.map(|batch| batch.sequences.count()).sum::<u64>())
}
