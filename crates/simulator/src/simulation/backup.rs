//! Agents: scheduled backups, the spool, and uploads.

use super::network::TransferKind;
use super::source::Snapshot;
use super::{Event, Simulation, millis};
use crate::limits::DAY_S;
use crate::table::SourceKey;

/// The default of an agent's `alone_after_s`: without a coordinator, it waits this long before it schedules backups
/// itself.
pub(super) const ALONE_AFTER_MS: u64 = 600_000;

impl Simulation<'_> {
    /// Gives each source a history, whose newest snapshot was taken at a random point of its interval.
    pub(super) fn start_sources(&mut self) {
        for (key, source) in self.scenario.sources.entries() {
            let age_ms = self.draw(0, source.every_ms - 1);
            self.agenda.add(source.every_ms - age_ms, Event::BackupDue(key));
            let uptime_ms = -age_ms.cast_signed();
            self.sources[key].snapshots.push(Snapshot { uptime_ms, base: 0, total_bytes: source.history_bytes });
            self.sources[key].protected_uptime_ms = uptime_ms;
            self.store_history(key);
            self.start_segments(key);
        }
        self.request_review();
    }

    /// Puts a source's history on the depots that the scenario names, or else where placement finds space.
    fn store_history(&mut self, key: SourceKey) {
        let (source, hosts) = (&self.scenario.sources[key], &self.scenario.topology.hosts);
        let mut depots = Vec::new();
        if let Some(named) = &source.depots {
            depots.extend(named);
            for depot in named.iter().filter(|it| hosts[**it].used.is_none()) {
                self.reserve(*depot, source.history_bytes);
            }
        } else {
            self.place(key);
            depots.clone_from(&self.sources[key].targets);
            depots.retain(|depot| self.reserve(*depot, source.history_bytes));
        }
        let state = &mut self.sources[key];
        for depot in &depots {
            state.update_holding(*depot, |it| it.held.insert(0..1));
        }
        (state.spool_start, state.depots_before) = (usize::from(!depots.is_empty()), depots);
    }

    pub(super) fn on_backup_due(&mut self, key: SourceKey) {
        self.agenda.add(self.now + self.scenario.sources[key].every_ms, Event::BackupDue(key));
        self.sources[key].is_due = true;
        self.start_backup(key);
    }

    /// Starts a backup that is due, unless it has to wait.
    pub(super) fn start_backup(&mut self, key: SourceKey) {
        let (source, state) = (&self.scenario.sources[key], &self.sources[key]);
        let is_scheduled = self.leader.is_some() || self.now >= self.term_start_ms + ALONE_AFTER_MS;
        let can_run = self.hosts[state.agent].is_running() && state.reading.is_none() && !state.is_fenced;
        let Some(previous) = state.snapshots.last().copied().filter(|_| state.is_due && is_scheduled && can_run) else {
            return;
        };
        let (number, uptime_ms) = (state.snapshots.len(), state.uptime_ms(self.now));
        let sent = previous.base..state.spool_start;
        let has_base = sent.is_empty()
            || self.leader.is_none()
            || state.holdings.iter().any(|it| self.hosts[it.depot].counts() && it.held.contains(&sent));
        let is_full = !has_base || state.first_backup == Some(number);
        let (base, bytes) = if is_full {
            (number, source.size.stored_bytes)
        } else {
            let changed = u128::from(source.change_bytes_per_day) * u128::from(uptime_ms.abs_diff(previous.uptime_ms));
            let mean = u64::try_from(changed / u128::from(DAY_S * 1_000)).unwrap_or(u64::MAX);
            (previous.base, self.draw_around(mean.min(u64::MAX / 2)).min(source.size.stored_bytes))
        };
        let end_ms = self.now + millis(self.scenario.rates.backup_time(source.size));
        let snapshot = Snapshot { uptime_ms, base, total_bytes: previous.total_bytes.saturating_add(bytes) };
        let state = &mut self.sources[key];
        (state.is_due, state.reading) = (false, Some((snapshot, end_ms)));
        self.agenda.add(end_ms, Event::Spooled(key));
    }

    pub(super) fn on_spooled(&mut self, key: SourceKey) {
        let state = &mut self.sources[key];
        if let Some((snapshot, _)) = state.reading.take_if(|(_, end_ms)| *end_ms == self.now) {
            state.snapshots.push(snapshot);
            self.upload(key);
            self.start_backup(key);
        }
    }

    /// Sends each target what it lacks of the spool, and drops from the spool what all targets have.
    pub(super) fn upload(&mut self, key: SourceKey) {
        let state = &self.sources[key];
        let (agent, spool) = (state.agent, state.spool_start..state.snapshots.len());
        if spool.is_empty() || self.leader.is_none() || state.is_fenced || !self.hosts[agent].is_running() {
            return;
        }
        let mut needed_from = None;
        let targets = std::mem::take(&mut self.sources[key].targets);
        for &depot in &targets {
            let state = &self.sources[key];
            let gap = state.first_gap(depot, spool.clone());
            let start = gap.as_ref().map_or(spool.end, |gap| gap.start);
            needed_from = Some(start.min(needed_from.unwrap_or(start)));
            if let Some(gap) = gap.filter(|_| state.holding(depot).is_none_or(|it| !it.is_uploading)) {
                // One snapshot at a time, so that a backlog is protected in order.
                self.store(self.transfer(TransferKind::Upload, key, agent, depot, gap.start..gap.start + 1));
            }
        }
        let state = &mut self.sources[key];
        (state.targets, state.spool_start) = (targets, needed_from.unwrap_or(spool.start));
    }
}
