//! Permanent faults: corruption, lost disks, disks that ignore fsync, and member removal.
//!
//! The protocol does not guarantee to survive such faults on a majority of the members. At most one member is therefore
//! affected at a time, and its replacement must become a voter before another member is affected. Any failed run thus
//! indicates a bug.

use std::collections::BTreeSet;

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::store;
use strongroom_platform::disk::{Disk, Unsynced};

use super::faults::Fault;
use super::host::DiskHistory;
use super::{HostNumber, MS, SimEvent, World};

/// The size of a disk sector.
const SECTOR_BYTES: usize = 512;
/// The magic bytes at the start of a frame in the Raft log.
const FRAME: &[u8] = b"SRL1";
/// Corruption is injected only into this many sectors at the start of a Raft log segment, because those are the sectors
/// in use.
const SECTORS_MAX: u64 = 64;

impl World {
    /// Whether it is safe to give a host a permanent fault: every member is a running voter, and no member already has
    /// a permanent fault.
    fn may_damage(&self, number: HostNumber) -> bool {
        let Some(now) = self.newest_configuration().filter(|it| !it.is_joint()) else { return false };
        // An earlier permanent fault is not over until that host's replacement member has become a voter.
        let ids: Option<BTreeSet<MemberId>> = self.hosts.iter().map(|host| host.id).collect();
        let is_up = |host: &super::Host| host.member.is_some() && host.paused_until <= self.now;
        ids.as_ref() == Some(&now.voters)
            && self.spans_regions_without(number)
            && self.hosts.iter().enumerate().all(|(it, host)| it == number || is_up(host))
            && self.hosts.get(number).is_some_and(|host| host.member.is_some())
            && !self
                .hosts
                .iter()
                .any(|host| host.is_damaged || host.disk_history != DiskHistory::Healthy || host.is_retiring)
    }

    pub(super) fn corrupt_storage(&mut self, number: HostNumber) {
        if !self.may_damage(number) {
            return;
        }
        let Some(host) = self.hosts.get_mut(number) else { return };
        host.stop();
        host.disk.crash_with(Unsynced::Kept);
        host.is_damaged = true;
        if self.nemesis.in_a_thousand(300) {
            self.corrupt_state(number);
        } else {
            self.corrupt_log(number);
        }
        self.schedule_in(50 * MS, SimEvent::Start { host: number });
    }

    /// Flips bits in non-zero sectors of the state store's file. Such a sector may belong to a page in use or to a
    /// freed page.
    fn corrupt_state(&mut self, number: HostNumber) {
        let Some(disk) = self.hosts.get(number).map(|host| host.disk.clone()) else { return };
        let Some(path) = store::generations(&disk).ok().and_then(|all| all.last().copied()).map(store::path) else {
            return;
        };
        let bytes = disk.read(&path, u64::MAX).unwrap_or_default();
        let sectors =
            (0_u64..).zip(bytes.chunks(SECTOR_BYTES)).filter(|(_, sector)| sector.iter().any(|byte| *byte != 0));
        let written: Vec<u64> = sectors.map(|(sector, _)| sector).collect();
        for _ in 0..self.nemesis.between(1, 8) {
            let Some(sector) = self.nemesis.one_of(&written).copied() else { return };
            let bit = self.nemesis.below(SECTOR_BYTES as u64 * 8);
            drop(disk.flip_bit(&path, sector * SECTOR_BYTES as u64 * 8 + bit));
        }
        if let Some(host) = self.hosts.get_mut(number) {
            host.disk_history = DiskHistory::Corrupt;
        }
        self.count("rotten state", number);
    }

    /// Corrupts a member's Raft log in one place with a bit flip, a misdirected write or a lost write.
    fn corrupt_log(&mut self, number: HostNumber) {
        let Some(disk) = self.hosts.get(number).map(|host| host.disk.clone()) else { return };
        let files: Vec<_> = disk.list("log").into_iter().flatten().filter(|entry| entry.len > 0).collect();
        let Some(file) = self.nemesis.one_of(&files).cloned() else { return };
        let path = format!("log/{}", file.name);
        let end = last_frame(&disk, &files).filter(|(name, _)| *name == file.name).map(|(_, sector)| sector);
        // Leave the Raft log's last frame intact, because corruption there can't be distinguished from a torn write.
        let sectors = end.unwrap_or(file.len / SECTOR_BYTES as u64).min(SECTORS_MAX);
        if sectors == 0 {
            return;
        }
        let (kind, spoilt) = match self.nemesis.below(3) {
            0 => {
                let bit = self.nemesis.below(sectors * SECTOR_BYTES as u64 * 8);
                ("rot", disk.flip_bit(&path, bit))
            }
            1 => {
                let (from, to) = (self.nemesis.below(sectors), self.nemesis.below(sectors));
                ("misdirected write", disk.misdirect(&path, from, to))
            }
            _ => ("lost write", disk.lose_write(&path, self.nemesis.below(sectors))),
        };
        if spoilt.is_ok() {
            self.count(kind, number);
        }
    }

