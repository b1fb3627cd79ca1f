//! The parameters of a cluster simulation, generated from a seed.
//!
//! This is swarm testing: each seed enables a random subset of the fault kinds, so that rare combinations occur.

use strongroom_coordinator::member::MemberConfig;
use strongroom_coordinator::raft::Timing;
use strongroom_platform::mutant::Mutant;

use super::{MS, Nanos};
use crate::random::SeededRng;

/// Maximum number of events that a production member processes in one event loop iteration.
const ENGINE_BATCH_MAX: u64 = 1_024;
/// Maximum duration of a process pause.
pub(super) const PROCESS_PAUSE_MAX: Nanos = 60_000 * MS;

/// The settings of a simulation run. The same settings always produce the same run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed of all randomness in the run.
    pub seed: u64,
    /// The number of hosts, each with one member.
    pub hosts: usize,
    /// The region of each host. If all hosts are in region 0, the simulation registers no regions with the cluster.
    pub regions: Vec<usize>,
    /// The regions that are preferred for the leader, the most preferred first.
    pub preferred: Vec<usize>,
    /// The number of clients that read and write registers (single-value objects). Each has at most one request in
    /// flight.
    pub clients: usize,
    /// Whether scripted clients (actors) also send the commands of a real deployment, such as enrolments and snapshot
    /// commits.
    pub has_staff: bool,
    /// The number of registers: single-value objects that the clients read and write to test linearizability.
    pub objects: u64,
    /// The maximum pause between a client's requests.
    pub pause_max: Nanos,
    /// The minimum duration for which a fault pauses a process. The maximum is one minute or the `safety` duration,
    /// whichever is shorter.
    pub standstill_min: Nanos,
    /// The duration of the safety phase, in which faults are injected.
    pub safety: Nanos,
    /// The time allowed for the cluster to recover.
    pub healing: Nanos,
    /// The typical interval between faults. Zero disables fault injection.
    pub fault_gap: Nanos,
    /// Lost messages per thousand.
    pub loss: u64,
    /// Duplicated messages per thousand.
    pub duplicates: u64,
    /// The longest ordinary delay of a message.
    pub delay_max: Nanos,
    /// How many messages per thousand may be delayed much longer than `delay_max`.
    pub stragglers: u64,
    /// The maximum number of events per event loop iteration.
    pub batch_max: usize,
    /// The maximum duration of an event loop iteration, if `batch_max` is above one.
    pub turn_max: Nanos,
    /// The maximum downtime of a crashed process.
    pub down_max: Nanos,
    /// The enabled kinds of faults.
    pub faults: FaultKinds,
    /// The members' configuration.
    pub member: MemberConfig,
}

/// The kinds of faults enabled in a run.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of its own, drawn on its own")]
pub struct FaultKinds {
    /// Processes die, and machines lose power.
    pub crashes: bool,
    /// Processes are paused.
    pub pauses: bool,
    /// The network is partitioned in various ways.
    pub partitions: bool,
    /// Disks fill up, and disk operations fail.
    pub disks: bool,
    /// Persisted data is corrupted by bit flips, misdirected writes and lost writes.
    pub rot: bool,
    /// Disks are lost, and members are replaced.
    pub losses: bool,
    /// Wall clocks are skewed, and monotonic clocks run at the wrong rate.
    pub clocks: bool,
    /// Disks acknowledge fsync without persisting anything.
    pub lies: bool,
    /// Links go up and down.
    pub flaps: bool,
    /// Hosts are slow.
    pub slowness: bool,
    /// Leaders are asked to transfer leadership.
    pub transfers: bool,
    /// Healthy members are removed and replaced.
    pub removals: bool,
    /// A second process is started on a running member's directory.
    pub twins: bool,
    /// The rule that a commit needs members in two regions is switched off and on. Some of the commands that switch it
    /// carry the wrong expected rule version.
    pub rules: bool,
}

