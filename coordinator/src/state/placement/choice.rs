//! Collects the depots that accept packs and that a source's policy allows, for the rules in
//! [`strongroom_failover::placement`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::id::{DepotId, SourceId};
use strongroom_failover::detector::{Assessment, Liveness};
use strongroom_failover::placement::{self as rules, Purpose, Settings, Spread};
use strongroom_residency::Location;

use super::DepotConditions;
use super::protection::{confirmed, confirming};
use crate::state::base::text::Name;
use crate::state::catalog::residency;
use crate::state::cluster::failover::settings;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::registry::residency::location;
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query};

/// Number of packs sampled to find the depots that hold a source. A sample is enough, because a source's packs go to
/// the same depots.
pub(super) const LIVE_PACKS_SAMPLED: usize = 64;
/// Number of a source's recent snapshots that are searched to find each depot's newest snapshot.
const SNAPSHOTS_SEARCHED: u64 = 8;

pub(super) type Candidate = rules::Candidate<(DepotId, Arc<DepotRow>), Arc<Name>>;

/// The active depots with their locations, which are read once for the placement of many sources.
pub struct ActiveDepots(Vec<(Candidate, Location)>);

impl ActiveDepots {
    /// Reads the active depots.
    pub fn read(rows: &Rows) -> Result<Self, Unreadable> {
        let mut all = Vec::new();
        for candidate in candidates(rows)? {
            all.extend(location(rows, &candidate.depot.1.site)?.map(|location| (candidate, location)));
        }
        Ok(Self(all))
    }
}

fn depot_of(candidate: &Candidate) -> (DepotId, DepotRow) {
    (candidate.depot.0, DepotRow::clone(&candidate.depot.1))
}

/// The candidate depots for a source.
pub struct Placement {
    candidates: Vec<Candidate>,
    required: Spread,
    settings: Settings,
    /// The depots that an upload of the source has reached.
    reached: BTreeSet<DepotId>,
}

impl Placement {
    /// Reads the inputs of a source's placement.
    pub fn read(
        rows: &Rows,
        source: SourceId,
        row: &SourceRow,
        conditions: &DepotConditions,
    ) -> Result<Self, Unreadable> {
        Self::among(&ActiveDepots::read(rows)?, rows, source, row, conditions)
    }

    /// Like [`Self::read`], with active depots that were already read.
    pub fn among(
        depots: &ActiveDepots,
        rows: &Rows,
        source: SourceId,
        row: &SourceRow,
        conditions: &DepotConditions,
    ) -> Result<Self, Unreadable> {
        let held = held(rows, source)?;
        let (newest, live_bytes) = query::head(rows, &source)?.map_or((0, 0), |head| (head.sequence, head.live_bytes));
        let mut newest_held = BTreeMap::new();
        for sequence in newest.saturating_sub(SNAPSHOTS_SEARCHED).saturating_add(1)..=newest {
            newest_held.extend(confirmed(rows, source, sequence)?.into_iter().map(|depot| (depot, sequence)));
        }
        let residency = residency::read(rows, source)?;
        let allowed = depots.0.iter().filter(|(it, location)| residency.depot(it.depot.0, Some(location)).is_allowed());
        let mut candidates: Vec<Candidate> = allowed.map(|(it, _)| it.clone()).collect();
        for it in &mut candidates {
            let (depot, generation) = (it.depot.0, it.depot.1.generation);
            it.health = conditions.of(&depot);
            it.newest_held = newest_held.get(&depot).copied().unwrap_or_default();
            it.packs_held = held.get(&(depot, generation)).copied().unwrap_or_default();
            it.has_room = rules::has_room(conditions.free_bytes.get(&depot).copied(), it.packs_held > 0, live_bytes);
            it.tie_breaker = rules::tie_breaker(source, depot);
        }
        let required = Spread { copies: row.terms.copies.into(), regions: row.terms.regions.into() };
        Ok(Self { candidates, required, settings: settings(rows)?, reached: confirming(rows, source)? })
    }

