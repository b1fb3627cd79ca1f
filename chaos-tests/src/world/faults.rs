//! Injects faults chosen from the seed during the safety phase, the part of a simulation run before the cluster is left
//! to recover.
//!
//! This module has the fault scheduler and the transient faults: crashes, pauses, partitions, full or failing disks,
//! and clock skew. Permanent faults are in [`super::permanent_faults`].

use strongroom_coordinator::member::{Event, OpenError};
use strongroom_coordinator::raft::Role;
use strongroom_platform::disk::Fault as DiskFault;
use strongroom_platform::disk::{Disk, Unsynced};

use super::plan::PROCESS_PAUSE_MAX;
use super::{HostNumber, MS, Nanos, Report, SimEvent, World};
use crate::invariants::InvariantViolation;

/// A scheduled fault event: the start or the end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Chooses and injects the next fault.
    Draw,
    /// Restores all links.
    Reconnect,
    /// Gives a full disk free space again.
    FreeSpace(HostNumber),
    /// Toggles the link between two hosts. The number is the count of remaining toggles.
    Flap(HostNumber, HostNumber, u64),
    /// Restores a slow host to normal speed.
    EndSlowness(HostNumber),
    /// Cuts the power of a host whose disk has been ignoring fsync.
    LoseIgnoredWrites(HostNumber),
}