impl FaultKinds {
    /// Returns the enabled fault names, each repeated according to its weight.
    pub(super) fn weighted(self) -> Vec<&'static str> {
        let all: [(bool, &[&'static str]); 14] = [
            (self.crashes, &["crash", "crash", "power"]),
            (self.pauses, &["pause"]),
            (self.partitions, &["partition", "partition"]),
            (self.disks, &["fill", "break"]),
            (self.rot, &["rot"]),
            (self.losses, &["lose"]),
            (self.clocks, &["skew"]),
            (self.lies, &["lie"]),
            (self.flaps, &["flap"]),
            (self.slowness, &["slow"]),
            (self.transfers, &["transfer"]),
            (self.removals, &["retire"]),
            (self.twins, &["twin"]),
            (self.rules, &["rule"]),
        ];
        all.iter().filter(|(is_on, _)| *is_on).flat_map(|(_, kinds)| kinds.iter().copied()).collect()
    }
}

impl Plan {
    /// Generates the plan for a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed, "plan");
        let hosts = if rng.in_a_thousand(300) { 5 } else { 3 };
        let is_rough = rng.in_a_thousand(700);
        let loss = if is_rough { rng.between(0, 150) } else { 0 };
        let faults = FaultKinds {
            crashes: rng.in_a_thousand(750),
            pauses: rng.in_a_thousand(500),
            partitions: rng.in_a_thousand(650),
            disks: rng.in_a_thousand(400),
            rot: rng.in_a_thousand(250),
            losses: rng.in_a_thousand(250),
            clocks: rng.in_a_thousand(500),
            lies: rng.in_a_thousand(250),
            flaps: rng.in_a_thousand(300),
            slowness: rng.in_a_thousand(300),
            transfers: rng.in_a_thousand(400),
            removals: rng.in_a_thousand(250),
            twins: rng.in_a_thousand(250),
            rules: false,
        };
        let batch_max = match rng.below(3) {
            0 => 1,
            1 => rng.between(2, 8),
            _ => ENGINE_BATCH_MAX,
        };
        let hosts = usize::try_from(hosts).unwrap_or(3);
        let member = Self::member(&mut rng);
        let regions = Self::regions(&mut rng, hosts);
        let preferred = Self::preferred(&mut rng, &regions);
        let faults = FaultKinds { rules: regions.iter().any(|it| *it > 0) && rng.in_a_thousand(500), ..faults };
        // Sometimes use a small limit, so that a leader that can't commit stops accepting proposals.
        let uncommitted_bytes_max = if rng.in_a_thousand(250) { rng.between(1, 8) * 1024 } else { 64 * 1024 * 1024 };
        let member = MemberConfig { uncommitted_bytes_max, ..member };
        let healing = Self::healing(&preferred);
        Self {
            seed,
            hosts,
            regions,
            preferred,
            clients: usize::try_from(rng.between(2, 6)).unwrap_or(4),
            has_staff: true,
            objects: rng.between(1, 4),
            pause_max: 200 * MS,
            standstill_min: 100 * MS,
            safety: 20_000 * MS,
            healing,
            fault_gap: rng.between(300, 3_000) * MS,
            loss,
            duplicates: if is_rough { rng.between(0, 100) } else { 0 },
            delay_max: rng.between(1, 20) * MS,
            stragglers: if is_rough { rng.between(0, 30) } else { 0 },
            batch_max: usize::try_from(batch_max).unwrap_or(1),
            turn_max: rng.between(1, 20) * MS,
            down_max: 4_000 * MS,
            faults,
            member,
        }
    }

    /// Generates a plan without faults.
    pub fn calm(seed: u64, safety: Nanos) -> Self {
        Self {
            hosts: 3,
            regions: Vec::new(),
            preferred: Vec::new(),
            clients: 3,
            safety,
            fault_gap: 0,
            loss: 0,
            duplicates: 0,
            delay_max: MS,
            stragglers: 0,
            faults: FaultKinds::default(),
            ..Self::from_seed(seed)
        }
    }

