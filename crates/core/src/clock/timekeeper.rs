//! Combines the members' responses to time requests into an estimate of the true time.
//!
//! Each response gives an interval for the true time. A faster response gives a narrower interval, and every interval
//! widens with age. The last few responses of each member are kept, and the one whose interval is now the narrowest is
//! used. This is the clock filter of RFC 5905, section 10.
//!
//! All earlier responses are discarded in two cases:
//!
//! - This machine was suspended, or its clock jumped.
//! - A response contradicts an earlier one from the same member. Either that member's clock was set, or this machine
//!   was paused without noticing.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use super::{Bound, Estimate, Probe, Reading, Unknown, agreed};
use crate::time::{Interval, MonotonicTime};

/// Number of time responses kept per member: enough for two rounds of probes.
const RESPONSES_PER_MEMBER_MAX: usize = 8;

/// An event that invalidates the time estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockDiscontinuity {
    /// The machine was suspended for this long. A different, less accurate clock measures suspends, so the monotonic
    /// clock may now be off.
    Slept(Duration),
    /// The wall clock was set, or the monotonic clock missed some time.
    Leapt {
        /// How far the wall clock moved ahead of the monotonic clock, in microseconds.
        by_us: i64,
    },
    /// The time that a member reported contradicts that member's earlier responses.
    Contradicted,
}

impl fmt::Display for ClockDiscontinuity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slept(length) => write!(f, "this machine slept for {} ms", length.as_millis()),
            Self::Leapt { by_us } => write!(f, "this machine's clock jumped by {} ms", by_us / 1_000),
            Self::Contradicted => write!(f, "a member's time contradicts its earlier reports"),
        }
    }
}

/// Computes a time estimate from the members' responses.
#[derive(Clone, Debug)]
pub struct Timekeeper {
    /// The responses of each queried member, oldest first.
    members: Vec<VecDeque<Bound>>,
    seen: Reading,
    /// The event that caused all time responses to be discarded. Cleared when a new response arrives.
    broken: Option<ClockDiscontinuity>,
}

impl Timekeeper {
    /// Creates a timekeeper that queries `members` members, starting from the clock reading `now`.
    pub fn new(members: usize, now: Reading) -> Self {
        Self { members: vec![VecDeque::new(); members], seen: now, broken: None }
    }

    /// Records a clock reading. Discards all responses if there was a suspend or clock jump since the previous reading.
    pub fn look(&mut self, now: Reading) -> Option<ClockDiscontinuity> {
        let broken = now.broken_since(&self.seen);
        self.seen = now;
        if let Some(broken) = broken {
            self.forget(broken);
        }
        broken
    }

    /// Records one round of responses, each with the index of its member.
    pub fn hear(&mut self, answers: &[(usize, Probe)]) -> Option<ClockDiscontinuity> {
        let heard: Vec<(usize, MonotonicTime, Bound)> =
            answers.iter().filter_map(|(member, probe)| Some((*member, probe.heard, probe.bound()?))).collect();
        let contradicts = |(member, at, bound): &(usize, MonotonicTime, Bound)| {
            self.member_interval(*member, *at)
                .is_some_and(|member_interval| member_interval.is_apart_from(bound.at(*at)))
        };
        let broken = heard.iter().any(contradicts).then_some(ClockDiscontinuity::Contradicted);
        if let Some(broken) = broken {
            self.forget(broken);
        }
        for (member, _, bound) in heard {
            let Some(kept) = self.members.get_mut(member) else { continue };
            if kept.len() == RESPONSES_PER_MEMBER_MAX {
                kept.pop_front();
            }
            kept.push_back(bound);
            self.broken = None;
        }
        broken
    }

    /// The estimate as of the last clock reading.
    pub fn estimate(&self) -> Estimate {
        let now = self.seen.monotonic;
        let asked = self.members.len();
        let enough = asked / 2 + 1;
        let member_interval: Vec<Interval> =
            (0..asked).filter_map(|member| self.member_interval(member, now)).collect();
        let known = match (member_interval.len(), self.broken) {
            (0, Some(broken)) => Err(Unknown::Broken(broken)),
            (answered, _) if answered < enough => Err(Unknown::TooFew { answered, asked }),
            _ => agreed(&member_interval, enough)
                .map(|agreed| Bound::new(now, agreed))
                .ok_or(Unknown::NoMajority { asked }),
        };
        Estimate { made: self.seen, known }
    }

    /// The true time at the instant `at` according to one member: the narrowest interval that any of the member's
    /// responses gives.
    fn member_interval(&self, member: usize, at: MonotonicTime) -> Option<Interval> {
        self.members.get(member)?.iter().map(|bound| bound.at(at)).min_by_key(|interval| interval.width())
    }

    fn forget(&mut self, broken: ClockDiscontinuity) {
        self.members.iter_mut().for_each(VecDeque::clear);
        self.broken = Some(broken);
    }
}
