//! What a run is like, drawn from its seed.

use std::time::Duration;

use strongroom_platform::mutant::Mutant;

use crate::dice::Dice;

/// What is wrong from the beginning of a run until it heals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ordeal {
    /// The way to the first depot is slower by a thousand than the others.
    SlowDepot,
    /// The agent reaches nobody.
    NoNetwork,
    /// The receipts that the agent gets from the first depot are not those of the key that it knows.
    FalseReceipts,
}

/// What is there, and what goes wrong how often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// All chance of the run comes from here.
    pub seed: u64,
    /// Depots, of which as many hold the source as there are copies.
    pub depots: u8,
    /// Copies that the contract asks for.
    pub copies: u8,
    /// How long things go wrong.
    pub length: Duration,
    /// How long it may take until everything has come to its place.
    pub healing: Duration,
    /// The longest wait between two faults.
    pub fault_gap: Duration,
    /// The longest wait between two snapshots.
    pub snapshot_gap: Duration,
    /// The longest time that a piece of 64 KiB takes on its way.
    pub piece_takes: Duration,
    /// Whether depots lose their disks.
    pub has_losses: bool,
    /// Whether disks fail.
    pub has_disk_faults: bool,
    /// Whether the group is silent at times.
    pub has_silence: bool,
    /// What is wrong all the time.
    pub ordeal: Option<Ordeal>,
}

impl Plan {
    /// The run of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut dice = Dice::new(seed, "plan");
        let seconds = |dice: &mut Dice, low, high| Duration::from_secs(dice.between(low, high));
        let plan = Self {
            seed,
            depots: 3,
            copies: if dice.in_a_thousand(500) { 2 } else { 3 },
            length: seconds(&mut dice, 600, 3_600),
            healing: Duration::from_hours(3),
            fault_gap: seconds(&mut dice, 5, 240),
            snapshot_gap: seconds(&mut dice, 20, 400),
            piece_takes: Duration::from_millis(dice.between(1, 300)),
            has_losses: dice.in_a_thousand(400),
            has_disk_faults: dice.in_a_thousand(400),
            has_silence: dice.in_a_thousand(600),
            ordeal: None,
        };
        // On slower ways no lane would be opened in time, which is a depot that is away.
        let slow =
            Self { ordeal: Some(Ordeal::SlowDepot), piece_takes: Duration::from_millis(dice.between(1, 9)), ..plan };
        if dice.in_a_thousand(100) { slow } else { plan }
    }

    /// Nothing goes wrong.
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

    /// A run that is sharpened against a mutant.
    pub fn against(mutant: Mutant, seed: u64) -> Self {
        let plan = Self::from_seed(seed);
        let often = Self { fault_gap: Duration::from_secs(10), snapshot_gap: Duration::from_secs(30), ..plan };
        match mutant {
            Mutant::DeliveredToOne => Self { copies: 3, piece_takes: Duration::from_millis(500), ..often },
            _ => often,
        }
    }
}