    /// Generates a plan without faults and with light load, like a typical deployment.
    pub fn modest(seed: u64, safety: Nanos) -> Self {
        // Process one event per event loop iteration. Iterations then need no simulation events of their own, so the
        // event count reflects only member and client traffic.
        Self { pause_max: 4_000 * MS, member: MemberConfig::LAN, batch_max: 1, ..Self::calm(seed, safety) }
    }

    /// Generates a plan long enough for processes to be paused for a full minute several times and then resume.
    pub fn with_standstills(seed: u64) -> Self {
        let faults = FaultKinds { pauses: true, crashes: true, transfers: true, ..FaultKinds::default() };
        let (safety, fault_gap) = (300_000 * MS, 20_000 * MS);
        Self { faults, standstill_min: PROCESS_PAUSE_MAX, safety, fault_gap, ..Self::from_seed(seed) }
    }

    /// Generates a plan with the faults most likely to expose `mutant`, a deliberately injected bug.
    pub fn against(mutant: Mutant, seed: u64) -> Self {
        let plan = Self::from_seed(seed);
        let calm = FaultKinds::default();
        let crashes = FaultKinds { crashes: true, ..calm };
        let elections = FaultKinds { crashes: true, partitions: true, transfers: true, ..calm };
        let (faults, fault_gap) = match mutant {
            Mutant::PromiseBeforeLog => (FaultKinds { disks: true, ..calm }, 1_000 * MS),
            Mutant::LogUnsynced | Mutant::CommitUnsettled => (crashes, 500 * MS),
            Mutant::FloorPastFlush => (FaultKinds { slowness: true, ..crashes }, 500 * MS),
            Mutant::HardStateForgotten => (elections, 300 * MS),
            Mutant::FramesUnverified | Mutant::DamageTakenForTorn => (FaultKinds { rot: true, ..calm }, 200 * MS),
            Mutant::ReadsUnasked | Mutant::LossTakenForRefusal => (FaultKinds { partitions: true, ..calm }, 3_000 * MS),
            Mutant::RetriesRepeated | Mutant::CommitInOneRegion => {
                (FaultKinds { partitions: true, ..calm }, 1_000 * MS)
            }
            Mutant::ConfigurationUnsettled => (FaultKinds { removals: true, ..crashes }, 200 * MS),
            Mutant::SnapshotUnverified | Mutant::LogKeptAtInstall => {
                (FaultKinds { losses: true, removals: true, pauses: true, ..crashes }, 500 * MS)
            }
            Mutant::IdReused => (FaultKinds { losses: true, ..calm }, 1_000 * MS),
            Mutant::JointForgotten => (FaultKinds { removals: true, ..elections }, 1_000 * MS),
            Mutant::QuarantineUnnoted => (FaultKinds { lies: true, rot: true, ..calm }, 700 * MS),
            Mutant::PreferenceImpatient => (FaultKinds { transfers: true, ..calm }, 300 * MS),
            Mutant::WaiverBeforeMajority | Mutant::WaiverUnforeseen => {
                (FaultKinds { partitions: true, rules: true, ..calm }, 300 * MS)
            }
            // The remaining mutants need no faults to be detected, or are bugs in agents or depots, which the `sites`
            // simulation covers.
            _ => (calm, 1_000 * MS),
        };
        let (mut member, mut loss) = (plan.member, plan.loss);
        if matches!(mutant, Mutant::SnapshotUnverified | Mutant::LogKeptAtInstall) {
            // Keep so few log entries that a member needs a Raft snapshot even after a short absence, and corrupt about
            // a third of the snapshot transfers.
            (member.log_entries_kept, member.flush_ticks_max, loss) = (5, 2, loss.max(300));
        }
        if mutant == Mutant::PromiseBeforeLog {
            // Flush the state store rarely, so that most disk operations are Raft log writes and disk faults often hit
            // the log.
            (member.flush_rows_max, member.flush_entries_max, member.flush_ticks_max) = (10_000, 10_000, 10_000);
        }
        if mutant == Mutant::FloorPastFlush {
            // Keep almost no Raft log entries, so that the mutant's premature compaction removes entries that are still
            // needed.
            (member.log_entries_kept, member.flush_ticks_max) = (1, 2);
        }
        let duplicates = if mutant == Mutant::RetriesRepeated { 200 } else { plan.duplicates };
        // A stale read shows up soonest when many clients read and write the same object.
        let (clients, objects) = if mutant == Mutant::ReadsUnasked { (6, 1) } else { (plan.clients, plan.objects) };
        let plan = match mutant {
            // The first region contains both the leader and a majority of the members.
            Mutant::CommitInOneRegion => Self { hosts: 5, regions: vec![0, 0, 0, 1, 1], preferred: vec![0], ..plan },
            Mutant::WaiverBeforeMajority | Mutant::WaiverUnforeseen => {
                Self { hosts: 3, regions: vec![0, 0, 1], preferred: vec![0], ..plan }
            }
            Mutant::PreferenceImpatient => Self { hosts: 3, regions: vec![0, 1, 1], preferred: vec![0], ..plan },
            _ => Self { regions: Vec::new(), preferred: Vec::new(), ..plan },
        };
        let is_for_staff = matches!(mutant, Mutant::TokenSpentAgain | Mutant::FenceIgnored | Mutant::OneCopyEnough);
        let (healing, has_staff) = (Self::healing(&plan.preferred), is_for_staff);
        Self { clients, has_staff, objects, healing, fault_gap, loss, duplicates, faults, member, ..plan }
    }

