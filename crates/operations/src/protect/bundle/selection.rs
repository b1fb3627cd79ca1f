//! Resolves selectors to the snapshots of a bundle, and finds the manifests and packs that they need. It needs no key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::{ManifestHead, NeededPacks, PackRef, VerifiedManifest};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::Depot;
use strongroom_repository::segments::{SegmentName, Segments};
use strongroom_retention::Sequences;
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::journal::bases_of;

use crate::Client;
use crate::installation::coordinator::rows::is_in;
use crate::installation::depots::{Located, StoredCopy};
use crate::read::reader::segments::add_replicas;

/// What a bundle holds of one source.
pub(super) struct Selected {
    pub(super) name: String,
    pub(super) depot: Depot,
    pub(super) newest: ManifestHead,
    /// The chosen snapshots, and those back to the full snapshot before each.
    pub(super) snapshots: Sequences,
    /// All manifests up to the newest, except the pruned ones.
    pub(super) manifests: Sequences,
    pub(super) packs: BTreeMap<PackId, PackRef>,
    /// The journal between the snapshots, and after the newest if that was selected as the latest.
    pub(super) segments: Segments,
    /// The size of each of them, once [`Self::select_segments`] has read them.
    pub(super) segment_bytes: BTreeMap<SegmentName, u64>,
    /// The snapshots at which those intervals begin.
    bases: Sequences,
    pub(super) erasures: ErasureList,
    copy: Arc<dyn StoredCopy>,
    other_copies: Vec<Arc<dyn StoredCopy>>,
}

impl Selected {
    /// Keeps the segments that no snapshot has absorbed, and of which any depot has an intact copy.
    pub(super) fn select_segments(&mut self, client: &Client, absorbing: &Sequences) -> Result<(), Failure> {
        let bases = self.bases.without(&bases_of(absorbing));
        if let Some(first) = bases.numbers().next().filter(|_| !absorbing.is_empty()) {
            add_replicas(client, &mut self.segments, self.other_copies.iter(), self.newest.source, first);
        }
        self.segments.retain(|name| bases.contains(name.base_sequence));
        let mut damaged: BTreeSet<SegmentName> = self.segments.holes().collect();
        for (name, file) in self.segments.files() {
            match file {
                Ok(bytes) => self.segment_bytes.extend([(name, bytes.len() as u64)]),
                Err(failure) if failure.code() == Code::Damaged => damaged.extend([name]),
                Err(failure) => return Err(failure),
            }
        }
        self.segments.retain(|name| !damaged.contains(&name));
        if let Some(first) = damaged.first() {
            client.warn(format!("the bundle's journal of {} is incomplete: {first} is corrupt or missing", self.name));
        }
        Ok(())
    }
}

/// Resolves selectors, with one result for each source. With `takes_all`, all snapshots of these sources are selected.
pub(super) fn select(client: &Client, selectors: &[String], takes_all: bool) -> Result<Vec<Selected>, Failure> {
    let selectors: Vec<&str> = selectors.iter().map(String::as_str).collect();
    let mut by_source = BTreeMap::<SourceId, (Located, Vec<&str>)>::new();
    for (located, selector) in client.installation().depots.locate(client, &selectors)?.into_iter().zip(selectors) {
        by_source.entry(located.source).or_insert((located, Vec::new())).1.push(selector);
    }
    by_source.values().map(|(located, selectors)| in_any_copy(client, located, selectors, takes_all)).collect()
}

fn in_any_copy(client: &Client, located: &Located, selectors: &[&str], takes_all: bool) -> Result<Selected, Failure> {
    let mut last =
        Failure::new(Code::DepotUnreachable, format!("no depot holds the newest snapshot of {}", located.name))
            .advise("Check the depots with `strongroom status`, then run the command again.");
    let is_current =
        |copy: &&Arc<dyn StoredCopy>| located.listed.first().is_none_or(|newest| is_in(newest, copy.depot_name()));
    for copy in located.copies.iter().filter(is_current) {
        match choose(client, copy, selectors, takes_all) {
            Ok(mut selected) => {
                let others = located.copies.iter().filter(|it| !Arc::ptr_eq(it, &selected.copy));
                selected.other_copies = others.cloned().collect();
                return Ok(selected);
            }
            Err(failure) => last = failure,
        }
    }
    Err(last)
}

