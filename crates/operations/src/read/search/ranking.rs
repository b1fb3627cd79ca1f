//! Orders the matches of a search, and keeps the best in bounded memory.

use std::cmp::Reverse;

use super::{Match, Order};

/// The best matches so far.
pub(super) struct Best {
    matches: Vec<Match>,
    total: u64,
    limit: usize,
    cutoff: Option<Order>,
}

impl Best {
    /// Keeps `limit` matches, or all for 0.
    pub(super) const fn new(limit: usize) -> Self {
        Self { matches: Vec::new(), total: 0, limit: if limit == 0 { usize::MAX } else { limit }, cutoff: None }
    }

    /// A group's records follow each other, and count once. The one with the deletion flag stands for the group.
    pub(super) fn add(&mut self, found: Match) {
        if let Some(last) = self.matches.last_mut().filter(|last| last.group.is_some() && last.group == found.group) {
            if !found.active {
                *last = found;
            }
            return;
        }
        if self.matches.len() >= self.limit.saturating_mul(2) {
            self.trim();
        }
        self.total += 1;
        self.matches.push(found);
    }

    /// Withdraws the match that was added for the same record while it was marked as deleted.
    pub(super) fn withdraw_marked(&mut self, found: &Match) {
        self.matches.retain(|it| it.active || it.class != found.class || it.selector != found.selector);
        self.total = self.total.saturating_sub(1);
    }

    /// The match with the same key that was active the longest ago, if one is among the best.
    pub(super) fn oldest_with_key(&mut self, found: &Match) -> Option<&mut Match> {
        self.matches.iter_mut().filter(|it| it.class == found.class && it.key == found.key).min_by_key(|it| it.sequence)
    }

    /// The order that a further match of the same snapshot must beat to be among the best.
    pub(super) const fn cutoff(&self) -> Option<Order> {
        self.cutoff
    }

    /// Counts a match that does not beat the cutoff.
    pub(super) const fn count(&mut self) {
        self.total += 1;
    }

    /// The best matches, and the number of all.
    pub(super) fn finish(mut self) -> (Vec<Match>, u64) {
        self.trim();
        (self.matches, self.total)
    }

    fn trim(&mut self) {
        sort(&mut self.matches);
        self.matches.truncate(self.limit);
        self.cutoff = self.matches.get(self.limit - 1).filter(|last| last.active).map(|last| last.order);
    }
}

/// Puts the best first. Among equally good matches, that is the one that was active most recently.
pub(super) fn sort(matches: &mut [Match]) {
    matches.sort_by_key(|found| (found.order, !found.active, Reverse(found.sequence), found.class_records));
}