    /// Returns the time allowed for the cluster to recover. It is much longer if a region is preferred for the leader:
    /// after repeated failures, leadership returns to that region only after a backoff, which may be timed by a slow
    /// clock.
    const fn healing(preferred: &[usize]) -> Nanos {
        if preferred.is_empty() { 60_000 * MS } else { 1_500_000 * MS }
    }

    /// Assigns a region to each host. Half of all seeds give a single-region cluster, and the rest give up to three
    /// regions.
    fn regions(rng: &mut SeededRng, hosts: usize) -> Vec<usize> {
        if rng.in_a_thousand(500) {
            return Vec::new();
        }
        let count = rng.between(2, 3);
        (0..hosts).map(|_| usize::try_from(rng.below(count)).unwrap_or_default()).collect()
    }

    /// Chooses the regions that are preferred for the leader. Half of the multi-region clusters get at least one
    /// preferred region.
    fn preferred(rng: &mut SeededRng, regions: &[usize]) -> Vec<usize> {
        let mut preferred = regions.to_vec();
        preferred.sort_unstable();
        preferred.dedup();
        if preferred.len() < 2 || rng.in_a_thousand(500) {
            return Vec::new();
        }
        if rng.in_a_thousand(500) {
            preferred.reverse();
        }
        if rng.in_a_thousand(500) {
            preferred.truncate(1);
        }
        preferred
    }

    fn member(rng: &mut SeededRng) -> MemberConfig {
        MemberConfig {
            timing: Timing::LAN,
            segment_bytes: rng.between(16, 128) * 1024,
            flush_rows_max: usize::try_from(rng.between(20, 400)).unwrap_or(100),
            flush_entries_max: rng.between(20, 400),
            flush_ticks_max: u32::try_from(rng.between(2, 60)).unwrap_or(20),
            log_entries_kept: rng.between(5, 200),
            log_bytes_max: 1024 * 1024,
            uncommitted_bytes_max: 64 * 1024 * 1024,
            digest_entries: rng.between(5, 50),
            digest_ms: rng.between(500, 5_000),
            count_ticks: u32::try_from(rng.between(1, 40)).unwrap_or(20),
            rows_counted_at_start: usize::MAX,
            joint_ticks_max: 40,
            preference_ticks: u32::try_from(rng.between(40, 80)).unwrap_or(60),
            copy_ticks_max: 200,
        }
    }
}
