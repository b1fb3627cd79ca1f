//! Lists snapshots, and the manifest, classes and records of one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use strongroom_agent_state::imports::FILE_KEY;
use strongroom_backup::snapshot::view::{ClassView, Fields, ViewError, key_text};
use strongroom_core::error::Code;
use strongroom_core::id::{HeadHash, RecordDigest, SnapshotId, SnapshotRoot, SourceId};
use strongroom_core::manifest::{ManifestBody, VerifiedManifest};
use strongroom_core::time::{Interval, WallTime};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};
use strongroom_repository::decrypted::OpenRepository;
use strongroom_repository::manifests::Manifests;
use strongroom_repository::store::DepotStore;
use strongroom_retention::suspects::Assessment;

use crate::Client;
use crate::installation::agents::{IntervalShown, open_folder};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{self, is_named};
use crate::read::reader::agent_cache::of_agent;
use crate::read::reader::{HERE, SnapshotReader};
use crate::read::record_names::class_failure;

/// The metadata of a snapshot, for listings and summaries.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the document are a contract")]
pub struct SnapshotFacts {
    pub snapshot: SnapshotId,
    /// The name of its source, or the id of a removed source.
    pub source: String,
    /// The name that a removed source had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_name: Option<String>,
    pub root: SnapshotRoot,
    pub complete: bool,
    /// Whether its backup could not confirm that the data is current and complete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(default)]
    pub unconfirmed: bool,
    /// Whether it was made from a dump file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(default)]
    pub imported: bool,
    pub classes: u64,
    pub records: u64,
    /// Null if the run's statistics are not kept.
    pub bytes_read: Option<u64>,
    /// What reached the depot, overhead included.
    pub bytes_stored: u64,
    /// This and `finished` are available only in a room.
    pub duration_ms: Option<u64>,
    /// Whether the policy is met.
    pub protected: bool,
    /// The reachable depots that hold it.
    pub places: Vec<String>,
    /// The depots that hold it and do not count now: suspect, down, or not verified since their return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(default)]
    pub unreachable_places: Vec<String>,
    /// Whether every copy needs a corrupt or missing file, so that it can't be restored in full.
    pub damaged: bool,
    /// The depots whose copy needs a corrupt or missing file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(default)]
    pub damaged_places: Vec<String>,
    /// The result of its comparison with earlier snapshots.
    pub comparison: Assessment,
    /// Its tags, if it has any and they are known.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(default)]
    pub tags: Vec<String>,
    #[serde(skip)]
    pub are_tags_known: bool,
    pub sequence: u64,
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    #[serde(skip)]
    pub taken: WallTime,
    #[schemars(extend("format" = "date-time"))]
    pub finished: Option<String>,
    /// Present once clocks are measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<IntervalShown>,
}

impl SnapshotFacts {
    /// Adds the times and sizes that only the manifest has.
    fn add_measurements(&mut self, manifest: Self) {
        (self.taken, self.started, self.finished) = (manifest.taken, manifest.started, manifest.finished);
        (self.bytes_read, self.bytes_stored, self.duration_ms) =
            (manifest.bytes_read, manifest.bytes_stored, manifest.duration_ms);
    }

    /// Stops counting a copy whose manifest can't be read.
    fn mark_missing_in(&mut self, depot: &str) {
        if let Some(at) = self.places.iter().position(|it| it == depot) {
            self.damaged_places.push(self.places.remove(at));
            (self.protected, self.damaged) = (false, self.places.is_empty() && self.unreachable_places.is_empty());
        }
    }

    /// Combines a manifest head with its run's statistics.
    pub(crate) fn new(manifests: &Manifests, manifest: &VerifiedManifest, places: Vec<String>) -> Self {
        let head = manifest.head();
        let run = manifests.run(head.snapshot);
        let damaged = manifests.damaged.contains(&(head.source, head.sequence));
        let (places, damaged_places) = if damaged { (Vec::new(), places) } else { (places, Vec::new()) };
        let took = u64::try_from(head.finished.0.saturating_sub(head.started.0)).unwrap_or(0);
        Self {
            snapshot: head.snapshot,
            source: manifests.name(head.source),
            former_name: manifests.former_name(head.source),
            root: head.root,
            complete: head.complete,
            imported: false,
            unconfirmed: manifests.suspects.get(&head.source).is_some_and(|it| it.unconfirmed.contains(head.sequence)),
            classes: head.class_count(),
            records: head.totals.records,
            bytes_read: run.map(|run| run.bytes_read),
            bytes_stored: run.map_or_else(|| stored_bytes(manifest), |run| run.bytes_stored),
            duration_ms: Some(run.map_or_else(|| text::ms(Duration::from_micros(took)), |run| run.duration_ms)),
            protected: manifests.is_protected(head.snapshot),
            places,
            unreachable_places: Vec::new(),
            damaged,
            damaged_places,
            comparison: manifests.assess(head),
            tags: Vec::new(),
            are_tags_known: false,
            sequence: head.sequence,
            taken: head.started,
            started: head.started.to_rfc3339(),
            finished: Some(head.finished.to_rfc3339()),
            interval: head.interval.map(IntervalShown::new),
        }
    }
}

