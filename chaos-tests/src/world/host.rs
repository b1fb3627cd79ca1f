//! A simulated host: its disk, its clocks, and a member process that can be stopped and restarted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, Member, MemberConfig, MemberOrigin, OpenError};
use strongroom_coordinator::state::Stamp;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk};
use strongroom_platform::rng::SimEntropy;

use super::aborts::run_abortable;
use super::{MS, Nanos};

/// The wall-clock time at the start of a run, in microseconds.
const WALL_AT_START: i64 = 1_790_000_000_000_000;

/// The permanent faults that a disk has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskHistory {
    /// No permanent fault.
    Healthy,
    /// The disk has ignored fsync at some time, possibly before the host's current process started.
    IgnoredSync,
    /// Bits were flipped in the state store's file. This may go unnoticed for a long time: start-up verifies all state
    /// rows, but not the storage engine's record of free pages.
    Corrupt,
}

/// A simulated host.
pub(super) struct Host {
    pub(super) disk: SimDisk,
    /// The disk as the current process sees it, including any injected faults.
    pub(super) volume: Option<Arc<dyn Disk>>,
    pub(super) member: Option<Member>,
    /// The events received since the member's last event loop iteration.
    pub(super) inbox: VecDeque<Event>,
    /// The number of Raft snapshots received. It is used to give each received snapshot a unique file name.
    pub(super) snapshots_received: u64,
    /// The incarnation number, which distinguishes successive processes on this host. Events scheduled for an earlier
    /// incarnation are dropped.
    pub(super) life: u64,
    /// The id of the member whose data is on this host's disk. `None` until the member has been created.
    pub(super) id: Option<MemberId>,
    /// The time until which the process is paused.
    pub(super) paused_until: Nanos,
    /// The wall clock's offset in microseconds.
    pub(super) skew_us: i64,
    /// The rate of the monotonic clock, where 1,000 is the correct rate.
    pub(super) pace: u64,
    /// A disk fault to inject into the next process started on this host, and the number of disk operations after which
    /// the fault occurs.
    pub(super) armed: Option<(usize, Fault)>,
    /// Disk faults to inject into specific processes on this host, keyed by the process's incarnation number (`life`).
    pub(super) planned_faults: BTreeMap<u64, (usize, Fault)>,
    /// The fault-injecting disk wrapper of the last process that was started on this host with a disk fault.
    pub(super) struck: Option<Arc<FailpointDisk>>,
    /// The recorded disk operations of each process started on this host, keyed by incarnation number (`life`). `None`
    /// unless recording is enabled.
    pub(super) operation_logs: Option<BTreeMap<u64, Arc<FailpointDisk>>>,
    /// The extra latency of this host's messages and jobs.
    pub(super) lag: Nanos,
    /// Whether the disk has a fault that may make the member refuse to start.
    pub(super) is_damaged: bool,
    /// The disk's permanent fault, which may be detected much later.
    pub(super) disk_history: DiskHistory,
    /// Whether the operator wants to remove the member.
    pub(super) is_retiring: bool,
    /// The number of times that the member has refused to start since its last successful start.
    pub(super) refusals: u64,
    /// The number of disks that this host has lost.
    disks: u64,
    seed: u64,
    number: u64,
}

impl Host {
    pub(super) fn new(seed: u64, number: u64) -> Self {
        Self {
            disk: SimDisk::from_seed(disk_seed(seed, number, 0)),
            volume: None,
            member: None,
            inbox: VecDeque::new(),
            snapshots_received: 0,
            life: 0,
            id: None,
            paused_until: 0,
            skew_us: 0,
            pace: 1_000,
            armed: None,
            planned_faults: BTreeMap::new(),
            struck: None,
            operation_logs: None,
            lag: 0,
            is_damaged: false,
            disk_history: DiskHistory::Healthy,
            is_retiring: false,
            refusals: 0,
            disks: 0,
            seed,
            number,
        }
    }

    /// Starts the host's process, which opens the member on the disk, after creating the member if necessary. Returns
    /// `None` if the process aborts.
    pub(super) fn start(&mut self, founding: MemberOrigin, config: MemberConfig) -> Option<Result<(), OpenError>> {
        self.life += 1;
        let disk = self.disk_for_incarnation();
        self.volume = Some(Arc::clone(&disk));
        let entropy = SimEntropy::from_seed(disk_seed(self.seed, self.number, 1_000 + self.life));
        let open = move || {
            if !Member::exists(disk.as_ref())? {
                Member::create(&disk, founding, &config, &entropy)?;
            }
            Member::open(&disk, config, &entropy)
        };
        let opened = if self.disk_history == DiskHistory::Corrupt { run_abortable(open)? } else { open() };
        Some(opened.map(|member| {
            self.id = Some(member.identity().member);
            self.member = Some(member);
        }))
    }

    fn disk_for_incarnation(&mut self) -> Arc<dyn Disk> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        if let Some((at, fault)) = self.planned_faults.remove(&self.life) {
            let failing = Arc::new(FailpointDisk::failing(disk, at, fault));
            self.struck = Some(Arc::clone(&failing));
            return failing;
        }
        if let Some((at, fault)) = self.armed.take() {
            return Arc::new(FailpointDisk::failing(disk, at, fault));
        }
        let Some(operation_logs) = &mut self.operation_logs else { return disk };
        let counting = Arc::new(FailpointDisk::counting(disk));
        operation_logs.insert(self.life, Arc::clone(&counting));
        counting
    }

    /// Starts a second process on the running member's directory, and stops that process immediately.
    pub(super) fn start_second_process(&self, config: MemberConfig) -> Result<(), OpenError> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let entropy = SimEntropy::from_seed(disk_seed(self.seed, self.number, 2_000_000 + self.life));
        Member::open(&disk, config, &entropy).map(drop)
    }

    /// Stops the process and keeps its disk.
    pub(super) fn stop(&mut self) {
        self.member = None;
        self.inbox.clear();
        self.volume = None;
        self.life += 1;
    }

    /// Replaces the disk with an empty one, so that the host will run a new member.
    pub(super) fn lose_disk(&mut self) {
        self.stop();
        self.disks += 1;
        self.disk = SimDisk::from_seed(disk_seed(self.seed, self.number, self.disks));
        self.id = None;
        (self.is_damaged, self.disk_history, self.is_retiring) = (false, DiskHistory::Healthy, false);
        self.refusals = 0;
    }

    /// Reads the host's monotonic and wall clocks.
    pub(super) fn stamp(&self, now: Nanos) -> Stamp {
        let monotonic_ms = now / MS * self.pace / 1_000;
        let wall = i64::try_from(now / 1_000).unwrap_or(i64::MAX).saturating_add(WALL_AT_START);
        Stamp { accrued_ms: monotonic_ms, wall: WallTime(wall.saturating_add(self.skew_us)) }
    }

    pub(super) fn describe(&self) -> String {
        let Some(member) = &self.member else {
            return format!("host {}: down after {} refusals", self.number, self.refusals);
        };
        let standing = member.standing();
        let machine = member.machine();
        format!(
            "host {}: {:?} in term {}, committed {}, last {}, applied {}, {:?}",
            self.number,
            standing.role,
            standing.term,
            standing.committed,
            standing.last,
            machine.position().index,
            machine.configuration(),
        )
    }
}

const fn disk_seed(seed: u64, host: u64, number: u64) -> u64 {
    seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(host << 32).wrapping_add(number)
}
