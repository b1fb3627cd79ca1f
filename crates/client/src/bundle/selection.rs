//! Resolves selectors to the snapshots of a bundle, and finds the manifests and packs that they need. It needs no key.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::{ManifestHead, NeededPacks, PackRef, VerifiedManifest};
use strongroom_depot::Depot;
use strongroom_retention::Sequences;

use crate::Client;
use crate::coordinator::Coordinator;
use crate::failure::{Attempt as _, Failure};
use crate::reader::cluster::{self, Depots};
use crate::room::Room;
use crate::room::manifests::Manifests;
use crate::text;

/// What a bundle holds of one source.
pub(super) struct Selected {
    pub(super) name: String,
    pub(super) depot: Depot,
    pub(super) newest: ManifestHead,
    /// The chosen snapshots, and those back to the full snapshot before each.
    pub(super) snapshots: Sequences,
    pub(super) packs: BTreeMap<PackId, PackRef>,
}

/// Where snapshots are read. A [`Selected`] can be used for as long as this lives.
pub(super) enum Origin {
    Room { room: Box<Room>, manifests: Manifests },
    Cluster(Depots),
}

impl Origin {
    pub(super) fn open(client: &Client) -> Result<Self, Failure> {
        if client.is_cluster() {
            return Depots::without_key(client).map(Self::Cluster);
        }
        let room = client.room()?;
        Ok(Self::Room { manifests: room.manifests()?, room: Box::new(room) })
    }

    /// Each selector is that of a snapshot. With `takes_all`, it stands for all retained snapshots of its source.
    pub(super) fn select(
        &self,
        client: &Client,
        coordinator: &mut Coordinator,
        selectors: &[String],
        takes_all: bool,
    ) -> Result<Vec<Selected>, Failure> {
        let mut by_source = BTreeMap::<SourceId, Vec<&str>>::new();
        for selector in selectors {
            let source = match self {
                Self::Room { manifests, .. } => manifests.select(selector)?.head().source,
                Self::Cluster(_) => cluster::find(coordinator, selector)?.0.id,
            };
            by_source.entry(source).or_default().push(selector);
        }
        let of_source = |selectors: &Vec<&str>| match self {
            Self::Room { room, manifests } => choose(room.depot(), manifests, selectors, takes_all),
            Self::Cluster(depots) => in_cluster(client, coordinator, depots, selectors, takes_all),
        };
        by_source.values().map(of_source).collect()
    }
}

/// Takes a source's snapshots from the first depot that has them and the newest one in the catalog.
fn in_cluster(
    client: &Client,
    coordinator: &mut Coordinator,
    depots: &Depots,
    selectors: &[&str],
    takes_all: bool,
) -> Result<Selected, Failure> {
    let (mut source, _) = cluster::find(coordinator, selectors.first().copied().unwrap_or_default())?;
    source.declare_reader(client, coordinator)?;
    let newest = source.snapshots.get(..1).unwrap_or_default();
    let mut last =
        Failure::new(Code::DepotUnreachable, format!("no depot holds the newest snapshot of {}", source.name))
            .advise("Check the depots with `strongroom status`, then run the command again.");
    for row in cluster::holders(coordinator, newest)? {
        let opened = depots.open_manifests(client, &source, &row);
        match opened.and_then(|(depot, manifests)| choose(&depot, &manifests, selectors, takes_all)) {
            Ok(selected) => return Ok(selected),
            Err(failure) => last = failure,
        }
    }
    Err(last)
}

fn choose(depot: &Depot, manifests: &Manifests, selectors: &[&str], takes_all: bool) -> Result<Selected, Failure> {
    let mut chosen =
        selectors.iter().map(|it| Ok(manifests.select(it)?.head())).collect::<Result<Vec<_>, Failure>>()?;
    if let Some(first) = chosen.first().filter(|_| takes_all) {
        chosen = manifests.of_source(first.source).map(VerifiedManifest::head).collect();
    }
    let newest = chosen.iter().max_by_key(|head| head.sequence).copied().cloned();
    let newest = newest.ok_or_else(|| Failure::new(Code::NotFound, "no snapshot was selected"))?;
    let (name, heads) = (manifests.name(newest.source), manifests.heads());
    let chain: Vec<&ManifestHead> = heads.of_source(newest.source).map(VerifiedManifest::head).collect();
    let present: BTreeSet<u64> = chain.iter().map(|head| head.sequence).collect();
    let repair = "Run `strongroom verify --read-data`, and repair what it reports.";
    if let Some(gap) = (1..newest.sequence).find(|sequence| !present.contains(sequence)) {
        let what = format!("manifest {gap} of {name} is missing or damaged in the depot");
        return Err(Failure::new(Code::ChainGap, what).advise(repair));
    }
    let fulls: BTreeSet<u64> = chain.iter().filter(|head| head.restarts_packs).map(|head| head.sequence).collect();
    let since_full = |head: &&ManifestHead| (*fulls.range(..=head.sequence).next_back().unwrap_or(&1), head.sequence);
    let collected = heads.tombstones.get(&newest.source).map(|it| it.collected.clone()).unwrap_or_default();
    let snapshots = Sequences::from(chosen.iter().map(since_full).collect::<Vec<_>>()).without(&collected);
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
    Ok(Selected { name, depot: depot.clone(), newest, snapshots, packs })
}
