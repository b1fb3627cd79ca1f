//! Application failover: the operator's `failover run`, and the restores that the planner orders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strongroom_failover::detector::Liveness;
use strongroom_failover::placement::Candidate;
use strongroom_failover::plan;

use super::network::{Transfer, TransferKind};
use super::{Simulation, millis};
use crate::report::{Condition, EntryKind};
use crate::table::{HostKey, RegionKey, SourceKey};
use crate::text::{counted, duration_text, listed};

/// The restores that get an entry of their own on the timeline.
const RESTORES_NOTED_MAX: usize = 5;

/// A restore that waits for its standby.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restore {
    source: SourceKey,
    snapshot: usize,
}

impl Simulation<'_> {
    /// Runs the failover of a region once the operator is ready, and again for what an obstacle held back.
    pub(super) fn fail_over(&mut self, region: RegionKey) {
        let (state, topology) = (&self.regions[region], &self.scenario.topology);
        let is_ready = state.operator_at_ms.is_some_and(|at_ms| at_ms <= self.now);
        if self.leader.is_none() || state.liveness != Some(Liveness::Down) || !is_ready {
            return;
        }
        let waiting = self.sources.entries().filter(|(_, it)| {
            it.measures.database_down.is_running() && !it.is_planned && topology.hosts[it.agent].region == region
        });
        let keys: BTreeMap<&str, SourceKey> =
            waiting.map(|(key, _)| (self.scenario.sources[key].name.as_str(), key)).collect();
        let sources: Vec<plan::Source> = keys.values().map(|key| self.planner_input(*key)).collect();
        let name = &topology.regions[region].name;
        if !sources.is_empty() && self.regions[region].run_at_ms.is_none() {
            self.regions[region].run_at_ms = Some(self.now);
            let text = format!("An operator starts the failover of {name}, for {}.", counted(sources.len(), "source"));
            self.journal.note(self.now, EntryKind::Failover, text);
        }
        let mut blocked: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for planned in plan::plan(name, &sources, &self.scenario.rates) {
            let Some((&name, &source)) = keys.get_key_value(planned.source.as_str()) else { continue };
            let state = &mut self.sources[source];
            let is_news = state.measures.planned.replace(planned.outcome) != Some(planned.outcome);
            match (planned.outcome.obstacle(), state.standby, planned.snapshot.and_then(|id| id.parse().ok())) {
                (None, Some(standby), Some(snapshot)) => {
                    state.is_planned = true;
                    state.run_at_ms = self.regions[region].run_at_ms.unwrap_or(self.now);
                    self.hosts[standby].restores.push_back(Restore { source, snapshot });
                    self.to_dispatch.push(standby);
                }
                (Some(obstacle), ..) if is_news => blocked.entry(obstacle).or_default().push(name),
                _ => {}
            }
        }
        for (obstacle, names) in blocked {
            self.journal.note(self.now, EntryKind::Failover, format!("No failover for {}: {obstacle}.", listed(names)));
        }
    }

    fn planner_input(&self, key: SourceKey) -> plan::Source {
        let (source, state, topology) = (&self.scenario.sources[key], &self.sources[key], &self.scenario.topology);
        let names = |host: HostKey| (self.host_name(host).to_owned(), topology.region_of(host).name.clone());
        let agent = |host: HostKey| {
            let ((name, region), is_compliant) = (names(host), source.allows[topology.hosts[host].region]);
            plan::Agent { name, region, liveness: self.hosts[host].health.liveness, is_compliant }
        };
        let snapshot = |number: usize| plan::Snapshot {
            id: number.to_string(),
            age: Duration::from_millis(self.loss_ms(key, number)),
            size: source.size,
            holders: self.holders(key, number).map(names).collect(),
        };
        let depot = |candidate: Candidate<HostKey, RegionKey>| {
            let Candidate { health, has_room, newest_held, packs_held, tie_breaker, .. } = candidate;
            let (depot, region) = names(candidate.depot);
            Candidate { depot, region, health, has_room, newest_held, packs_held, tie_breaker }
        };
        plan::Source {
            name: source.name.clone(),
            owner: source.owner.clone(),
            priority: source.priority,
            rpo: Duration::from_millis(source.rpo_ms),
            rto: Duration::from_millis(source.rto_ms),
            required: source.required,
            agent: agent(state.agent),
            standby: state.standby.map(agent),
            snapshots: self.restorable(key).collect::<BTreeSet<_>>().into_iter().rev().map(snapshot).collect(),
            depots: self.candidates(key).into_iter().map(depot).collect(),
        }
    }

    /// A restore that can't start is dropped, and planned again at the next review.
    pub(super) fn start_next_restore(&mut self, standby: HostKey) {
        while let Some(Restore { source, snapshot }) = self.hosts[standby].restores.pop_front() {
            let is_needed = self.sources[source].measures.database_down.is_running();
            let holder = self.holders(source, snapshot).max_by_key(|depot| self.closeness(*depot, standby));
            let Some(holder) = holder.filter(|_| is_needed && self.hosts[standby].is_running()) else {
                self.sources[source].is_planned = false;
                continue;
            };
            let size = self.scenario.sources[source].size;
            let (warm, has_local_copy) = (self.scenario.sources[source].warm, self.closeness(holder, standby) > 0);
            let restore_time = warm.unwrap_or_else(|| self.scenario.rates.restore_time(size, has_local_copy));
            let transfer = self.transfer(TransferKind::Restore, source, holder, standby, snapshot..snapshot + 1);
            self.sources[source].is_fenced = true;
            return self.send(Transfer {
                // The time of a warm standby includes its download.
                bytes: if warm.is_some() { 1 } else { size.stored_bytes },
                not_before_ms: self.now + millis(restore_time),
                ..transfer
            });
        }
    }

    /// Leaves a source with its old agent, because its restore was interrupted.
    pub(super) fn abandon_restore(&mut self, key: SourceKey) {
        let state = &mut self.sources[key];
        (state.is_planned, state.is_fenced) = (false, false);
    }

    /// Moves a source to its standby. What the old agent had not sent never enters a depot.
    pub(super) fn on_restored(&mut self, transfer: Transfer) {
        let loss_ms = self.loss_ms(transfer.source, transfer.last);
        let (now, state) = (self.now, &mut self.sources[transfer.source]);
        let first = state.snapshots.len();
        state.protect(state.uptime_ms(now), now);
        state.measures.rpo_ms = state.measures.rpo_ms.max(loss_ms);
        (state.measures.data_loss_ms, state.measures.restore_ms) = (Some(loss_ms), Some(now - state.run_at_ms));
        state.set_database_down(false, now, self.journal.count(Condition::DatabaseDown));
        (state.agent, state.standby, state.is_planned, state.is_fenced) = (transfer.to, None, false, false);
        (state.spool_start, state.first_backup, state.is_due) = (first, Some(first), true);
        self.journal.restores += 1;
        if self.journal.restores <= RESTORES_NOTED_MAX {
            let (name, standby) = (&self.scenario.sources[transfer.source].name, self.host_name(transfer.to));
            let loss = duration_text(loss_ms);
            let text =
                format!("{name} is restored and verified on {standby}. The last {loss} of its changes are lost.");
            self.journal.note(now, EntryKind::Failover, text);
        }
        self.start_backup(transfer.source);
    }
}