fn choose(
    client: &Client,
    copy: &Arc<dyn StoredCopy>,
    selectors: &[&str],
    takes_all: bool,
) -> Result<Selected, Failure> {
    let (depot, manifests) = copy.manifests(client)?;
    manifests.read_all()?;
    let mut chosen =
        selectors.iter().map(|it| Ok(manifests.select(it)?.head())).collect::<Result<Vec<_>, Failure>>()?;
    if let Some(first) = chosen.first().filter(|_| takes_all) {
        chosen = manifests.of_source(first.source).map(VerifiedManifest::head).collect();
    }
    let newest = chosen.iter().max_by_key(|head| head.sequence).copied().cloned();
    let newest = newest.ok_or_else(|| Failure::new(Code::NotFound, "no snapshot was selected"))?;
    let (name, heads) = (manifests.name(newest.source), manifests.heads());
    let chain: Vec<&ManifestHead> = heads.of_source(newest.source).map(VerifiedManifest::head).collect();
    let present: Sequences = chain.iter().map(|head| head.sequence).filter(|it| *it <= newest.sequence).collect();
    let tombstones = heads.tombstones.get(&newest.source).cloned().unwrap_or_default();
    let repair = "Run `strongroom verify --read-data`, and repair what it reports.";
    let fulls: BTreeSet<u64> = chain.iter().filter(|head| head.restarts_packs).map(|head| head.sequence).collect();
    let since_full = |head: &&ManifestHead| (*fulls.range(..=head.sequence).next_back().unwrap_or(&1), head.sequence);
    let snapshots = Sequences::from(chosen.iter().map(since_full).collect::<Vec<_>>()).without(&tombstones.collected);
    let lost = Sequences::range(1, newest.sequence).without(&present).without(&tombstones.prunable());
    let describe = |gap: u64| format!("manifest {gap} of {name} is missing or damaged in the depot");
    if let Some(gap) = lost.without(&tombstones.forgotten.without(&snapshots)).numbers().next() {
        return Err(Failure::new(Code::ChainGap, describe(gap)).advise(repair));
    }
    if let Some(gap) = lost.numbers().next() {
        client.warn(format!("{}; its snapshot was forgotten, and the bundle does not need it", describe(gap)));
    }
    let mut packs = BTreeMap::new();
    manifests.follow_packs(newest.source, |manifest, needed| {
        let needed = needed.filter(|_| snapshots.contains(manifest.head().sequence));
        packs.extend(needed.into_iter().flat_map(NeededPacks::packs).map(|it| (it.pack, *it)));
    });
    let stored = depot.backend().list_packs().attempt(|| "can't list the depot's packs")?.items;
    let stored: BTreeMap<PackId, u64> = stored.into_iter().map(|it| (it.pack, it.bytes)).collect();
    if let Some(lost) = packs.values().find(|it| stored.get(&it.pack) != Some(&it.bytes)) {
        let (pack, snapshot) = (lost.pack, text::short(newest.snapshot));
        let what =
            format!("the pack {pack}, which {name}@{snapshot} or an earlier snapshot needs, is missing or damaged");
        return Err(Failure::new(Code::Damaged, what).advise(repair));
    }
    let is_latest = selectors.iter().any(|it| *it == "latest" || it.ends_with("@latest"));
    let bases = snapshots.within(&Sequences::range(1, newest.sequence.saturating_sub(u64::from(!is_latest))));
    Ok(Selected {
        erasures: manifests.erasures_of(newest.source)?,
        segments: manifests.segments(newest.source, bases.ranges().first().map_or(newest.sequence, |it| it.0))?,
        segment_bytes: BTreeMap::new(),
        name,
        depot,
        newest,
        snapshots,
        manifests: present,
        packs,
        bases,
        copy: Arc::clone(copy),
        other_copies: Vec::new(),
    })
}