    /// Loses a host's whole disk, or only its Raft log files.
    pub(super) fn lose_storage(&mut self, number: HostNumber) {
        if !self.may_damage(number) {
            return;
        }
        if self.nemesis.in_a_thousand(300) {
            let Some(host) = self.hosts.get_mut(number) else { return };
            host.stop();
            host.disk.crash_with(Unsynced::Kept);
            host.is_damaged = true;
            for entry in host.disk.list("log").into_iter().flatten() {
                drop(host.disk.remove(&format!("log/{}", entry.name)));
            }
            drop(host.disk.sync_dir("log"));
            self.count("lost log", number);
        } else {
            self.wipe_host(number);
            self.count("lost disk", number);
        }
        let delay = self.nemesis.between(100, 3_000) * MS;
        self.schedule_in(delay, SimEvent::Start { host: number });
    }

    /// Makes a host's disk acknowledge fsync without persisting anything, until a power cut.
    pub(super) fn ignore_sync(&mut self, number: HostNumber) {
        if !self.may_damage(number) {
            return;
        }
        let Some(host) = self.hosts.get_mut(number) else { return };
        host.disk.forget_syncs();
        host.disk_history = DiskHistory::IgnoredSync;
        host.is_damaged = true;
        if let Some(id) = host.id {
            self.invariants.exempt(id);
        }
        self.count("lying disk", number);
        let delay = self.nemesis.between(300, 4_000) * MS;
        self.schedule_in(delay, SimEvent::Fault(Fault::LoseIgnoredWrites(number)));
    }

    /// Whether a host's disk is currently ignoring fsync.
    pub(super) fn is_ignoring_sync(&self, number: HostNumber) -> bool {
        self.hosts.get(number).is_some_and(|host| host.disk_history == DiskHistory::IgnoredSync && host.is_damaged)
    }

    /// Cuts the power of a host whose disk ignores fsync. The power cut is postponed until all other members have the
    /// host's Raft log entries, because no protocol survives the loss of an entry's only copy.
    pub(super) fn lose_ignored_writes(&mut self, number: HostNumber) {
        if !self.is_ignoring_sync(number) {
            return;
        }
        if !self.is_settled(number) {
            self.schedule_in(100 * MS, SimEvent::Fault(Fault::LoseIgnoredWrites(number)));
            return;
        }
        let Some(host) = self.hosts.get_mut(number) else { return };
        host.stop();
        host.disk.crash_with(Unsynced::Lost);
        host.is_damaged = false;
        self.count("power cut under a lie", number);
        self.schedule_in(100 * MS, SimEvent::Start { host: number });
    }

    /// Stops a host whose disk ignores fsync, without losing any of its writes.
    pub(super) fn stop_ignoring_sync(&mut self, number: HostNumber) {
        if !self.is_ignoring_sync(number) {
            return;
        }
        if let Some(host) = self.hosts.get_mut(number) {
            host.stop();
            host.disk.crash_with(Unsynced::Kept);
            host.is_damaged = false;
        }
    }

    /// Whether all members are running and connected, follow the same leader, and have Raft logs at least as long as
    /// the log on host `number`.
    fn is_settled(&self, number: HostNumber) -> bool {
        let standings: Option<Vec<_>> = self
            .hosts
            .iter()
            .filter(|host| host.paused_until <= self.now && host.lag == 0)
            .map(|host| host.member.as_ref().map(strongroom_coordinator::member::Member::standing))
            .collect();
        let Some(standings) = standings.filter(|it| it.len() == self.hosts.len()) else { return false };
        let Some(mine) = standings.get(number) else { return false };
        self.network.is_whole()
            && mine.leader.is_some()
            && standings.iter().all(|it| (it.term, it.leader) == (mine.term, mine.leader) && it.last >= mine.last)
    }

    /// Marks a healthy member for removal by the simulated operator. After the removal, the host starts a new member.
    pub(super) fn begin_retirement(&mut self, number: HostNumber) {
        if !self.may_damage(number) {
            return;
        }
        if let Some(host) = self.hosts.get_mut(number) {
            host.is_retiring = true;
        }
        self.count("removal", number);
    }
}

/// Returns the name of the newest Raft log segment that contains frames, and the sector at which that segment's last
/// frame starts.
fn last_frame(disk: &dyn Disk, files: &[strongroom_platform::disk::DirEntry]) -> Option<(String, u64)> {
    files.iter().rev().filter(|file| file.name.strip_suffix(".seg").is_some()).find_map(|file| {
        let bytes = disk.read(&format!("log/{}", file.name), u64::MAX).ok()?;
        let last = bytes.chunks(SECTOR_BYTES).rposition(|sector| sector.starts_with(FRAME))?;
        Some((file.name.clone(), last as u64))
    })
}
