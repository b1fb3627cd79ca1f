//! The parameters of an agent and depot simulation, generated from a seed.

use std::time::Duration;

use strongroom_platform::mutant::Mutant;

use crate::random::SeededRng;

/// A fault that lasts from the start of a simulation run until the healing phase, in which all faults end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PersistentFault {
    /// The link to the first depot is 1,000 times slower than the others.
    SlowDepot,
    /// The agent can reach neither the coordinator nor any depot.
    NoNetwork,
    /// The agent has the wrong public key for the first depot, so that depot's receipts fail verification.
    FalseReceipts,
}

/// The topology and fault settings of a simulation run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed of all randomness in the run.
    pub seed: u64,
    /// The number of depots. `copies` of them are assigned to the source.
    pub depots: u8,
    /// The number of copies that the backup policy requires.
    pub copies: u8,
    /// The duration of the fault phase.
    pub length: Duration,
    /// The time allowed after the fault phase for every snapshot to reach its depots.
    pub healing: Duration,
    /// The maximum interval between faults.
    pub fault_gap: Duration,
    /// The maximum interval between snapshots.
    pub snapshot_gap: Duration,
    /// The time that a link takes to forward a block of up to 64 KiB.
    pub piece_takes: Duration,
    /// Whether depots lose their disks.
    pub has_losses: bool,
    /// Whether disk operations fail and disks fill up.
    pub has_disk_faults: bool,
    /// Whether the coordinator is sometimes unavailable or loses responses.
    pub has_silence: bool,
    /// The fault that lasts for the whole fault phase, if any.
    pub ordeal: Option<PersistentFault>,
}

impl Plan {
    /// Generates the plan for a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed, "plan");
        let seconds = |rng: &mut SeededRng, low, high| Duration::from_secs(rng.between(low, high));
        let plan = Self {
            seed,
            depots: 3,
            copies: if rng.in_a_thousand(500) { 2 } else { 3 },
            length: seconds(&mut rng, 600, 3_600),
            healing: Duration::from_hours(3),
            fault_gap: seconds(&mut rng, 5, 240),
            snapshot_gap: seconds(&mut rng, 20, 400),
            piece_takes: Duration::from_millis(rng.between(1, 300)),
            has_losses: rng.in_a_thousand(400),
            has_disk_faults: rng.in_a_thousand(400),
            has_silence: rng.in_a_thousand(600),
            ordeal: None,
        };
        // Keep the base latency low, because the slow depot's link multiplies it. Otherwise every connection attempt
        // would time out, and the depot would be unreachable rather than slow.
        let slow = Self {
            ordeal: Some(PersistentFault::SlowDepot),
            piece_takes: Duration::from_millis(rng.between(1, 9)),
            ..plan
        };
        if rng.in_a_thousand(100) { slow } else { plan }
    }

    /// Generates a plan without faults.
    pub fn calm(seed: u64) -> Self {
        let plan = Self::from_seed(seed);
        Self {
            fault_gap: Duration::ZERO,
            has_losses: false,
            has_disk_faults: false,
            has_silence: false,
            ordeal: None,
            ..plan
        }
    }

    /// Generates a plan tuned to detect `mutant`, a deliberately injected bug.
    pub fn against(mutant: Mutant, seed: u64) -> Self {
        let plan = Self::from_seed(seed);
        let often = Self { fault_gap: Duration::from_secs(10), snapshot_gap: Duration::from_secs(30), ..plan };
        match mutant {
            Mutant::DeliveredToOne => Self { copies: 3, piece_takes: Duration::from_millis(500), ..often },
            _ => often,
        }
    }
}
