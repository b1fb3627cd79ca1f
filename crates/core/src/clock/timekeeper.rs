//! What members said of the time, and what it comes to.
//!
//! Of each member the last few answers are kept, and the one counts that is narrowest by now: the quickest, until it is too
//! old (the clock filter of RFC 5905, section 10). Whatever was heard before the machine's clocks broke is forgotten. So is
//! everything older than an answer that contradicts an earlier one of its member: either the member's clock was set, or this
//! machine stood still and did not notice.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use super::{Bound, Estimate, Probe, Reading, Unknown, agreed};
use crate::time::{Interval, MonotonicTime};

/// Answers that are kept of one member: those of two rounds.
const KEPT_MAX: usize = 8;

/// What makes worthless what was known of the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Break {
    /// The machine slept, and its clocks were counted on by another one.
    Slept(Duration),
    /// The wall clock was set, or the monotonic one missed a while.
    Leapt {
        /// By how much the wall clock went ahead of the monotonic one, in microseconds.
        by_us: i64,
    },
    /// A member said what can't be true if it was right before.
    Contradicted,
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slept(length) => write!(f, "this machine slept for {} ms", length.as_millis()),
            Self::Leapt { by_us } => write!(f, "this machine's clock jumped by {} ms", by_us / 1_000),
            Self::Contradicted => write!(f, "a member's time contradicts its earlier reports"),
        }
    }
}

/// Makes an estimate out of answers.
#[derive(Clone, Debug)]
pub struct Timekeeper {
    /// The answers of each member that is asked, the oldest first.
    members: Vec<VecDeque<Bound>>,
    seen: Reading,
    /// Why nothing has been heard since, if that is so.
    broken: Option<Break>,
}

impl Timekeeper {
    /// Of a machine whose clocks say `now`, and which asks so many members.
    pub fn new(members: usize, now: Reading) -> Self {
        Self { members: vec![VecDeque::new(); members], seen: now, broken: None }
    }

    /// Looks at the machine's clocks, and forgets everything if they broke since the last look.
    pub fn look(&mut self, now: Reading) -> Option<Break> {
        let broken = now.broken_since(&self.seen);
        self.seen = now;
        if let Some(broken) = broken {
            self.forget(broken);
        }
        broken
    }

    /// Takes in what members answered in one round, each by its place among those that are asked.
    pub fn hear(&mut self, answers: &[(usize, Probe)]) -> Option<Break> {
        let heard: Vec<(usize, MonotonicTime, Bound)> =
            answers.iter().filter_map(|(member, probe)| Some((*member, probe.heard, probe.bound()?))).collect();
        let contradicts = |(member, at, bound): &(usize, MonotonicTime, Bound)| {
            self.said(*member, *at).is_some_and(|said| said.is_apart_from(bound.at(*at)))
        };
        let broken = heard.iter().any(contradicts).then_some(Break::Contradicted);
        if let Some(broken) = broken {
            self.forget(broken);
        }
        for (member, _, bound) in heard {
            let Some(kept) = self.members.get_mut(member) else { continue };
            if kept.len() == KEPT_MAX {
                kept.pop_front();
            }
            kept.push_back(bound);
            self.broken = None;
        }
        broken
    }

    /// What is known by the last look.
    pub fn estimate(&self) -> Estimate {
        let now = self.seen.monotonic;
        let asked = self.members.len();
        let enough = asked / 2 + 1;
        let said: Vec<Interval> = (0..asked).filter_map(|member| self.said(member, now)).collect();
        let known = match (said.len(), self.broken) {
            (0, Some(broken)) => Err(Unknown::Broken(broken)),
            (answered, _) if answered < enough => Err(Unknown::TooFew { answered, asked }),
            _ => agreed(&said, enough).map(|agreed| Bound::new(now, agreed)).ok_or(Unknown::NoMajority { asked }),
        };
        Estimate { made: self.seen, known }
    }

    /// What a member says of a moment: the narrowest of its answers.
    fn said(&self, member: usize, at: MonotonicTime) -> Option<Interval> {
        self.members.get(member)?.iter().map(|bound| bound.at(at)).min_by_key(|interval| interval.width())
    }

    fn forget(&mut self, broken: Break) {
        self.members.iter_mut().for_each(VecDeque::clear);
        self.broken = Some(broken);
    }
}
