//! Decides when a full snapshot starts a new chain. Space is freed only when all of a chain's later snapshots are forgotten.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

const DAY_US: i64 = 86_400_000_000;
/// Below this, the fixed size of each increment would start a chain every few snapshots.
const INCREMENT_BYTES_MIN: u64 = 256 << 10;

/// When a backup starts a new chain, apart from when its increments outweigh a full snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewChain {
    /// Now.
    Now,
    /// Once the chain is this many days old.
    AfterDays(u32),
    /// Only if the previous snapshot is lost, whatever the increments weigh.
    Never,
}

/// The chain that ends with a source's newest snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    started: WallTime,
    /// `None` if the chain is older than this record of it, which leaves only its age to end it.
    full_bytes: Option<u64>,
    increment_bytes: u64,
}

impl Chain {
    /// The chain after a snapshot that stored `bytes`.
    pub(crate) fn after(before: Option<Self>, is_full: bool, started: WallTime, bytes: u64) -> Self {
        match before {
            _ if is_full => Self { started, full_bytes: Some(bytes), increment_bytes: 0 },
            Some(chain) => Self { increment_bytes: chain.increment_bytes.saturating_add(bytes), ..chain },
            None => Self { started, full_bytes: None, increment_bytes: bytes },
        }
    }
}

impl NewChain {
    /// Whether the next snapshot is a full one.
    pub(crate) fn is_due(self, chain: Option<Chain>, now: WallTime) -> bool {
        let (Self::AfterDays(days), Some(chain)) = (self, chain) else { return self == Self::Now };
        // A start in the future means that a clock was wrong, and must not keep the chain going.
        let is_old = now.0.abs_diff(chain.started.0) >= (i64::from(days) * DAY_US).unsigned_abs();
        is_old || chain.full_bytes.is_some_and(|full| chain.increment_bytes > full.max(INCREMENT_BYTES_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_ends_by_age_or_weight() {
        let (day, rule) = (|days| WallTime(days * DAY_US), NewChain::AfterDays(180));
        let full = Some(Chain::after(None, true, day(200), 1 << 20));
        let heavy = Some(Chain::after(full, false, day(201), (1 << 20) + 1));
        assert_eq!([379, 380, 20].map(|now| rule.is_due(full, day(now))), [false, true, true]);
        assert!(rule.is_due(heavy, day(202)) && !NewChain::Never.is_due(heavy, day(900)));
        assert!(NewChain::Now.is_due(None, day(0)) && !rule.is_due(None, day(900)));
        assert!(!rule.is_due(Some(Chain::after(None, false, day(0), 1 << 30)), day(1)));
    }
}
