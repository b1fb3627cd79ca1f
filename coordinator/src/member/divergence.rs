//! Detects divergence between the members' states.
//!
//! Members compare state digests at selected log indexes. The majority decides, not the leader: a member stops itself
//! if a majority of voters agrees on a different digest.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{LogIndex, MemberId};
use crate::state::{Configuration, StateDigest};

/// The number of recent state digests kept per member. A member rarely lags another by more than this many digests.
const DIGESTS_MAX: usize = 16;

/// The state digests that each member has reported, by Raft log index. The size limit is per member, so a member that
/// sends too many digests can't evict another member's digests.
#[derive(Default)]
pub(super) struct Divergence {
    members: BTreeMap<MemberId, BTreeMap<LogIndex, StateDigest>>,
}

impl Divergence {
    /// Records the digest of `member`'s state at Raft log index `at`. The local member's digests are recorded in the
    /// same way.
    pub(super) fn heard(&mut self, member: MemberId, at: LogIndex, digest: StateDigest) {
        let places = self.members.entry(member).or_default();
        places.insert(at, digest);
        while places.len() > DIGESTS_MAX {
            places.pop_first();
        }
    }

    /// Whether a state digest for log index `at` is close enough to this member's index `own` to be compared. `apart`
    /// is the number of log entries between two digests.
    pub(super) fn is_near(at: LogIndex, own: LogIndex, apart: u64) -> bool {
        at.0.abs_diff(own.0) <= apart.saturating_mul(DIGESTS_MAX as u64)
    }

    /// Drops the digests of former members.
    pub(super) fn retain_members(&mut self, members: &Configuration) {
        self.members.retain(|member, _| members.has(*member));
    }

    /// Returns the first Raft log index at which a majority of voters agrees on a state digest that differs from this
    /// member's digest.
    pub(super) fn minority(&self, me: MemberId, voters: &BTreeSet<MemberId>) -> Option<LogIndex> {
        let mine = self.members.get(&me)?;
        mine.iter().find(|(at, digest)| self.is_minority(**at, **digest, voters)).map(|(at, _)| *at)
    }

    fn is_minority(&self, at: LogIndex, mine: StateDigest, voters: &BTreeSet<MemberId>) -> bool {
        let mut counts: BTreeMap<StateDigest, usize> = BTreeMap::new();
        for digest in voters.iter().filter_map(|voter| self.members.get(voter)?.get(&at)) {
            *counts.entry(*digest).or_default() += 1;
        }
        counts.iter().any(|(digest, count)| *digest != mine && *count > voters.len() / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    fn digest(content: &[u8]) -> StateDigest {
        let mut digest = StateDigest::default();
        digest.add(b"", content);
        digest
    }

    #[test]
    fn majority_decides_which_member_diverged() {
        let voters = (1..=3).map(id).collect();
        let mut heard = Divergence::default();
        heard.heard(id(1), LogIndex(10), digest(b"a"));
        heard.heard(id(2), LogIndex(10), digest(b"b"));
        assert_eq!(heard.minority(id(1), &voters), None);
        heard.heard(id(3), LogIndex(10), digest(b"b"));
        assert_eq!(heard.minority(id(1), &voters), Some(LogIndex(10)));
        assert_eq!(heard.minority(id(2), &voters), None);
    }

    #[test]
    fn learners_do_not_count_and_old_digests_are_evicted() {
        let voters = (1..=3).map(id).collect();
        let mut heard = Divergence::default();
        heard.heard(id(1), LogIndex(10), digest(b"a"));
        for learner in 4..9 {
            heard.heard(id(learner), LogIndex(10), digest(b"b"));
        }
        assert_eq!(heard.minority(id(1), &voters), None);
        for place in 11..40 {
            heard.heard(id(1), LogIndex(place), digest(b"a"));
        }
        assert_eq!(heard.members[&id(1)].len(), DIGESTS_MAX);
    }

    #[test]
    fn flooding_member_evicts_only_its_own_digests() {
        let voters = (1..=3).map(id).collect();
        let mut heard = Divergence::default();
        heard.heard(id(1), LogIndex(10), digest(b"a"));
        heard.heard(id(2), LogIndex(10), digest(b"b"));
        for place in 11..1_000 {
            heard.heard(id(4), LogIndex(place), digest(b"c"));
        }
        heard.heard(id(3), LogIndex(10), digest(b"b"));
        assert_eq!(heard.minority(id(1), &voters), Some(LogIndex(10)));
        heard.retain_members(&Configuration { voters, ..Configuration::default() });
        assert_eq!(heard.members.len(), 3);
    }

    #[test]
    fn only_nearby_indexes_are_compared() {
        assert!(Divergence::is_near(LogIndex(1_000), LogIndex(1_160), 10));
        assert!(!Divergence::is_near(LogIndex(1_000), LogIndex(1_161), 10));
        assert!(!Divergence::is_near(LogIndex(u64::MAX), LogIndex(1), 10));
    }
}
