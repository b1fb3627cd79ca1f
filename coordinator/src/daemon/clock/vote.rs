//! Majority vote on the wall time.
//!
//! A time is accepted if the clocks of a majority of voters agree on it to within a minute. Any two majorities overlap,
//! so there is at most one such time. A simple majority is enough, as in Raft elections: an attacker who has the keys
//! of a majority can already do more harm than setting a clock.

use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::MonotonicTime;

/// A wall clock reading, and the monotonic time at which it was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) at: MonotonicTime,
    pub(super) wall: WallTime,
}

impl Reading {
    /// Returns the wall time at `now`: this reading plus the monotonic time that has passed since it was taken.
    pub(super) fn on(self, now: MonotonicTime) -> WallTime {
        let passed = i64::try_from(now.since(self.at).as_micros()).unwrap_or(i64::MAX);
        WallTime(self.wall.0.saturating_add(passed))
    }
}

/// The times that a peer reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PeerTime {
    /// The uncorrected wall clock of the peer's machine.
    pub(super) machine: Reading,
    /// The peer's corrected time.
    pub(super) member: Reading,
}

/// The result of comparing a machine's wall clock with the clocks of a majority of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoteResult {
    /// The clock is right.
    Right,
    /// The clock is wrong. Contains the majority's time.
    Wrong(WallTime),
    /// No majority of voters agrees on the time.
    None,
}

/// Returns the absolute difference between two times.
pub(super) const fn distance(one: WallTime, other: WallTime) -> Duration {
    Duration::from_micros(one.0.abs_diff(other.0))
}

/// Checks the wall time `machine` against the voters' clocks. `own` is the local member's vote: this machine's time, or
/// `None` if the member is not a voter.
pub(super) fn check_clock(
    voters: usize,
    own: Option<WallTime>,
    others: &[WallTime],
    machine: WallTime,
    near: Duration,
) -> VoteResult {
    let majority = voters / 2 + 1;
    let mut clocks: Vec<WallTime> = others.iter().copied().chain(own).collect();
    clocks.sort_unstable();
    let agreeing = clocks.windows(majority).filter(|clocks| match clocks {
        [first, .., last] => distance(*first, *last) < near,
        _ => !clocks.is_empty(),
    });
    let mut times = agreeing.filter_map(|clocks| clocks.get(majority / 2)).copied().peekable();
    let Some(time) = times.peek().copied() else { return VoteResult::None };
    if times.any(|time| distance(time, machine) < near) { VoteResult::Right } else { VoteResult::Wrong(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Duration = Duration::from_mins(1);
    const YEAR: i64 = 365 * 24 * 60 * 60;

    fn at(seconds: i64) -> WallTime {
        WallTime((50 * YEAR + seconds) * 1_000_000)
    }

    fn of_voter(voters: usize, own: i64, others: &[i64]) -> VoteResult {
        let others: Vec<_> = others.iter().map(|seconds| at(*seconds)).collect();
        check_clock(voters, Some(at(own)), &others, at(own), TOLERANCE)
    }

    #[test]
    fn only_a_majority_decides() {
        assert_eq!(of_voter(1, 0, &[]), VoteResult::Right, "a sole voter trusts its own clock");
        assert_eq!(of_voter(2, 0, &[YEAR]), VoteResult::None);
        assert_eq!(of_voter(3, 0, &[]), VoteResult::None);
        assert_eq!(of_voter(3, 0, &[YEAR]), VoteResult::None);
        assert_eq!(of_voter(3, 0, &[30]), VoteResult::Right);
        assert_eq!(of_voter(3, 0, &[30, YEAR]), VoteResult::Right);
        assert_eq!(of_voter(3, 0, &[YEAR, YEAR + 7]), VoteResult::Wrong(at(YEAR + 7)));
        assert_eq!(of_voter(3, 0, &[YEAR, -YEAR]), VoteResult::None);
        assert_eq!(of_voter(5, 0, &[YEAR, YEAR + 1]), VoteResult::None);
        assert_eq!(of_voter(5, 0, &[-YEAR, YEAR, YEAR + 1, YEAR + 2]), VoteResult::Wrong(at(YEAR + 1)));
    }

    #[test]
    fn clock_of_a_non_voter_does_not_count() {
        let check_clock = |others: &[WallTime]| check_clock(3, None, others, at(0), TOLERANCE);
        assert_eq!(check_clock(&[at(1)]), VoteResult::None);
        assert_eq!(check_clock(&[at(1), at(2)]), VoteResult::Right);
        assert_eq!(check_clock(&[at(YEAR), at(YEAR)]), VoteResult::Wrong(at(YEAR)));
    }
}
