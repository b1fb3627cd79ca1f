//! Decides whether a server has the history that a journal has followed.
//!
//! Positions and transaction ids are used again after a failover, and after a data directory was put back to an earlier
//! copy. A new timeline states where it branched off. A copy does not, so after each restart the slot is decoded again,
//! and must end with the same commit.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::log::Bookmark;
use strongroom_connector::source::SourceError;
use strongroom_core::time::WallTime;
use strongroom_journal::{Gap, Position};
use tokio_postgres::types::PgLsn;

use super::replication::{self, Event, Stream};
use super::test_decoding::{Decoded, is_row, parse};
use super::{Stop, slot};
use crate::endpoint::Endpoint;
use crate::place::{self, Place};
use crate::session::Session;

pub(super) const REWOUND: &str = "the server was reset to an earlier state";
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The part of the WAL that readers of one slot have seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// All commits in this range were seen.
    since: Position,
    pub(super) until: Position,
    /// The position and the time of the last one that changed rows.
    last: Option<(Position, WallTime)>,
}

impl Seen {
    pub(super) const fn starting_at(position: Position) -> Self {
        Self { since: position, until: position, last: None }
    }

    pub(super) fn of(bookmark: &Bookmark) -> Option<Self> {
        let position = |key: &str| bookmark.evidence.get(key)?.parse().ok().map(Position);
        let time = bookmark.evidence.get("commit_time").and_then(|it| it.parse().ok()).map(WallTime);
        Some(Self { since: position("since")?, until: position("until")?, last: position("commit").zip(time) })
    }

    pub(super) fn bookmark(&self, place: &Place) -> Bookmark {
        let range = [("since", self.since.0.to_string()), ("until", self.until.0.to_string())];
        let last = self.last.map(|(at, time)| [("commit", at.0.to_string()), ("commit_time", time.0.to_string())]);
        let mut bookmark = Bookmark::default();
        bookmark.place = place.entries();
        bookmark.evidence.extend(range.into_iter().chain(last.into_iter().flatten()).map(|(key, it)| (key.into(), it)));
        bookmark
    }

    /// Notes that the stream has reached a position, with the time of the commit there if that changed rows.
    pub(super) fn reach(&mut self, position: Position, commit: Option<WallTime>) {
        if position > self.until {
            (self.until, self.last) = (position, commit.map(|time| (position, time)).or(self.last));
        }
    }
}

/// The server to which a reader has just connected.
pub(super) struct Server<'a> {
    pub(super) session: &'a mut Session,
    pub(super) endpoint: &'a Endpoint,
    pub(super) slot: &'a str,
    pub(super) place: &'a Place,
}

impl Server<'_> {
    /// Whether the server neither is nor descends from the one in a snapshot's position or a bookmark.
    pub(super) fn is_unrelated_to(&self, earlier: &BTreeMap<String, String>) -> bool {
        earlier.get(place::SYSTEM).is_some_and(|system| !self.place.system.is_empty() && *system != self.place.system)
    }

    pub(super) fn is_on_timeline_of(&self, earlier: &BTreeMap<String, String>) -> bool {
        earlier.get(place::TIMELINE).is_none_or(|timeline| Some(timeline) == self.place.timeline.as_ref())
    }

    /// Where the server's history left an earlier timeline; `None` if it does not descend from that one.
    pub(super) fn branch_point(&self, earlier: &BTreeMap<String, String>) -> Result<Option<Position>, SourceError> {
        let number = |timeline: &String| u32::from_str_radix(timeline, 16).ok();
        let timelines =
            earlier.get(place::TIMELINE).and_then(number).zip(self.place.timeline.as_ref().and_then(number));
        let Some((earlier, current)) = timelines.filter(|(earlier, current)| earlier < current) else {
            return Ok(None);
        };
        let history = replication::timeline_history(self.session, self.endpoint, self.slot, current)?;
        Ok(history.and_then(|it| end_of_timeline(&it, earlier)))
    }

    /// Requires the server's WAL, which ends at `end`, to contain an earlier place's WAL up to a position.
    pub(super) fn require_wal(
        &self,
        earlier: &BTreeMap<String, String>,
        position: Position,
        end: Position,
    ) -> Result<(), Stop> {
        if self.is_on_timeline_of(earlier) {
            return if position <= end { Ok(()) } else { Err(Gap::log_lost(REWOUND).into()) };
        }
        match self.branch_point(earlier)? {
            Some(branch) if position <= branch => Ok(()),
            _ => Err(self.promoted().into()),
        }
    }

    /// The gap for a new timeline that the journal can't follow.
    pub(super) fn promoted(&self) -> Gap {
        let reason = "a switchover, failover or recovery began a new timeline";
        if self.endpoint.addresses().len() > 1 {
            return Gap::log_lost(reason);
        }
        let statement = slot::drop_statement(self.slot);
        Gap::log_lost(format!("{reason} (if the former primary is still in use, run there: {statement})"))
    }

    /// Decodes the slot from its acknowledged position, and requires the commits to end as they did before.
    pub(super) fn require_commits(&mut self, seen: &Seen, confirmed: Position) -> Result<(), Stop> {
        if confirmed >= seen.until {
            return Ok(());
        }
        let mut stream = Stream::start(self.session, self.endpoint, self.slot, confirmed)?;
        let (mut again, mut has_rows) = (Seen::starting_at(seen.since), false);
        while again.until < seen.until {
            match stream.buffered()? {
                None => stream.ping().and_then(|()| stream.fill(PING_INTERVAL))?,
                Some(Event::Progress(position)) => again.reach(position, None),
                Some(Event::Data { text, .. }) if is_row(&text) => has_rows = true,
                Some(Event::Data { position, text, .. }) => {
                    if let Some(Decoded::Commit(time)) = parse(&text) {
                        again
                            .reach(position, (std::mem::take(&mut has_rows) && position <= seen.until).then_some(time));
                    }
                }
            }
        }
        drop(stream);
        if again.last != seen.last.filter(|(position, _)| *position > confirmed) {
            return Err(Gap::log_lost(REWOUND).into());
        }
        // Waits until the server has released the slot.
        slot::confirmed(self.session, self.slot).map(drop)
    }
}

/// Reads a timeline history file. Each line has a timeline, the position at which it ended, and a comment.
fn end_of_timeline(history: &str, timeline: u32) -> Option<Position> {
    history.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let (number, end) = (words.next()?.parse::<u32>().ok()?, words.next()?.parse::<PgLsn>().ok()?);
        (number == timeline).then(|| Position(end.into()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ancestor_has_an_end() {
        let history = "1\t0/3000158\tno recovery target specified\n\n3\t1/A0\tbefore 2027-01-01 00:00:00+00\n";
        let ends = [1, 2, 3].map(|timeline| end_of_timeline(history, timeline));
        assert_eq!(ends, [Some(Position(0x0300_0158)), None, Some(Position(0x1_0000_00a0))]);
    }

    #[test]
    fn reading_again_does_not_move_a_bookmark_back() {
        let place = Place { system: "7".into(), timeline: None, database: "5".into(), started: "1".into() };
        let mut seen = Seen::starting_at(Position(10));
        for (position, commit) in [(20, Some(2)), (30, None), (15, Some(1))] {
            seen.reach(Position(position), commit.map(WallTime));
        }
        assert_eq!(seen, Seen { since: Position(10), until: Position(30), last: Some((Position(20), WallTime(2))) });
        assert_eq!(Seen::of(&seen.bookmark(&place)), Some(seen));
    }
}
