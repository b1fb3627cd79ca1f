//! Finds a selector's source in the coordinator's catalog, and the depots that hold its snapshots.

use std::collections::BTreeMap;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, SnapshotRow, SourceRow};
use strongroom_repository::manifests::catalog::{Catalog, CatalogEntry};
use strongroom_repository::manifests::selector::{forgotten, steps_back};
use strongroom_repository::manifests::tags::split_source;
use strongroom_repository::manifests::{Manifests, Signers, selector};
use strongroom_retention::Sequences;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::depots::depots;
use crate::installation::coordinator::rows::{is_continuous, is_damaged, is_in, is_named, suspects};
use crate::installation::depots::CatalogSource;
use crate::read::reader_site;

impl CatalogSource {
    /// Reads a source's catalog entries from the coordinator.
    pub fn read(coordinator: &mut Coordinator, row: &SourceRow) -> Result<Self, Failure> {
        let snapshots = coordinator.snapshots(&row.source)?;
        Self::with_snapshots(coordinator, row, snapshots)
    }

    /// Reads only the first page of a source's snapshots, if that reaches `back` steps before a newest one that is stored.
    fn read_recent(coordinator: &mut Coordinator, row: &SourceRow, back: usize) -> Result<Self, Failure> {
        let page = coordinator.newest(Listing::Snapshots, &row.source, "can't list the snapshots")?.into_iter();
        let page: Vec<_> = page.filter_map(|it| if let Row::Snapshot(it) = it { Some(it) } else { None }).collect();
        if back >= page.len() || page.first().is_none_or(|newest| newest.places.is_empty()) {
            return Self::read(coordinator, row);
        }
        let source = Self::with_snapshots(coordinator, row, page)?;
        let earlier = Sequences::range(1, source.snapshots.last().map_or(0, |it| it.sequence.saturating_sub(1)));
        Ok(Self { is_partial: !earlier.without(&source.tombstones.forgotten).is_empty(), ..source })
    }

    fn with_snapshots(
        coordinator: &mut Coordinator,
        row: &SourceRow,
        mut snapshots: Vec<SnapshotRow>,
    ) -> Result<Self, Failure> {
        let facts = row.facts.as_ref().ok_or_else(odd)?;
        snapshots.sort_by_key(|row| std::cmp::Reverse(row.sequence));
        let signers = row.former_signers.iter().chain([&facts.signer]).map(|key| VerifyingKey::read(key));
        let signers = signers.collect::<Result<_, _>>().map_err(|_| odd())?;
        let has_tombstones = row.retention.as_ref().is_some_and(|it| it.has_tombstones);
        let state = has_tombstones.then(|| coordinator.retention(&row.source)).transpose()?;
        let tombstones = state.map_or_default(|it| it.deletions.tombstones());
        Ok(Self {
            id: row.source.parse().map_err(|_| odd())?,
            name: facts.name.clone(),
            signers,
            snapshots,
            tombstones,
            suspects: suspects(row)?,
            erasures: coordinator.erasures(row)?,
            is_partial: false,
            reader: None,
        })
    }

    /// Determines where this host is, and refuses it if the source may not be decrypted there.
    pub fn declare_reader(&mut self, client: &Client, coordinator: &mut Coordinator) -> Result<(), Failure> {
        coordinator.require_verified()?;
        self.reader = reader_site::declare(client, coordinator, self.id, &self.name)?;
        Ok(())
    }

    /// Gives its manifests the name, the tombstones, the findings and the times that the coordinator lists.
    pub fn describe(&self, manifests: &mut Manifests) {
        manifests.set_names(BTreeMap::from([(self.id, self.name.clone())]));
        manifests.set_tombstones(BTreeMap::from([(self.id, self.tombstones.clone())]));
        manifests.suspects = BTreeMap::from([(self.id, self.suspects.clone())]);
        manifests.erasures = BTreeMap::from([(self.id, self.erasures.clone())]);
        manifests.damaged =
            self.snapshots.iter().filter(|it| is_damaged(it)).map(|it| (self.id, it.sequence)).collect();
        manifests.catalog = Catalog::new(entries(self.id, &self.snapshots));
        manifests.catalog.are_times_printed = true;
    }

    /// The same, and lets selectors fetch the entries that have not been read.
    pub(crate) fn describe_for(&self, client: &Client, manifests: &mut Manifests) {
        self.describe(manifests);
        crate::read::erasure_cache::remember(client, &self.name, &self.erasures);
        if self.is_partial {
            let (client, id) = (client.clone(), self.id);
            manifests
                .catalog
                .complete_with(move || Ok(entries(id, &Coordinator::look(&client)?.snapshots(&id.to_string())?)));
        }
    }

