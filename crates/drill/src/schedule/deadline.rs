//! Tells the coordinator by when a scheduled drill must have its next result, so that `status` notices a missing one.

use std::collections::BTreeSet;

use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, rows};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ExpectDrill, SourceRow};

use super::{SECOND_US, Scheduled};

/// A result may be late by the drill's interval, within these bounds.
const GRACE_S_MIN: i64 = 15 * 60;
const GRACE_S_MAX: i64 = 24 * 60 * 60;

impl Scheduled {
    /// It follows from the newest result, and not from the latest start: a drill may end its process.
    fn deadline(&self, source: &SourceRow, now: WallTime) -> Option<i64> {
        let newest_us = source.drills.iter().find(|it| it.name == self.drill.name).map_or(0, |it| it.wall_us);
        let next = |after_s| self.cadence.next_after(after_s, jiff::tz::db()).ok().flatten();
        let due_s = next(newest_us.max(self.added.0).min(now.0) / SECOND_US)?;
        let grace_s = next(due_s).map_or(GRACE_S_MAX, |next_s| (next_s - due_s).clamp(GRACE_S_MIN, GRACE_S_MAX));
        Some((due_s + grace_s).saturating_mul(SECOND_US))
    }

    /// Updates the deadline of each of its sources. A failure is only a warning, because the scheduler repeats this.
    pub(super) fn publish_deadline(&self, client: &Client) {
        let now = client.clock.wall();
        if let Err(failure) = update(client, self.drill.subject(), self.drill.name(), |it| self.deadline(it, now)) {
            client.warn(failure.chain().join(": "));
        }
    }
}

/// Stops expecting the results of a drill.
pub(super) fn withdraw(client: &Client, subject: &str, drill: &str) -> Result<(), Failure> {
    update(client, subject, drill, |_| None)
}

/// The drills of a source or recovery set that any host has scheduled.
pub(super) fn expected(client: &Client, subject: &str) -> Result<BTreeSet<String>, Failure> {
    Ok(sources(client, subject)?.into_iter().flat_map(|row| row.drill_deadlines.into_keys()).collect())
}

fn sources(client: &Client, subject: &str) -> Result<Vec<SourceRow>, Failure> {
    let mut all = Coordinator::look(client)?.sources()?;
    Ok(all
        .remove(subject)
        .map_or_else(|| all.into_values().filter(|row| row.set == subject).collect(), |row| vec![row]))
}

fn update(
    client: &Client,
    subject: &str,
    drill: &str,
    deadline: impl Fn(&SourceRow) -> Option<i64>,
) -> Result<(), Failure> {
    for row in sources(client, subject)? {
        let deadline_wall_us = deadline(&row);
        if row.drill_deadlines.get(drill).copied() != deadline_wall_us {
            let expected = ExpectDrill { source: rows::bytes(&row.source)?, name: drill.to_owned(), deadline_wall_us };
            let what = "the coordinator has not recorded when the drill is due";
            Coordinator::open(&client.clone().without_totp())?.execute(Command::ExpectDrill(expected), what)?;
        }
    }
    Ok(())
}