/// The bytes that a snapshot added to the depot according to its head, excluding the head itself.
fn stored_bytes(manifest: &VerifiedManifest) -> u64 {
    let head = manifest.head();
    head.packs_added.iter().map(|pack| pack.bytes).fold(head.body_bytes, u64::saturating_add)
}

/// Lists the snapshots of all sources or of one, the oldest first.
pub fn snapshots(client: &Client, source: Option<&str>) -> Result<Vec<SnapshotFacts>, Failure> {
    if let Some(folder) = &client.location.from_agent {
        let cached = of_agent(&open_folder(folder, client)?, source, client)?;
        return Ok(cached.iter().flat_map(of_cache).collect());
    }
    client.require_installation()?;
    let mut coordinator = Coordinator::look(client)?;
    let (catalog, embedded) = (of_catalog(&mut coordinator, source), coordinator.embedded_depot(client));
    drop(coordinator);
    let Some(manifests) = client.installation().host.manifests(client)? else { return catalog };
    let only = source.and_then(|name| manifests.source_named(name));
    let mut listed = match catalog {
        Err(failure) if failure.code() == Code::NotFound && only.is_some() => Vec::new(),
        listed => listed?,
    };
    // Snapshots in a repository that only daemons can read are not missing.
    only.map(|source| manifests.require_here(source)).transpose()?;
    for source in manifests.elsewhere.iter().filter(|_| only.is_none()) {
        if let Err(failure) = manifests.require_here(*source) {
            client.warn(format!("{failure}. {}", failure.next()));
        }
        listed.retain(|it| it.source != manifests.name(*source));
    }
    let stored = of_manifests(&manifests, only, embedded.as_deref().unwrap_or_default());
    let mut stored: BTreeMap<SnapshotId, SnapshotFacts> = stored.into_iter().map(|it| (it.snapshot, it)).collect();
    let sources_here: Vec<String> =
        manifests.names.keys().copied().chain(manifests.sources()).map(|it| manifests.name(it)).collect();
    for facts in &mut listed {
        match (stored.remove(&facts.snapshot), &embedded) {
            (Some(manifest), _) => facts.add_measurements(manifest),
            (None, Some(depot)) if sources_here.contains(&facts.source) => facts.mark_missing_in(depot),
            (None, _) => {}
        }
    }
    // No daemon reports an embedded depot's damage, or its uncommitted snapshots, to the catalog.
    if embedded.is_some() {
        listed.extend(stored.into_values());
        manifests.findings().iter().filter(|it| it.is_fault()).for_each(|it| client.warn(it.to_string()));
    }
    listed.sort_by_key(|facts| (facts.taken, facts.sequence));
    Ok(listed)
}

/// Lists the snapshots that have all of these tags. Tags that the coordinator does not know are read with the key.
pub fn tagged(client: &Client, source: Option<&str>, tags: &[String]) -> Result<Vec<SnapshotFacts>, Failure> {
    let mut listed = snapshots(client, source)?;
    let mut unknown: BTreeMap<String, Vec<&mut SnapshotFacts>> = BTreeMap::new();
    for facts in listed.iter_mut().filter(|it| !tags.is_empty() && !it.are_tags_known) {
        unknown.entry(facts.source.clone()).or_default().push(facts);
    }
    for (source, all) in unknown {
        let reader = SnapshotReader::open(&format!("{source}@latest"), client).inspect_err(|_| {
            client.warn(format!("the tags of some snapshots of {source} are only in their encrypted manifests"));
        })?;
        for facts in all {
            match reader.manifests().select(&facts.snapshot.to_string()).and_then(|it| reader.decryptor().body(it)) {
                Ok(body) => (facts.tags, facts.are_tags_known) = (body.tags, true),
                Err(failure) => {
                    client.warn(format!("can't read the tags of {}: {failure}", text::short(facts.snapshot)));
                }
            }
        }
    }
    listed.retain(|it| tags.iter().all(|tag| it.tags.contains(tag)));
    Ok(listed)
}