    /// The keys that the coordinator knows to sign its manifests. A depot's keyring is not trusted for that.
    pub fn signers(&self) -> Signers {
        Signers::of_source(self.id, self.signers.clone())
    }
}

fn entries(source: SourceId, rows: &[SnapshotRow]) -> Vec<CatalogEntry> {
    let entry = |row: &SnapshotRow| {
        let (snapshot, taken) = (row.snapshot.parse().ok()?, WallTime(row.cut_wall_us));
        Some(CatalogEntry {
            snapshot,
            source,
            sequence: row.sequence,
            taken,
            tags: row.are_tags_known.then(|| row.tags.clone()),
        })
    };
    rows.iter().filter_map(entry).collect()
}

/// The source of the snapshot that a selector names. For `NAME@…`, the snapshot is the source's newest.
pub(crate) fn find(coordinator: &mut Coordinator, selector: &str) -> Result<(CatalogSource, SnapshotRow), Failure> {
    let (sources, removed) = (coordinator.sources()?, coordinator.removed_sources()?);
    let names: Vec<&str> = sources.keys().map(String::as_str).collect();
    let known =
        if names.is_empty() { "It has no sources yet.".to_owned() } else { format!("Sources: {}.", names.join(", ")) };
    selector::refuse_url(selector)?;
    selector::require_source(selector)?;
    let newest;
    let by_name = match split_source(selector) {
        Some((name, _)) => Some(name),
        None if steps_back(selector).is_none() => None,

        None => {
            newest = newest_source(coordinator, sources.values().chain(&removed))?;
            Some(newest.as_str())
        }
    };
    let mut asked: Vec<&SourceRow> = sources.values().chain(&removed).collect();
    if let Some(name) = by_name {
        let missing =
            || Failure::new(Code::NotFound, format!("there is no source {name} with snapshots")).advise(known);
        asked = vec![asked.into_iter().find(|row| is_named(row, name)).ok_or_else(missing)?];
    }
    for row in asked {
        let source = match selector.rsplit('@').next().and_then(steps_back) {
            Some(back) => CatalogSource::read_recent(coordinator, row, back)?,
            None => CatalogSource::read(coordinator, row)?,
        };
        let is_wanted =
            |row: &&SnapshotRow| by_name.is_some() || row.snapshot.starts_with(&selector.to_ascii_lowercase());
        if let Some(snapshot) = source.snapshots.iter().find(is_wanted).cloned() {
            return Ok((source, snapshot));
        }
    }
    if coordinator.is_forgotten(selector) {
        return Err(forgotten(selector));
    }
    let failure = Failure::new(Code::NotFound, format!("there is no snapshot {selector}"));
    Err(failure.advise(if sources.get(selector).is_some_and(is_continuous) {
        format!("That is a source. Its newest snapshot is {selector}@latest, and its newest recovery point {selector}@at:latest.")
    } else if sources.contains_key(selector) {
        format!("That is a source. Name one of its snapshots, for example {selector}@latest.")
    } else {
        "List them with `strongroom snapshots`. To select one by time, write SOURCE@TIME. Retention may have deleted this one.".to_owned()
    }))
}

/// The depots that hold any of these snapshots and are not marked as lost. Intact copies come first, and of those the
/// reachable ones.
pub fn holders(coordinator: &mut Coordinator, snapshots: &[SnapshotRow]) -> Result<Vec<DepotRow>, Failure> {
    let mut holders = depots(coordinator)?;
    holders.retain(|depot| depot.state != "lost" && snapshots.iter().any(|it| is_in(it, &depot.name)));
    holders.sort_by_key(|depot| snapshots.iter().any(|it| it.unreachable_places.contains(&depot.name)));
    holders.sort_by_key(|depot| snapshots.iter().any(|it| it.damaged_places.contains(&depot.name)));
    Ok(holders)
}

pub(crate) fn odd() -> Failure {
    Failure::new(Code::GroupRefused, "the cluster returned an invalid source or depot id")
}

/// The id of the source that has the newest snapshot of all.
fn newest_source<'a>(
    coordinator: &mut Coordinator,
    sources: impl Iterator<Item = &'a SourceRow>,
) -> Result<String, Failure> {
    let mut newest = None;
    for source in sources {
        newest = newest.max(coordinator.newest_snapshot(&source.source)?.map(|it| (it.cut_wall_us, &source.source)));
    }
    newest.map(|(_, source)| source.clone()).ok_or_else(|| {
        Failure::new(Code::NotFound, "there are no snapshots yet").advise("Take one with `strongroom backup NAME`.")
    })
}
