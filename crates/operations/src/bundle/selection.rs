//! Resolves selectors to the snapshots of a bundle, and finds the manifests and packs that they need. It needs no key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::{ManifestHead, NeededPacks, PackRef, VerifiedManifest};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::Depot;
use strongroom_retention::Sequences;

use crate::Client;
use crate::coordinator::rows::is_in;
use crate::installation::depots::{Located, StoredCopy};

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
    _copy: Arc<dyn StoredCopy>,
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
            Ok(selected) => return Ok(selected),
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
    Ok(Selected { name, depot, newest, snapshots, manifests: present, packs, _copy: Arc::clone(copy) })
}