fn of_cache(cache: &OpenRepository) -> Vec<SnapshotFacts> {
    let facts = |manifest: &VerifiedManifest| SnapshotFacts {
        comparison: crate::read::suspect::assess_stored(cache, manifest),
        ..SnapshotFacts::new(cache.manifests(), manifest, vec![HERE.to_owned()])
    };
    cache.manifests().by_time().into_iter().map(facts).collect()
}

fn of_manifests(manifests: &Manifests, source: Option<SourceId>, site: &str) -> Vec<SnapshotFacts> {
    let wanted = manifests.by_time().into_iter().filter(|it| source.is_none_or(|source| source == it.head().source));
    wanted.map(|manifest| SnapshotFacts::new(manifests, manifest, vec![site.to_owned()])).collect()
}

fn of_catalog(coordinator: &mut Coordinator, source: Option<&str>) -> Result<Vec<SnapshotFacts>, Failure> {
    let mut rows: Vec<SourceRow> = coordinator.sources()?.into_values().collect();
    let current = rows.len();
    rows.extend(coordinator.removed_sources()?);
    let only = source.and_then(|name| rows.iter().position(|row| is_named(row, name)));
    if let (Some(name), None) = (source, only) {
        // The coordinator has the error for an unknown name. An older one lists no removed sources, but knows their
        // ids.
        return match coordinator.snapshots(name) {
            Err(failure) if failure.code() == Code::GroupRefused => Err(rows::unknown(
                name,
                &rows.iter().take(current).map(|it| rows::name(it).to_owned()).collect::<Vec<_>>(),
            )),
            listed => listed?.into_iter().rev().map(|row| facts(name, row)).collect(),
        };
    }
    let mut listed = Vec::new();
    for (at, source) in rows.iter().enumerate().filter(|(at, _)| only.is_none_or(|only| only == *at)) {
        let name = rows::name(source);
        let (shown, former_name) = if at < current {
            (name, None)
        } else {
            (source.source.as_str(), (name != source.source).then(|| name.to_owned()))
        };
        let summary = rows::suspects(source)?;
        for row in coordinator.snapshots(&source.source)? {
            let unconfirmed = summary.unconfirmed.contains(row.sequence);
            listed.push(SnapshotFacts {
                former_name: former_name.clone(),
                unconfirmed,
                imported: source.is_imported,
                ..facts(shown, row)?
            });
        }
    }
    listed.sort_by_key(|facts| (facts.taken, facts.sequence));
    Ok(listed)
}

/// The time of each snapshot for a listing: to the second, or to the millisecond where that does not identify it.
pub fn distinct_times(listed: &[SnapshotFacts]) -> Vec<String> {
    let mut counts: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for it in listed {
        *counts.entry((&it.source, text::time(it.taken))).or_default() += 1;
    }
    let is_shared = |it: &SnapshotFacts| counts.get(&(it.source.as_str(), text::time(it.taken))) != Some(&1);
    listed.iter().map(|it| if is_shared(it) { text::fine_time(it.taken) } else { text::time(it.taken) }).collect()
}

/// The contents of a snapshot's manifest.
pub struct SnapshotDetails {
    /// What lists show of it.
    pub facts: SnapshotFacts,
    /// The hash of the manifest's head.
    pub head_hash: HeadHash,
    /// The decrypted body of the manifest.
    pub body: ManifestBody,
    /// The number of packs that it needs; `None` if an earlier manifest is missing.
    pub packs_needed: Option<u64>,
    /// Their size.
    pub packs_needed_bytes: Option<u64>,
}

/// Reads the manifest of a snapshot.
pub fn details(client: &Client, selector: &str) -> Result<SnapshotDetails, Failure> {
    let reader = SnapshotReader::open(selector, client)?;
    let manifests = reader.manifests();
    let manifest = manifests.select(selector)?;
    let packs = manifests.needed_packs(manifest.head());
    let (protected, places) = reader.protection(manifest.head().snapshot);
    let body = reader.decryptor().body(manifest)?;
    let comparison = crate::read::suspect::assess(manifests, manifest.head(), &body);
    let missed =
        crate::read::suspect::missed_changes(manifests, manifest.head()).inspect(|warning| client.warn(warning));
    let unconfirmed = missed.is_some() || !strongroom_backup::snapshot::caveats::unconfirmed(&body).is_empty();
    Ok(SnapshotDetails {
        facts: SnapshotFacts {
            unconfirmed,
            protected,
            imported: body.source_position.contains_key(FILE_KEY),
            comparison,
            ..SnapshotFacts::new(manifests, manifest, places)
        },
        head_hash: manifest.hash(),
        body,
        packs_needed: packs.as_ref().map(|packs| packs.packs().len() as u64),
        packs_needed_bytes: packs.map(|packs| packs.packs().map(|pack| pack.bytes).fold(0, u64::saturating_add)),
    })
}

