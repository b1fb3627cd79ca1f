//! Depots: placement, capacity, repair, and whether a snapshot is protected.

use std::cmp::Reverse;
use std::ops::Range;

use strongroom_failover::placement::{self, Candidate, Purpose, Spread};

use super::journal::Runbook;
use super::network::{Transfer, TransferKind};
use super::{Event, Simulation};
use crate::report::{Condition, EntryKind};
use crate::table::{HostKey, RegionKey, SourceKey};

impl Simulation<'_> {
    /// The depots that a source's policy allows, as the leader sees them.
    pub(super) fn candidates(&self, key: SourceKey) -> Vec<Candidate<HostKey, RegionKey>> {
        let (state, bytes) = (&self.sources[key], self.scenario.sources[key].size.stored_bytes);
        let candidate = |&(depot, tie_breaker): &(HostKey, [u8; 32])| {
            let (host, holding) = (&self.hosts[depot], state.holding(depot));
            let packs_held = holding.map_or(0, |it| it.held.count());
            let holds_source = packs_held > 0 || holding.is_some_and(|it| it.is_repairing || it.is_uploading);
            Candidate {
                depot,
                region: self.scenario.topology.hosts[depot].region,
                health: host.health,
                has_room: placement::has_room(host.free_bytes(), holds_source, bytes),
                newest_held: holding.and_then(|it| state.complete(it).last()).map_or(0, |number| number as u64 + 1),
                packs_held,
                tie_breaker,
            }
        };
        self.compliant.0[key].iter().map(candidate).collect()
    }

    /// Chooses the depots for a source's new snapshots.
    pub(super) fn place(&mut self, key: SourceKey) {
        let (candidates, required) = (self.candidates(key), self.scenario.sources[key].required);
        let usable = candidates.iter().filter(|it| it.has_room && self.hosts[it.depot].is_running());
        let has_home = Spread::of(usable.map(|it| it.region)).meets(required);
        let state = &mut self.sources[key];
        state.measures.no_home.set(!has_home, self.now, self.journal.count(Condition::NoCompliantHome));
        if self.leader.is_some() {
            let chosen = placement::choose(&candidates, required, self.scenario.settings, Purpose::Upload);
            state.targets = chosen.into_iter().map(|it| it.depot).collect();
        }
    }

    /// Does what a change of a source's snapshots, copies or targets allows.
    pub(super) fn advance(&mut self, key: SourceKey) {
        self.ship_segments(key);
        let protected = self.newest_protected(key);
        let state = &mut self.sources[key];
        state.measures.unprotected.set(protected.is_none(), self.now, self.journal.count(Condition::Unprotected));
        if self.leader.is_none() {
            return;
        }
        if let Some(uptime_ms) = protected.and_then(|number| state.snapshots.get(number)).map(|it| it.uptime_ms) {
            state.protect(uptime_ms, self.now);
        }
        self.upload(key);
        self.queue_repairs(key);
    }

    /// The reachable depots that hold all of a snapshot.
    pub(super) fn holders(&self, key: SourceKey, snapshot: usize) -> impl Iterator<Item = HostKey> {
        let (state, chain) = (&self.sources[key], self.sources[key].chain(snapshot));
        state
            .holdings
            .iter()
            .filter(move |it| self.hosts[it.depot].counts() && it.held.contains(&chain))
            .map(|it| it.depot)
    }

    /// The newest snapshots that reachable depots can restore, in no order.
    pub(super) fn restorable(&self, key: SourceKey) -> impl Iterator<Item = usize> {
        let state = &self.sources[key];
        state.holdings.iter().filter(|it| self.hosts[it.depot].counts()).flat_map(|it| state.complete(it))
    }

    fn newest_protected(&self, key: SourceKey) -> Option<usize> {
        let source = &self.scenario.sources[key];
        let is_protected = |snapshot| {
            let regions = self.holders(key, snapshot).map(|depot| self.scenario.topology.hosts[depot].region);
            self.holders(key, snapshot).count() >= source.required.copies
                && Spread::of(regions.filter(|region| source.allows[*region])).meets(source.required)
        };
        self.restorable(key)
            .fold(None, |newest, it| if Some(it) > newest && is_protected(it) { Some(it) } else { newest })
    }

    /// The depots that hold the newest protected snapshot or, without one, any snapshot.
    pub(super) fn current_copies(&self, key: SourceKey) -> Vec<HostKey> {
        let (state, protected) = (&self.sources[key], self.newest_protected(key));
        let reachable = state.holdings.iter().filter(|it| self.hosts[it.depot].counts());
        reachable.filter(|it| state.complete(it).any(|number| Some(number) >= protected)).map(|it| it.depot).collect()
    }

    /// The newest snapshots that a depot lacks and a peer has, and that peer. What the agent can send is left to it.
    fn missing(&self, key: SourceKey, depot: HostKey) -> Option<(Range<usize>, HostKey)> {
        let state = &self.sources[key];
        let end = if self.hosts[state.agent].is_running() { state.spool_start } else { state.snapshots.len() };
        state.first_gap(depot, 0..end)?;
        let peers = state.holdings.iter().filter(|it| self.hosts[it.depot].counts());
        let offers = peers.flat_map(|peer| peer.held.ranges().iter().map(|it| (it.start..it.end.min(end), peer.depot)));
        let gaps = offers.filter_map(|(offer, peer)| Some((state.first_gap(depot, offer)?, peer)));
        gaps.max_by_key(|(gap, peer)| (gap.end, gap.len(), self.closeness(*peer, depot)))
    }

    /// Orders the hosts that can send to another: the same site is best, then the same region.
    pub(super) fn closeness(&self, from: HostKey, to: HostKey) -> u8 {
        let hosts = &self.scenario.topology.hosts;
        u8::from(hosts[from].site == hosts[to].site) + u8::from(hosts[from].region == hosts[to].region)
    }

    /// The depots that are to copy what they lack of a source now.
    fn replicas(&self, key: SourceKey) -> Vec<HostKey> {
        let (candidates, required) = (self.candidates(key), self.scenario.sources[key].required);
        let has_upload = |depot: &HostKey| self.sources[key].holding(*depot).is_some_and(|it| it.has_upload);
        let replicas = placement::replicas(&candidates, required, self.scenario.settings, has_upload);
        replicas.into_iter().map(|it| it.depot).collect()
    }

    fn queue_repairs(&mut self, key: SourceKey) {
        let state = &self.sources[key];
        let is_waiting = |depot: &HostKey| {
            let is_idle = state.holding(*depot).is_none_or(|it| !it.is_queued && !it.is_repairing);
            is_idle && self.accepts(*depot) && self.missing(key, *depot).is_some()
        };
        let waiting: Vec<HostKey> = state.targets.iter().copied().filter(is_waiting).collect();
        if waiting.is_empty() {
            return;
        }
        let copies = self.restorable(key).max().map_or(0, |newest| self.holders(key, newest).count());
        let urgency = placement::repair_urgency(copies, self.scenario.sources[key].priority);
        for depot in self.replicas(key).into_iter().filter(|it| waiting.contains(it)) {
            self.sources[key].update_holding(depot, |it| it.is_queued = true);
            self.hosts[depot].repairs.push((urgency, Reverse(key)));
            self.to_dispatch.push(depot);
        }
    }

    pub(super) fn start_next_repair(&mut self, depot: HostKey) {
        while let Some((_, Reverse(key))) = self.hosts[depot].repairs.pop() {
            self.sources[key].update_holding(depot, |it| it.is_queued = false);
            // Earlier repairs may have taken the space for which the depot was chosen.
            if !self.replicas(key).contains(&depot) {
                self.place(key);
                self.advance(key);
            } else if let Some((snapshots, peer)) = self.missing(key, depot) {
                let mut transfer = self.transfer(TransferKind::Repair, key, peer, depot, snapshots);
                let paced_ms =
                    transfer.bytes.saturating_mul(1_000).checked_div(self.scenario.settings.repair_bytes_per_s);
                transfer.not_before_ms = self.now.saturating_add(paced_ms.unwrap_or(0));
                if self.store(transfer) {
                    return;
                }
            }
        }
    }

    pub(super) fn accepts(&self, depot: HostKey) -> bool {
        self.hosts[depot].counts() && self.hosts[depot].free_bytes() != Some(0)
    }

    /// Takes space in a depot. Without enough, the depot stores packs up to its capacity and refuses the rest.
    pub(super) fn reserve(&mut self, depot: HostKey, bytes: u64) -> bool {
        let Some(free) = self.hosts[depot].free else { return true };
        self.hosts[depot].free = Some(free.saturating_sub(bytes));
        if free > 0 && bytes >= free {
            let text = format!("The depot {} has reached its capacity.", self.host_name(depot));
            self.journal.note(self.now, EntryKind::Storage, text);
            self.journal.runbooks.insert(Runbook::DepotFull);
            self.request_review();
        }
        bytes <= free
    }

    pub(super) fn transfer(
        &self,
        kind: TransferKind,
        source: SourceKey,
        from: HostKey,
        to: HostKey,
        snapshots: Range<usize>,
    ) -> Transfer {
        let bytes = self.sources[source].bytes(&snapshots);
        Transfer { kind, source, from, to, first: snapshots.start, last: snapshots.end - 1, bytes, not_before_ms: 0 }
    }

    /// Starts a transfer to a depot, unless the depot refuses it.
    pub(super) fn store(&mut self, transfer: Transfer) -> bool {
        let is_accepted = self.accepts(transfer.to) && self.reserve(transfer.to, transfer.bytes);
        if is_accepted {
            self.send(transfer);
        }
        is_accepted
    }

    pub(super) fn send(&mut self, transfer: Transfer) {
        let hosts = &self.scenario.topology.hosts;
        let link = self.scenario.links.route(hosts[transfer.from].site, hosts[transfer.to].site);
        self.network.start(link, transfer, self.now, &mut self.agenda);
        self.set_in_progress(&transfer, true);
    }

    fn set_in_progress(&mut self, transfer: &Transfer, is_in_progress: bool) {
        let Transfer { kind, source, to, .. } = *transfer;
        if kind == TransferKind::Upload {
            return self.sources[source].update_holding(to, |it| it.is_uploading = is_in_progress);
        }
        self.hosts[to].is_busy = is_in_progress;
        self.to_dispatch.push(to);
        let condition = if kind == TransferKind::Repair {
            self.sources[source].update_holding(to, |it| it.is_repairing = is_in_progress);
            Condition::Repairing
        } else {
            Condition::Restoring
        };
        let count = self.journal.count(condition);
        *count = if is_in_progress { *count + 1 } else { *count - 1 };
    }

    /// Handles the last byte of a transfer crossing its link.
    pub(super) fn on_transferred(&mut self, transfer: Transfer) {
        if transfer.kind == TransferKind::Upload {
            return self.on_stored(transfer);
        }
        self.hosts[transfer.to].paced = Some(transfer);
        self.agenda.add(transfer.not_before_ms.max(self.now), Event::Paced(transfer.to));
    }

    /// Ends a host's repair or restore if its time has come. A restore also needs a quorum, to move the source.
    pub(super) fn end_pacing(&mut self, host: HostKey) {
        let (now, has_leader) = (self.now, self.leader.is_some());
        let is_over = |it: &mut Transfer| it.not_before_ms <= now && (has_leader || it.kind == TransferKind::Repair);
        match self.hosts[host].paced.take_if(is_over) {
            Some(transfer) if transfer.kind == TransferKind::Restore => {
                self.set_in_progress(&transfer, false);
                self.on_restored(transfer);
            }
            Some(transfer) => self.on_stored(transfer),
            None => {}
        }
    }

    fn on_stored(&mut self, transfer: Transfer) {
        self.set_in_progress(&transfer, false);
        let (state, is_upload) = (&mut self.sources[transfer.source], transfer.kind == TransferKind::Upload);
        state.update_holding(transfer.to, |it| {
            it.held.insert(transfer.snapshots());
            it.has_upload |= is_upload;
        });
        if state.first_backup.take_if(|first| transfer.snapshots().contains(first)).is_some() {
            state.measures.first_backup_ms = Some(self.now - state.run_at_ms);
        }
        if !is_upload {
            self.journal.repair_bytes = self.journal.repair_bytes.saturating_add(transfer.bytes);
        }
        // More data moves a target up in the ranking, which changes no choice.
        if !state.targets.contains(&transfer.to) {
            self.place(transfer.source);
        }
        self.advance(transfer.source);
    }

    /// Abandons the transfers from and to hosts that have stopped.
    pub(super) fn cancel_broken_transfers(&mut self) {
        let is_running = self.hosts.map(super::HostState::is_running);
        let is_broken = |it: &Transfer| !is_running[it.from] || !is_running[it.to];
        let mut broken = self.network.cancel(is_broken, self.now, &mut self.agenda);
        for host in self.hosts.keys() {
            broken.extend(self.hosts[host].paced.take_if(|it| is_broken(it)));
        }
        for transfer in broken {
            self.set_in_progress(&transfer, false);
            if transfer.kind == TransferKind::Restore {
                self.abandon_restore(transfer.source);
            } else if let Some(free) = &mut self.hosts[transfer.to].free {
                *free = free.saturating_add(transfer.bytes);
            }
        }
    }
}
