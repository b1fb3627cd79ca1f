//! The journals of continuous sources.
//!
//! Segments are not events. A depot that receives a journal has it up to a fixed delay, and catches up at once after an
//! interruption. Their traffic and size are not modelled.

use strongroom_failover::placement::Spread;

use super::Simulation;
use crate::table::{HostKey, SourceKey};

/// The longest time from a commit to the depots' confirmation.
const DELAY_MS: i64 = 6_000;

impl Simulation<'_> {
    /// Starts with the journal in the depots that hold the source's history.
    pub(super) fn start_segments(&mut self, key: SourceKey) {
        if self.scenario.sources[key].is_continuous {
            self.set_receivers(key, self.sources[key].depots_before.clone());
        }
    }

    /// Accounts for the time since the last call, and determines which depots receive the journal from now on.
    pub(super) fn ship_segments(&mut self, key: SourceKey) {
        if !self.scenario.sources[key].is_continuous {
            return;
        }
        let state = &mut self.sources[key];
        let until = state.uptime_ms(self.now) - DELAY_MS;
        state.segments.held_until.extend(state.segments.receivers.iter().map(|depot| (*depot, until)));
        if state.segments.is_protected {
            state.protected_uptime_ms = state.protected_uptime_ms.max(until);
        }
        let state = &self.sources[key];
        let is_reading = self.hosts[state.agent].is_running() && !state.is_fenced && state.first_backup.is_none();
        let is_supplied = |depot: &HostKey| {
            let has_base = state.holding(*depot).is_some_and(|it| state.complete(it).next().is_some());
            is_reading && self.leader.is_some() && has_base && self.accepts(*depot)
        };
        let receivers = state.targets.iter().copied().filter(is_supplied).collect();
        self.set_receivers(key, receivers);
        if self.sources[key].segments.is_protected {
            self.sources[key].protect(until, self.now);
        }
    }

    fn set_receivers(&mut self, key: SourceKey, receivers: Vec<HostKey>) {
        let spread = Spread::of(receivers.iter().map(|depot| self.scenario.topology.hosts[*depot].region));
        let segments = &mut self.sources[key].segments;
        (segments.is_protected, segments.receivers) = (spread.meets(self.scenario.sources[key].required), receivers);
    }

    /// The span of changes that a restore of a snapshot and of the reachable journal lacks.
    pub(super) fn loss_ms(&self, key: SourceKey, snapshot: usize) -> u64 {
        let state = &self.sources[key];
        let ends = self.holders(key, snapshot).filter_map(|depot| state.segments.held_until.get(&depot));
        ends.map(|until| state.uptime_ms(self.now).abs_diff(*until)).fold(state.age_ms(snapshot, self.now), u64::min)
    }
}