/// Lists the classes of a snapshot, or up to `limit` records of one class. A limit of 0 lists all.
pub fn contents(client: &Client, selector: &str, class: Option<&str>, limit: u64) -> Result<Listing, Failure> {
    let selected = crate::read::reader::SelectedSnapshot::open(client, selector)?;
    let empty =
        Listing { snapshot: selected.head().snapshot, classes: None, class: None, records: None, truncated: false };
    let Some(name) = class else {
        let classes = selected.snapshot.body.classes.iter();
        let classes =
            classes.map(|it| ListedClass { class: it.name.clone(), records: it.records, captured: it.captured });
        return Ok(Listing { classes: Some(classes.collect()), ..empty });
    };
    let view = selected.snapshot.view()?;
    let class = class_failure(view.class(name))?;
    let (mut records, truncated) = records(&class, limit).attempt(|| format!("can't list {}", class.name()))?;
    let secrets = crate::read::secret_columns::of(&selected.reader, &selected.snapshot)?.class(class.name());
    for record in &mut records {
        secrets.mark(&mut record.fields);
    }
    Ok(Listing { class: Some(class.name().to_owned()), records: Some(records), truncated, ..empty })
}

/// Converts a catalog row into a listing entry.
pub fn facts(source: &str, row: SnapshotRow) -> Result<SnapshotFacts, Failure> {
    let odd = || Failure::new(Code::GroupRefused, "the cluster returned an invalid snapshot id");
    Ok(SnapshotFacts {
        snapshot: row.snapshot.parse().map_err(|_| odd())?,
        source: source.to_owned(),
        former_name: None,
        tags: row.tags.clone(),
        are_tags_known: row.are_tags_known,
        root: row.root.parse().map_err(|_| odd())?,
        complete: row.is_complete,
        unconfirmed: false,
        imported: false,
        classes: row.classes.into(),
        records: row.records,
        bytes_read: None,
        bytes_stored: row.stored_bytes,
        duration_ms: None,
        protected: row.is_protected,
        damaged: rows::is_damaged(&row),
        damaged_places: row.damaged_places,
        places: row.places,
        unreachable_places: row.unreachable_places,
        comparison: Assessment::named(&row.comparison),
        sequence: row.sequence,
        taken: WallTime(row.cut_wall_us),
        started: WallTime(row.cut_wall_us).to_rfc3339(),
        finished: None,
        interval: row
            .interval_lo_us
            .zip(row.interval_hi_us)
            .map(|(lo, hi)| IntervalShown::new(Interval { lo: WallTime(lo), hi: WallTime(hi) })),
    })
}

/// The classes of a snapshot, or the records of one class.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Listing {
    pub snapshot: SnapshotId,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub classes: Option<Vec<ListedClass>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<ListedRecord>>,
    pub truncated: bool,
}

/// A class in a listing.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ListedClass {
    pub class: String,
    pub records: u64,
    pub captured: bool,
}

/// A record in a listing.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ListedRecord {
    pub key: Option<String>,
    pub digest: Option<RecordDigest>,
    /// Values by column: text, number, null, or `\x` and hexadecimal digits.
    pub fields: Fields,
}

/// Why a walk ended early.
enum Stop {
    Enough,
    Failed(ViewError),
}

impl From<ViewError> for Stop {
    fn from(error: ViewError) -> Self {
        Self::Failed(error)
    }
}

fn records(class: &ClassView<'_, DepotStore>, limit: u64) -> Result<(Vec<ListedRecord>, bool), ViewError> {
    let mut records = Vec::new();
    let walked = class.for_each_leaf(|leaf| {
        for at in 0..leaf.len() {
            if limit > 0 && records.len() as u64 == limit {
                return Err(Stop::Enough);
            }
            let record = leaf.record(at);
            let large = class.large_values(record)?;
            records.push(ListedRecord {
                key: key_text(class.schema(), record).map_err(ViewError::from)?,
                digest: leaf.digest(at),
                fields: Fields::new(class.schema(), record, &large)?,
            });
        }
        Ok(())
    });
    match walked {
        Ok(()) => Ok((records, false)),
        Err(Stop::Enough) => Ok((records, true)),
        Err(Stop::Failed(error)) => Err(error),
    }
}
