//! Chooses the depots for a source's packs, among those that accept packs and that its backup policy allows.
//!
//! A snapshot needs packs of earlier snapshots, so depots that already hold the source's packs come first. The others
//! are ranked in a per-source order, which spreads sources over depots and is stable when a depot is added or removed.
//! The choice is a pure function of the state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::digest::Profile;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::merkle::labelled_hash;

use super::is_lawful;
use crate::state::base::text::Name;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query};

/// Packs that are looked at to see which depots hold the source's: those of a source lie together.
pub(super) const PACKS_LOOKED_AT: usize = 64;

/// A depot that may be chosen.
pub(super) struct Candidate {
    depot: DepotId,
    row: DepotRow,
    region: Name,
}

/// The depots that a source's packs are to be brought to: as many as its contract asks for, over as many regions, if there
/// are so many that it allows.
pub fn depots_for(rows: &Rows, source: SourceId, row: &SourceRow) -> Result<Vec<(DepotId, DepotRow)>, Unreadable> {
    let lot = |depot: DepotId| labelled_hash(Profile::Blake3, "place", &[source.0, depot.0].concat());
    let candidates = candidates(rows, &held(rows, source)?, lot, |facts| is_lawful(rows, &row.terms, facts))?;
    let copies = usize::from(row.terms.copies);
    Ok(choose(candidates, copies, usize::from(row.terms.regions)))
}

/// The depots that hold packs of a source, whether new ones go there or not, those that count as lost excepted.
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

/// Takes the best of each region until there are enough regions, and the best of all for the rest.
pub(super) fn choose(mut candidates: Vec<Candidate>, copies: usize, regions: usize) -> Vec<(DepotId, DepotRow)> {
    let mut chosen = Vec::with_capacity(copies);
    let mut reached = BTreeSet::new();
    while chosen.len() < copies && !candidates.is_empty() {
        let is_new = |candidate: &Candidate| !reached.contains(&candidate.region);
        let wants_region = reached.len() < regions;
        let at = candidates.iter().position(|candidate| wants_region && is_new(candidate)).unwrap_or(0);
        let Candidate { depot, row, region, .. } = candidates.remove(at);
        reached.insert(region);
        chosen.push((depot, row));
    }
    chosen
}

/// The depots that take packs and may be chosen, the best first: those that hold most, and among equals by lot.
pub(super) fn candidates(
    rows: &Rows,
    held: &BTreeMap<(DepotId, u32), usize>,
    lot: impl Fn(DepotId) -> [u8; 32],
    may: impl Fn(&DepotRow) -> Result<bool, Unreadable>,
) -> Result<Vec<Candidate>, Unreadable> {
    let (mut candidates, mut after) = (Vec::new(), None);
    loop {
        let page = query::depots(rows, after.as_ref(), PAGE_ROWS_MAX)?;
        after = page.rows.last().map(|(depot, _)| *depot);
        for (depot, row) in page.rows {
            if row.state != DepotState::Active || !may(&row)? {
                continue;
            }
            let Some(site) = query::site(rows, &row.site)? else { continue };
            let held = held.get(&(depot, row.generation)).copied().unwrap_or_default();
            candidates.push(((Reverse(held), lot(depot)), Candidate { depot, row, region: site.region }));
        }
        if !page.has_more {
            break;
        }
    }
    candidates.sort_by_key(|(place, _)| *place);
    Ok(candidates.into_iter().map(|(_, candidate)| candidate).collect())
}

/// How many of the source's packs each depot holds, in which generation, among some of them.
pub(super) fn held(rows: &Rows, source: SourceId) -> Result<BTreeMap<(DepotId, u32), usize>, Unreadable> {
    let mut held = BTreeMap::new();
    for (pack, _) in query::live_packs(rows, source, None, PACKS_LOOKED_AT)?.rows {
        for (depot, copy) in query::copies(rows, pack)? {
            *held.entry((depot, copy.generation)).or_insert(0) += 1;
        }
    }
    Ok(held)
}
