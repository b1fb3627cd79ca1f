//! How many connections a member takes, all together, and for whom places are kept.
//!
//! ```text
//!   open files that the process may have
//!   ├─ own        the log, the state, connections to others, the pages on its health
//!   ├─ handshakes strangers and whoever has not proven who it is yet
//!   ├─ members    kept for the other members
//!   ├─ operators  kept for operators
//!   ├─ renewing   kept for those who come for the next certificate
//!   └─ hosts      agents and depots: what is left, as far as the machine's memory goes
//! ```
//!
//! Owns the arithmetic, and the two readings that it begins with. Nobody lives on another's part: however many agents
//! come, a member and an operator find a place. Once half of a part is taken, one name gets a few places of the rest and
//! no more, so that it takes very many names to fill it.

use std::collections::BTreeMap;

use rustix::process::{Resource, getrlimit};
pub use strongroom_host::system::raise_descriptors;
use strongroom_platform::transport::HANDSHAKES_MAX;

/// Places for agents and depots at most: beyond it, a turn of all their streams takes longer than an election.
const HOSTS_MAX: usize = 16_384;
/// Places that are kept for other members, for operators, and for those who renew.
const MEMBERS_MAX: usize = 2_048;
const OPERATORS_MAX: usize = 1_024;
const RENEWING_MAX: usize = 256;
/// Open files of the process that are no connections which came in: files, connections to others, pages on its health.
const OWN_MAX: usize = 1_024;
/// What a connection takes of this process and of the system, with one stream under way.
const CONNECTION_BYTES: u64 = 96 * 1024;
/// Hosts' connections take this part of the machine's memory at most.
const MEMORY_PART: u64 = 4;
/// A process that may have no more open files than this is one of tests, or one that somebody has forgotten.
const DESCRIPTORS_MIN: usize = 256;

/// Who shares places.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Members of the group.
    Members,
    /// Operators.
    Operators,
    /// Those who come for their next certificate.
    Renewing,
    /// Agents and depots.
    Hosts,
}

impl Kind {
    /// Places that one name gets of the second half.
    pub(super) const fn few(self) -> usize {
        match self {
            Self::Members => 64,
            Self::Operators => 8,
            Self::Renewing => 1,
            // One, another while it finds out that the first is dead, and the same with the next certificate.
            Self::Hosts => 4,
        }
    }
}

/// How many connections a member takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    pub(super) handshakes: usize,
    members: usize,
    operators: usize,
    renewing: usize,
    hosts: usize,
}

impl Default for Capacity {
    /// That of a large machine.
    fn default() -> Self {
        Self::of(u64::MAX, u64::MAX)
    }
}

impl Capacity {
    /// That of a process which may have so many open files, on a machine with so many bytes of memory.
    pub fn of(descriptors: u64, memory_bytes: u64) -> Self {
        let all = usize::try_from(descriptors).unwrap_or(usize::MAX).max(DESCRIPTORS_MIN);
        let own = OWN_MAX.min(all / 4);
        let handshakes = HANDSHAKES_MAX.min(all / 8);
        let members = MEMBERS_MAX.min(all / 8);
        let operators = OPERATORS_MAX.min(all / 16);
        let renewing = RENEWING_MAX.min(all / 32);
        let left = all - own - handshakes - members - operators - renewing;
        let bearable = memory_bytes / MEMORY_PART / CONNECTION_BYTES;
        let hosts = HOSTS_MAX.min(left).min(usize::try_from(bearable).unwrap_or(usize::MAX)).max(1);
        Self { handshakes, members, operators, renewing, hosts }
    }

    /// That of this process, as it is allowed to be and on the machine where it is.
    pub fn of_this_process() -> Self {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let capacity = Self::of(descriptors, memory_bytes());
        tracing::info!(descriptors, ?capacity, "connection limits set");
        capacity
    }

    /// Places for some.
    pub(super) const fn places(&self, kind: Kind) -> usize {
        match kind {
            Kind::Members => self.members,
            Kind::Operators => self.operators,
            Kind::Renewing => self.renewing,
            Kind::Hosts => self.hosts,
        }
    }

    /// Places for agents and depots.
    pub const fn hosts(&self) -> usize {
        self.hosts
    }
}

/// Memory of the machine, or what is granted to this process of it; as if endless where the system does not say.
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

/// How many places are taken.
#[derive(Default)]
pub(super) struct Taken(BTreeMap<Kind, usize>);

impl Taken {
    pub(super) fn number(&self, kind: Kind) -> usize {
        self.0.get(&kind).copied().unwrap_or_default()
    }

    pub(super) fn one_more(&mut self, kind: Kind) {
        *self.0.entry(kind).or_default() += 1;
    }

    pub(super) fn one_less(&mut self, kind: Kind) {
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
    fn ten_thousand_agents_find_room_where_files_and_memory_allow_it() {
        assert!(Capacity::of(20_000, 8 * GIB).hosts() >= 10_000);
        assert_eq!(Capacity::default().hosts(), HOSTS_MAX);
        // A small machine takes fewer, whatever its limit of files says.
        assert_eq!(Capacity::of(1 << 20, GIB).hosts(), 2_730);
        // And so does one whose limit nobody has raised.
        assert!(Capacity::of(1_024, 64 * GIB).hosts() < 600);
    }

    proptest! {
        #[test]
        fn all_parts_together_never_need_more_files_than_there_are(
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
    fn memory_is_read_in_the_systems_unit() {
        assert_eq!(kib("       24681234 kB"), Some(24_681_234 * 1024));
        assert_eq!(kib("many"), None);
        assert!(memory_bytes() > 1 << 20, "no machine has so little");
    }
}