impl World {
    pub(super) fn schedule_next_fault(&mut self) {
        if self.plan.fault_gap > 0 && !self.is_healing {
            let delay = self.nemesis.between(self.plan.fault_gap / 4, self.plan.fault_gap * 2);
            self.schedule_in(delay, SimEvent::Fault(Fault::Draw));
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), InvariantViolation> {
        match fault {
            Fault::Draw | Fault::LoseIgnoredWrites(_) | Fault::Flap(..) if self.is_healing => {}
            Fault::Draw => {
                self.draw()?;
                self.schedule_next_fault();
            }
            Fault::Reconnect => self.network.reconnect_all(),
            Fault::FreeSpace(host) => self.free(host),
            Fault::EndSlowness(host) => self.slow(host, 0),
            Fault::LoseIgnoredWrites(host) => self.lose_ignored_writes(host),
            Fault::Flap(one, other, left) => self.flap(one, other, left),
        }
        Ok(())
    }

    /// Ends the simulation's fault injection (the safety phase): clears all faults and injects no more.
    pub(super) fn heal(&mut self) {
        self.is_healing = true;
        self.network.heal();
        self.clients.finish();
        for number in 0..self.hosts.len() {
            self.free(number);
            self.slow(number, 0);
            self.stop_ignoring_sync(number);
            let Some(host) = self.hosts.get_mut(number) else { continue };
            host.paused_until = 0;
            host.armed = None;
            if host.member.is_none() {
                self.schedule_in(MS, SimEvent::Start { host: number });
            }
        }
    }

    fn draw(&mut self) -> Result<(), InvariantViolation> {
        let host = usize::try_from(self.nemesis.below(self.hosts.len() as u64)).unwrap_or_default();
        match self.nemesis.one_of(&self.plan.faults.weighted()).copied() {
            Some("crash") => self.crash(host, false),
            Some("power") => self.crash(host, true),
            Some("pause") => self.pause(host),
            Some("partition") => self.partition(host),
            Some("flap") => self.begin_flapping(host),
            Some("slow") => self.begin_slowness(host),
            Some("fill") => self.fill(host),
            Some("break") => self.break_disk(host),
            Some("rot") => self.corrupt_storage(host),
            Some("lose") => self.lose_storage(host),
            Some("lie") => self.ignore_sync(host),
            Some("skew") => self.skew(host),
            Some("transfer") => return self.transfer(host),
            Some("retire") => self.begin_retirement(host),
            Some("twin") => return self.start_second_process(host),
            Some("rule") => return self.leader().map_or(Ok(()), |leader| self.submit_rule_changes(leader)),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn count(&mut self, kind: &'static str, host: HostNumber) {
        *self.faults.entry(kind).or_default() += 1;
        tracing::debug!(ms = self.now / MS, host, kind, "a fault strikes");
        self.note(4, host, kind.as_bytes());
    }

    fn crash(&mut self, number: HostNumber, is_power: bool) {
        let is_spared = self.is_ignoring_sync(number);
        let Some(host) = self.hosts.get_mut(number).filter(|host| host.member.is_some() && !is_spared) else { return };
        host.stop();
        host.disk.crash_with(if is_power { Unsynced::BySeed } else { Unsynced::Kept });
        self.count(if is_power { "power cut" } else { "kill" }, number);
        let delay = self.nemesis.between(10, self.plan.down_max / MS) * MS;
        self.schedule_in(delay, SimEvent::Start { host: number });
    }

    /// Kills a process and schedules its restart.
    pub(super) fn kill(&mut self, number: HostNumber) {
        let Some(host) = self.hosts.get_mut(number).filter(|host| host.member.is_some()) else { return };
        host.stop();
        host.disk.crash_with(Unsynced::Kept);
        self.schedule_in(MS, SimEvent::Start { host: number });
    }

    fn pause(&mut self, number: HostNumber) {
        let length: Nanos = self.nemesis.between(self.plan.standstill_min / MS, PROCESS_PAUSE_MAX / MS) * MS;
        let until = self.now + length.min(self.plan.safety);
        let Some(host) = self.hosts.get_mut(number).filter(|host| host.member.is_some()) else { return };
        let was_leader = host.member.as_ref().is_some_and(|member| member.standing().role == Role::Leader);
        host.paused_until = until;
        let is_whole = length == PROCESS_PAUSE_MAX && until < self.plan.safety;
        self.count(
            match (is_whole, was_leader) {
                (true, true) => "a leader's minute",
                (true, false) => "another's minute",
                (false, _) => "pause",
            },
            number,
        );
    }

    /// Partitions the network in a random shape: `host` is isolated, `host` is cut off in one direction only, the hosts
    /// are split into two halves, or they are split into two halves that can both still reach `host`.
    fn partition(&mut self, host: HostNumber) {
        self.network.reconnect_all();
        let others: Vec<HostNumber> = (0..self.hosts.len()).filter(|other| *other != host).collect();
        let shape = self.nemesis.below(5);
        for other in &others {
            match shape {
                0 => {
                    self.network.cut(host, *other);
                    self.network.cut(*other, host);
                }
                1 => self.network.cut(host, *other),
                2 => self.network.cut(*other, host),
                _ => {}
            }
        }
        if shape >= 3 {
            self.split(&others, shape == 4);
        }
        let kind = ["isolated", "mute", "deaf", "bridge", "halves"].get(usize::try_from(shape).unwrap_or_default());
        self.count(kind.copied().unwrap_or("partition"), host);
        let delay = self.nemesis.between(200, 12_000) * MS;
        self.schedule_in(delay, SimEvent::Fault(Fault::Reconnect));
    }

    /// Cuts the links between the two halves of `others`. The one host that is not in `others` joins the first half if
    /// `is_whole` is set, and otherwise stays connected to both halves.
    fn split(&mut self, others: &[HostNumber], is_whole: bool) {
        let (left, right) = others.split_at(others.len() / 2);
        let apart: Vec<HostNumber> =
            if is_whole { (0..self.hosts.len()).filter(|it| !right.contains(it)).collect() } else { left.to_vec() };
        for one in &apart {
            for other in right {
                self.network.cut(*one, *other);
                self.network.cut(*other, *one);
            }
        }
    }

    fn begin_flapping(&mut self, one: HostNumber) {
        let other = (one + 1) % self.hosts.len();
        let turns = self.nemesis.between(6, 60);
        self.count("flapping link", one);
        self.flap(one, other, turns);
    }

    fn flap(&mut self, one: HostNumber, other: HostNumber, left: u64) {
        if left.is_multiple_of(2) && left > 0 {
            self.network.cut(one, other);
            self.network.cut(other, one);
        } else {
            self.network.reconnect(one, other);
        }
        if left > 0 {
            let delay = self.nemesis.between(20, 600) * MS;
            self.schedule_in(delay, SimEvent::Fault(Fault::Flap(one, other, left - 1)));
        }
    }

    fn begin_slowness(&mut self, number: HostNumber) {
        let lag = self.nemesis.between(10, 400) * MS;
        self.slow(number, lag);
        self.count("slow host", number);
        let delay = self.nemesis.between(500, 8_000) * MS;
        self.schedule_in(delay, SimEvent::Fault(Fault::EndSlowness(number)));
    }

    fn slow(&mut self, number: HostNumber, lag: Nanos) {
        if let Some(host) = self.hosts.get_mut(number) {
            host.lag = lag;
        }
    }

    fn fill(&mut self, number: HostNumber) {
        let Some(host) = self.hosts.get(number) else { return };
        let used: u64 = ["", "log", "state"]
            .iter()
            .filter_map(|dir| host.disk.list(dir).ok())
            .flatten()
            .map(|entry| entry.len)
            .sum();
        let spare = self.nemesis.between(0, 64 * 1024);
        host.disk.set_capacity(used + spare);
        self.count("full disk", number);
        let delay = self.nemesis.between(500, 8_000) * MS;
        self.schedule_in(delay, SimEvent::Fault(Fault::FreeSpace(number)));
    }

    fn free(&mut self, number: HostNumber) {
        if let Some(host) = self.hosts.get(number) {
            host.disk.set_capacity(u64::MAX);
        }
    }

    /// Restarts a host with a disk that fails at a random operation.
    fn break_disk(&mut self, number: HostNumber) {
        if self.is_ignoring_sync(number) {
            return;
        }
        // Some disks fail while the member starts, some soon after, and some much later.
        let most = self.nemesis.one_of(&[60, 300, 3_000]).copied().unwrap_or(300);
        let at = usize::try_from(self.nemesis.between(0, most)).unwrap_or_default();
        let faults = [DiskFault::SyncFails, DiskFault::Eio, DiskFault::TornWrite, DiskFault::Kill];
        let fault = self.nemesis.one_of(&faults).copied().unwrap_or(DiskFault::Kill);
        let Some(host) = self.hosts.get_mut(number) else { return };
        host.armed = Some((at, fault));
        self.crash(number, false);
        self.count("failing disk", number);
    }

    /// Starts a second process on a running member's directory. The second process must fail to get the directory lock
    /// and change nothing.
    fn start_second_process(&mut self, number: HostNumber) -> Result<(), InvariantViolation> {
        let config = self.plan.member;
        let Some(host) = self.hosts.get(number).filter(|host| host.member.is_some()) else { return Ok(()) };
        let refused = host.start_second_process(config);
        self.count("second process", number);
        match refused {
            Err(OpenError::InUse) => Ok(()),
            Err(error) => Err(InvariantViolation::new(
                "lock",
                format!("a second process on host {number} got as far as {error:?}"),
            )),
            Ok(()) => Err(InvariantViolation::new("lock", format!("two processes have the folder of host {number}"))),
        }
    }

    fn skew(&mut self, number: HostNumber) {
        let years = i64::try_from(self.nemesis.between(0, 20)).unwrap_or_default() - 10;
        let pace = self.nemesis.between(500, 2_000);
        let Some(host) = self.hosts.get_mut(number) else { return };
        host.skew_us = years * 365 * 86_400 * 1_000_000;
        host.pace = pace;
        self.count("wrong clocks", number);
    }

    /// Asks the leader to transfer leadership to host `to`.
    fn transfer(&mut self, to: HostNumber) -> Result<(), InvariantViolation> {
        let to_id = self.hosts.get(to).and_then(|host| host.id);
        let (Some(leader), Some(id)) = (self.leader().filter(|leader| *leader != to), to_id) else { return Ok(()) };
        self.count("transfer", to);
        self.feed(leader, Event::Transfer { to: id })
    }
}

impl Report {
    /// The total number of injected faults.
    pub fn faults_total(&self) -> u64 {
        self.faults.values().sum()
    }
}
