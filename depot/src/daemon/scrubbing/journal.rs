//! Scrubs the journal segments that no snapshot has absorbed, and replaces damaged ones with copies from a peer depot.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::SourceId;
use strongroom_host::segments::SegmentName;
use strongroom_retention::Sequences;

use crate::server::{ExtendedSourceOrder, Maintenance, Refusal};

/// The scrub slice (one of 256 groups of files) that contains all journal segments. Spreading the segments over the
/// slices would require listing them again for each slice.
pub(super) const SLICE: u8 = u8::MAX;

/// The state of the scrub of a depot's journal segments, including the segments found to be damaged.
#[derive(Default)]
pub(super) struct JournalScrub {
    /// Whether a scrub of all journal segments is due. It stays due until the coordinator is reachable, because only
    /// the coordinator knows which segments are needed.
    pub(super) is_due: bool,
    damaged: BTreeMap<SourceId, BTreeSet<SegmentName>>,
}

impl JournalScrub {
    pub(super) fn damaged_files(&self) -> usize {
        self.damaged.values().map(BTreeSet::len).sum()
    }

    /// Whether the journal scrub has work left: a full pass is due, or damaged segments await repair.
    pub(super) fn is_pending(&self) -> bool {
        self.is_due || !self.damaged.is_empty()
    }

    /// Scrubs all chains of journal segments if a full pass is due, and otherwise only the chains with a damaged
    /// segment. Returns the number of repaired segments.
    pub(super) async fn run(&mut self, maintenance: &Maintenance) -> u64 {
        if !self.is_pending() {
            return 0;
        }
        let Ok(orders) = maintenance.group.extended_orders().await else { return 0 };
        let (is_due, mut repaired) = (std::mem::take(&mut self.is_due), 0);
        let mut known = std::mem::take(&mut self.damaged);
        for ordered in orders.into_iter().filter(|it| !super::is_spare(&it.order)) {
            let (source, needed) = (ordered.source, ordered.order.unabsorbed());
            let mut damaged = known.remove(&source).unwrap_or_default();
            let bases = if is_due { needed } else { needed.within(&bases_of(&damaged)) };
            if bases.is_empty() {
                continue;
            }
            match scrub(maintenance, &ordered, bases, &mut damaged).await {
                Ok(count) => repaired += count as u64,
                Err(refusal) => {
                    tracing::warn!(%source, %refusal, "failed to scrub or repair journal segments");
                    self.is_due |= is_due;
                }
            }
            // No recovery point needs the segments of a snapshot in the trash, and no action could end their finding.
            damaged.retain(|name| !ordered.order.tombstones.forgotten.contains(name.base_sequence));
            if let Some(first) = damaged.first() {
                tracing::error!(%source, %first, finding = "depot_damaged", "journal segments are corrupt or missing");
                self.damaged.insert(source, damaged);
            }
        }
        repaired
    }
}

fn bases_of(names: &BTreeSet<SegmentName>) -> Sequences {
    names.iter().map(|name| name.base_sequence).collect()
}

/// Scrubs the journal segments that follow the snapshots in `bases`, and repairs them from peer depots. Sets `damaged`
/// to the segments that are still damaged, and returns the number repaired.
async fn scrub(
    Maintenance { server, group, neighbours, .. }: &Maintenance,
    ordered: &ExtendedSourceOrder,
    bases: Sequences,
    damaged: &mut BTreeSet<SegmentName>,
) -> Result<usize, Refusal> {
    *damaged = server.scrub_segments(ordered, bases).await?;
    let (found, bases) = (damaged.len(), bases_of(damaged));
    if found > 0
        && let Some(charge) = group.charges().await?.into_iter().find(|it| it.source == ordered.source)
    {
        server.replicate_segments(&charge, neighbours.holders(&charge), bases.clone(), damaged.clone()).await?;
        *damaged = server.scrub_segments(ordered, bases).await?;
    }
    Ok(found.saturating_sub(damaged.len()))
}
