//! Calculates a member's connection limits, so that no kind of peer can lock out another.
//!
//! Each connection needs a file descriptor, so the process's descriptors are divided into these pools:
//!
//! ```text
//! the process's file descriptor limit
//!   ├─ own        the log, the state, outgoing connections, the health endpoints
//!   ├─ handshakes peers that are not authenticated yet
//!   ├─ members    reserved for the other members
//!   ├─ operators  reserved for operators
//!   ├─ renewing   reserved for certificate renewals
//!   └─ hosts      agents and depots: the remainder, limited by the machine's memory
//! ```
//!
//! The pool sizes derive from the descriptor limit and the memory size. The pools are separate, so members and
//! operators can still connect when agents have filled the hosts' pool. Once a pool is half full, each authenticated
//! identity may have only a few connections in it. Filling the pool therefore takes very many identities.

use std::collections::BTreeMap;

use rustix::process::{Resource, getrlimit};
pub use strongroom_host::system::raise_descriptors;
use strongroom_platform::transport::HANDSHAKES_MAX;

/// The maximum number of connections from agents and depots. With more, iterating over all their streams would take
/// longer than a Raft election.
const HOSTS_MAX: usize = 16_384;
/// The maximum numbers of connection slots reserved for other members, for operators, and for certificate renewals.
const MEMBERS_MAX: usize = 2_048;
const OPERATORS_MAX: usize = 1_024;
const RENEWING_MAX: usize = 256;
/// Descriptors reserved for other uses than incoming connections: files, outgoing connections, health endpoints.
const OWN_MAX: usize = 1_024;
/// The memory that a connection with one active stream uses, in this process and in the kernel.
const CONNECTION_BYTES: u64 = 96 * 1024;
/// Hosts' connections may use at most the machine's memory divided by this number.
const MEMORY_DIVISOR: u64 = 4;
/// The lowest descriptor limit assumed. A lower one occurs only in tests or by misconfiguration.
const DESCRIPTORS_MIN: usize = 256;

/// A pool of connection slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Members of the cluster.
    Members,
    /// Operators.
    Operators,
    /// Peers that are renewing their certificate.
    Renewing,
    /// Agents and depots.
    Hosts,
}

impl Kind {
    /// The maximum number of connections that one identity may have in this pool, once the pool is half full.
    pub(super) const fn per_identity_share(self) -> usize {
        match self {
            Self::Members => 64,
            Self::Operators => 8,
            Self::Renewing => 1,
            // A host needs one connection, plus a second if it reconnects before the first is detected as dead. A
            // certificate renewal can double that.
            Self::Hosts => 4,
        }
    }
}

/// A member's connection limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    pub(super) handshakes: usize,
    members: usize,
    operators: usize,
    renewing: usize,
    hosts: usize,
}

impl Default for Capacity {
    /// The limits for a large machine.
    fn default() -> Self {
        Self::of(u64::MAX, u64::MAX)
    }
}

impl Capacity {
    /// The limits for a given file descriptor limit and memory size.
    pub fn of(descriptors: u64, memory_bytes: u64) -> Self {
        let all = usize::try_from(descriptors).unwrap_or(usize::MAX).max(DESCRIPTORS_MIN);
        let own = OWN_MAX.min(all / 4);
        let handshakes = HANDSHAKES_MAX.min(all / 8);
        let members = MEMBERS_MAX.min(all / 8);
        let operators = OPERATORS_MAX.min(all / 16);
        let renewing = RENEWING_MAX.min(all / 32);
        let left = all - own - handshakes - members - operators - renewing;
        let memory_limit = memory_bytes / MEMORY_DIVISOR / CONNECTION_BYTES;
        let hosts = HOSTS_MAX.min(left).min(usize::try_from(memory_limit).unwrap_or(usize::MAX)).max(1);
        Self { handshakes, members, operators, renewing, hosts }
    }

    /// The limits for this process, from its descriptor limit and available memory.
    pub fn of_this_process() -> Self {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let capacity = Self::of(descriptors, memory_bytes());
        tracing::info!(descriptors, ?capacity, "connection limits set");
        capacity
    }

    /// The number of slots in a pool.
    pub(super) const fn slots(&self, kind: Kind) -> usize {
        match kind {
            Kind::Members => self.members,
            Kind::Operators => self.operators,
            Kind::Renewing => self.renewing,
            Kind::Hosts => self.hosts,
        }
    }

    /// The number of slots for agents and depots.
    pub const fn hosts(&self) -> usize {
        self.hosts
    }
}

/// The machine's memory, or this process's cgroup limit if that is lower. Unlimited if neither can be read.
fn memory_bytes() -> u64 {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let total = read("/proc/meminfo").lines().find_map(|line| kib(line.strip_prefix("MemTotal:")?));
    let group = read("/proc/self/cgroup");
    let own = group.lines().find_map(|line| line.strip_prefix("0::"));
    let granted = own.and_then(|path| read(&format!("/sys/fs/cgroup{path}/memory.max")).trim().parse().ok());
    total.unwrap_or(u64::MAX).min(granted.unwrap_or(u64::MAX))
}

fn kib(text: &str) -> Option<u64> {
    text.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// The number of slots in use in each pool.
#[derive(Default)]
pub(super) struct SlotCounts(BTreeMap<Kind, usize>);

impl SlotCounts {
    pub(super) fn number(&self, kind: Kind) -> usize {
        self.0.get(&kind).copied().unwrap_or_default()
    }

    pub(super) fn increment(&mut self, kind: Kind) {
        *self.0.entry(kind).or_default() += 1;
    }

    pub(super) fn decrement(&mut self, kind: Kind) {
        if let Some(number) = self.0.get_mut(&kind) {
            *number = number.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn ten_thousand_agents_fit_if_descriptors_and_memory_allow() {
        assert!(Capacity::of(20_000, 8 * GIB).hosts() >= 10_000);
        assert_eq!(Capacity::default().hosts(), HOSTS_MAX);
        // A machine with little memory accepts fewer hosts, whatever its descriptor limit.
        assert_eq!(Capacity::of(1 << 20, GIB).hosts(), 2_730);
        // A machine with the default descriptor limit accepts few hosts, however much memory it has.
        assert!(Capacity::of(1_024, 64 * GIB).hosts() < 600);
    }

    proptest! {
        #[test]
        fn the_pools_never_exceed_the_descriptor_limit(
            descriptors in 0..100_000_u64,
            memory in 0..64 * GIB,
        ) {
            let Capacity { handshakes, members, operators, renewing, hosts } = Capacity::of(descriptors, memory);
            let all = usize::try_from(descriptors).unwrap().max(DESCRIPTORS_MIN);
            let own = OWN_MAX.min(all / 4);
            prop_assert!(own + handshakes + members + operators + renewing + hosts <= all);
            prop_assert!([handshakes, members, operators, renewing, hosts].iter().all(|part| *part > 0));
        }
    }

    #[test]
    fn memory_size_is_parsed_from_kibibytes() {
        assert_eq!(kib("       24681234 kB"), Some(24_681_234 * 1024));
        assert_eq!(kib("many"), None);
        assert!(memory_bytes() > 1 << 20, "no machine has so little");
    }
}
