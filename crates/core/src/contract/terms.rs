//! A contract that has been checked, with the rules of its zones at hand.
//!
//! Only [`Contract::validate`] makes terms, so whoever holds them need not check again. They are a cache: the catalogue
//! stores contracts, and a member that has newer zone data than another makes slightly different terms of the same one.
//! That can make a run early or late, and no more, since periods are recorded by number.

use super::openings::Openings;
use super::rhythm::{Rhythm, wall_seconds};
use super::{Contract, Period};
use crate::time::WallTime;

/// The checked promise of one source.
#[derive(Clone, Debug)]
pub struct Terms {
    pub(super) contract: Contract,
    pub(super) rhythm: Rhythm,
    pub(super) openings: Openings,
}

impl Terms {
    /// The contract as it was written.
    pub const fn contract(&self) -> &Contract {
        &self.contract
    }

    /// The number of periods after `from` and before `to`: what was left out between two runs.
    pub fn periods_between(&self, from: Period, to: Period) -> u64 {
        self.rhythm.count_between(from.second(), to.second())
    }

    /// How many seconds runs may still start for: 0 where none may now, nothing where no end of that is in sight.
    pub fn open_s(&self, now: WallTime) -> Option<u64> {
        let now = wall_seconds(now);
        u64::try_from(self.openings.next_closed(now)?.saturating_sub(now)).ok()
    }

    /// The longest time between two scheduled runs, in seconds.
    pub fn longest_gap_s(&self) -> u64 {
        self.rhythm.gaps_s().1.unsigned_abs()
    }

    pub(crate) const fn rhythm(&self) -> &Rhythm {
        &self.rhythm
    }

    /// Whether a time is in a blackout.
    pub fn is_in_blackout(&self, time: WallTime) -> bool {
        self.openings.at(time.0.div_euclid(1_000_000)) == super::Opening::Blackout
    }

    pub(crate) const fn openings(&self) -> &Openings {
        &self.openings
    }

    pub(crate) fn rpo_ms(&self) -> u64 {
        self.contract.snapshot_rpo_s().saturating_mul(1000)
    }
}