    fn choose(&self, purpose: Purpose) -> Vec<&Candidate> {
        rules::choose(&self.candidates, self.required, self.settings, purpose)
    }

    /// The depots for new snapshots.
    pub fn uploads(&self) -> Vec<(DepotId, DepotRow)> {
        self.choose(Purpose::Upload).into_iter().map(depot_of).collect()
    }

    /// The depots that must replicate any snapshots that they lack.
    pub fn replicas(&self) -> Vec<(DepotId, DepotRow)> {
        let chosen = rules::replicas(&self.candidates, self.required, self.settings, |it| self.reached.contains(&it.0));
        chosen.into_iter().map(depot_of).collect()
    }

    /// The active depots that were once marked as lost, which invalidated their receipts. These depots may hold copies
    /// that the catalog does not know of.
    pub fn reactivated(&self) -> impl Iterator<Item = DepotId> {
        self.candidates.iter().filter(|it| it.depot.1.generation > 0).map(|it| it.depot.0)
    }

    /// The number of copies and regions that the candidate depots could provide if all responded and had space.
    pub fn possible(&self) -> Spread {
        Spread::of(self.choose(Purpose::Capability).into_iter().map(|it| &it.region))
    }

    /// The number of copies and regions that a new snapshot can get now.
    pub fn available(&self) -> Spread {
        let works = |it: &&Candidate| it.has_room && it.health.liveness != Liveness::Down;
        Spread::of(self.choose(Purpose::Upload).into_iter().filter(works).map(|it| &it.region))
    }
}

/// The depots that a source would use if all depots were healthy. They provide the copies and regions that the backup
/// policy requires, or fewer if too few depots are compliant.
pub fn depots_for(rows: &Rows, source: SourceId, row: &SourceRow) -> Result<Vec<(DepotId, DepotRow)>, Unreadable> {
    Ok(Placement::read(rows, source, row, &DepotConditions::default())?.uploads())
}

/// The depots that hold packs of a source, whether or not they receive new packs. Lost depots are excluded.
pub fn holders_of(rows: &Rows, source: SourceId) -> Result<Vec<(DepotId, DepotRow)>, Unreadable> {
    let mut holders = Vec::new();
    for (depot, generation) in held(rows, source)?.into_keys() {
        let row = query::depot(rows, &depot)?;
        holders.extend(
            row.filter(|row| row.state != DepotState::Lost && row.generation == generation).map(|row| (depot, row)),
        );
    }
    Ok(holders)
}

/// The active depots as candidates for placement, none yet preferred over another.
pub(super) fn candidates(rows: &Rows) -> Result<Vec<Candidate>, Unreadable> {
    let (mut candidates, mut after) = (Vec::new(), None);
    loop {
        let page = query::depots(rows, after.as_ref(), PAGE_ROWS_MAX)?;
        after = page.rows.last().map(|(depot, _)| *depot);
        for (depot, row) in page.rows {
            if row.state != DepotState::Active {
                continue;
            }
            let Some(site) = query::site(rows, &row.site)? else { continue };
            candidates.push(Candidate {
                depot: (depot, Arc::new(row)),
                region: Arc::new(site.region),
                health: Assessment::default(),
                has_room: true,
                newest_held: 0,
                packs_held: 0,
                tie_breaker: [0; 32],
            });
        }
        if !page.has_more {
            return Ok(candidates);
        }
    }
}

/// Samples the packs of a source's newest snapshot, and counts how many each depot holds. The key is the depot and its
/// generation (how often it had been marked as lost) when it signed the receipt.
pub(super) fn held(rows: &Rows, source: SourceId) -> Result<BTreeMap<(DepotId, u32), usize>, Unreadable> {
    let mut held = BTreeMap::new();
    for (pack, _) in query::live_packs(rows, source, None, LIVE_PACKS_SAMPLED)?.rows {
        for (depot, copy) in query::copies(rows, pack)? {
            *held.entry((depot, copy.generation)).or_insert(0) += 1;
        }
    }
    Ok(held)
}
