//! Finds records by name, in one snapshot or among those that have been deleted before it.
//!
//! There is no index: a search reads the classes that have name columns. A search for deleted records reads only what
//! differs between neighbouring snapshots.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::Serialize;
use strongroom_backup::capture::Progress;
use strongroom_backup::entity::{Entities, EntityName};
use strongroom_backup::names::{NameColumns, Needle, Rank, column_text};
use strongroom_backup::profile::profile_of;
use strongroom_backup::view::{
    ClassView, RecordChange, SnapshotView, ViewError, compare, key_text, not_compared, parse_key,
};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{ManifestHead, VerifiedManifest};
use strongroom_core::profile::{Role, Tier};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::observer::Operation;
use crate::reader::SnapshotReader;
use crate::record_names::class_failure;

/// What to search for.
pub struct SearchRequest<'a> {
    /// The snapshot's selector.
    pub snapshot: &'a str,
    /// A part of a name, in any case.
    pub text: &'a str,
    /// Search only this class.
    pub class: Option<&'a str>,
    /// Find records that earlier snapshots have, and this one lacks.
    pub deleted: bool,
    /// The most matches to return; 0 for all.
    pub limit: usize,
}

/// The result of a search.
#[derive(Serialize, schemars::JsonSchema)]
pub struct SearchDocument {
    /// The selected snapshot.
    pub snapshot: SnapshotId,
    /// The name of its source.
    pub source: String,
    /// The name under which this host can restore into that source.
    #[serde(skip)]
    pub target: Option<String>,
    /// Whether the matches are deleted records.
    pub deleted: bool,
    /// The best matches: equal names, then names that start with the text, then the rest.
    pub matches: Vec<Match>,
    /// The number of all matches.
    pub total: u64,
    /// The number of classes that were searched.
    pub classes: u64,
    /// How long it took.
    pub duration_ms: f64,
}

/// A record that matches.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Match {
    /// Its class.
    pub class: String,
    /// Its key; null in a class without one.
    pub key: Option<String>,
    /// Its name.
    pub name: Option<String>,
    /// The kind of entity whose root it is, if the profile defines one. An entity is listed once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entity: Option<String>,
    /// The entities that it is a part of, each with its kind. Deleted records have none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub part_of: Vec<String>,
    /// The record, if it may be such a part.
    #[serde(skip)]
    part: Option<Vec<u8>>,
    /// What to give to `restore --record`; null in a class without a key.
    pub selector: Option<String>,
    /// Set for an entity whose records share a name.
    #[serde(skip)]
    group: Option<EntityName>,
    /// The column that matches.
    pub column: String,
    /// The value of that column.
    pub value: String,
    /// The snapshot that has it; for a deleted record, the last one that did.
    pub snapshot: SnapshotId,
    /// When that was taken.
    #[serde(skip)]
    pub taken: WallTime,
    /// The same.
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    #[serde(skip)]
    order: (Rank, Tier),
}

/// A class that is searched.
struct Searched<'v> {
    class: ClassView<'v, DepotStore>,
    names: NameColumns,
    entities: Arc<Entities<'v, DepotStore>>,
    tier: Tier,
}

impl Searched<'_> {
    fn matching(&self, record: &[u8], needle: &Needle, head: &ManifestHead) -> Result<Option<Match>, ViewError> {
        let entity = self.entities.name(self.class.name(), record)?;
        let group = entity.clone().filter(|entity| entity.key.is_none());
        let by_name =
            entity.as_ref().and_then(|it| Some((needle.rank(it.name.as_bytes())?, "name".to_owned(), it.name.clone())));
        // The other columns of a group's record describe only that record.
        let by_column = self.names.best_match(record, needle)?.filter(|_| group.is_none());
        let by_column =
            by_column.map(|(rank, it)| (rank, it.name.clone(), column_text(it, record).unwrap_or_default()));
        let Some((rank, column, value)) = by_column.into_iter().chain(by_name).min_by_key(|it| it.0) else {
            return Ok(None);
        };
        let (class, key) = (self.class.name().to_owned(), key_text(self.class.schema(), record)?);
        Ok(Some(Match {
            selector: group
                .as_ref()
                .map(|it| it.name.clone())
                .or_else(|| key.as_ref().map(|key| format!("{class}:{key}"))),
            name: entity
                .as_ref()
                .filter(|it| it.key.as_ref() != Some(&it.name))
                .map(|it| it.name.clone())
                .or_else(|| self.names.name(record)),
            part_of: Vec::new(),
            part: (entity.is_none() && self.entities.covers(&class)).then(|| record.to_vec()),
            entity: entity.map(|entity| entity.label),
            class,
            key,
            group,
            column,
            value,
            snapshot: head.snapshot,
            taken: head.started,
            started: head.started.to_rfc3339(),
            order: (rank, self.tier),
        }))
    }
}

/// The best matches so far, in bounded memory.
struct Best {
    matches: Vec<Match>,
    total: u64,
    limit: usize,
    /// The group of the last match. A group's records follow each other.
    group: Option<EntityName>,
}

impl Best {
    fn add(&mut self, found: Match) {
        if found.group.is_some() && found.group == self.group {
            return;
        }
        self.group.clone_from(&found.group);
        self.total += 1;
        self.matches.push(found);
        if self.matches.len() >= self.limit.saturating_mul(2) {
            self.trim();
        }
    }

    fn trim(&mut self) {
        self.matches.sort_by_key(|found| found.order);
        self.matches.truncate(self.limit);
    }
}

/// Searches a snapshot.
pub fn search(client: &Client, request: &SearchRequest<'_>) -> Result<SearchDocument, Failure> {
    if request.text.trim().is_empty() {
        return Err(
            Failure::new(Code::Usage, "the text to search for is empty").advise("Give a part of the record's name.")
        );
    }
    let began = client.clock.monotonic();
    let agent = client.local_agent().ok().flatten();
    let reader = SnapshotReader::open(request.snapshot, client)?;
    let (manifests, progress) = (reader.manifests(), Arc::new(Progress::default()));
    let open = |manifest: &VerifiedManifest| {
        let mut snapshot = reader.decryptor().snapshot(manifests, manifest)?;
        snapshot.heed(Arc::clone(&progress));
        Ok::<_, Failure>(snapshot)
    };
    let selected = open(manifests.select(request.snapshot)?)?;
    let (head, view, needle) = (selected.manifest.head(), selected.view()?, Needle::new(request.text.trim()));
    let source = manifests.name(head.source);
    let _tracker = client.track(Operation::Query, format!("searching {source}"), &progress);
    let only = request.class.map(|name| class_failure(view.class(name))).transpose()?.map(|class| class.name());
    let classes = searched(&view, only)?;
    let limit = if request.limit == 0 { usize::MAX } else { request.limit };
    let mut best = Best { matches: Vec::new(), total: 0, limit, group: None };
    if request.deleted {
        let mut deleted = Deleted { selected: &view, only, needle: &needle, seen: HashSet::new(), best: &mut best };
        let chain: Vec<_> = manifests.of_source(head.source).filter(|it| it.head().sequence < head.sequence).collect();
        let mut later = None;
        for manifest in chain.into_iter().rev() {
            let earlier = open(manifest)?;
            deleted.between(&earlier, later.as_ref().unwrap_or(&selected), &progress)?;
            later = Some(earlier);
        }
    } else {
        progress.expected.store(classes.iter().map(|it| it.class.entry().records).sum(), Ordering::Relaxed);
        for it in &classes {
            let scanned = it.class.scan(|record| it.matching(record, &needle, head), |found| best.add(found));
            scanned.attempt(|| format!("can't search {}", it.class.name()))?;
            progress.records.fetch_add(it.class.entry().records, Ordering::Relaxed);
        }
    }
    best.trim();
    if !request.deleted {
        name_owners(&view, &mut best.matches).attempt(|| "can't find the entities of the matches")?;
    }
    Ok(SearchDocument {
        snapshot: head.snapshot,
        source,
        target: agent.and_then(|folder| Some(folder.source(head.source).ok()??.name)),
        deleted: request.deleted,
        matches: best.matches,
        total: best.total,
        classes: classes.len() as u64,
        duration_ms: text::fine_ms(client.clock.monotonic().since(began)),
    })
}

/// Fills in `part_of`.
fn name_owners(view: &SnapshotView<'_, DepotStore>, matches: &mut [Match]) -> Result<(), ViewError> {
    let parts: Vec<_> = matches.iter().filter_map(|it| Some((it.class.as_str(), it.part.as_deref()?))).collect();
    if parts.is_empty() {
        return Ok(());
    }
    let owners = crate::entities::of(view)?.owners(&parts)?;
    for (found, owners) in matches.iter_mut().filter(|it| it.part.is_some()).zip(owners) {
        found.part_of = owners.iter().map(|it| format!("{} {}", it.label, it.name)).collect();
    }
    Ok(())
}

/// The classes that have name columns. Change logs and caches repeat other records' names, and are searched only on request.
fn searched<'v>(view: &'v SnapshotView<'_, DepotStore>, only: Option<&str>) -> Result<Vec<Searched<'v>>, Failure> {
    let profile = profile_of(view).attempt(|| "can't read the snapshot's profile")?.unwrap_or_default();
    let entities = Arc::new(Entities::new(view, Some(&profile)));
    let classes = view.classes().filter_map(|class| {
        let (facts, names) = (profile.facts(class.name()), NameColumns::new(class.schema(), Some(&profile)));
        let is_root = facts.role != Role::History && entities.root_classes().any(|root| root == class.name());
        let is_wanted = only.map_or(is_root || facts.role == Role::default(), |only| only == class.name());
        let entities = Arc::clone(&entities);
        (is_wanted && (is_root || names.is_searchable())).then_some(Searched {
            class,
            names,
            entities,
            tier: facts.tier,
        })
    });
    Ok(classes.collect())
}

/// A search for deleted records, from the newest snapshot to the oldest.
struct Deleted<'a> {
    selected: &'a SnapshotView<'a, DepotStore>,
    only: Option<&'a str>,
    needle: &'a Needle,
    /// The records that have matched, so that only the last deletion of each is reported.
    seen: HashSet<(String, Option<String>, String)>,
    best: &'a mut Best,
}

impl Deleted<'_> {
    /// Adds the matching records that one snapshot has, and the next lacks.
    fn between(&mut self, earlier: &OpenSnapshot, later: &OpenSnapshot, progress: &Progress) -> Result<(), Failure> {
        let head = earlier.manifest.head();
        if head.root == later.manifest.head().root {
            return Ok(());
        }
        let (before, after) = (earlier.view()?, later.view()?);
        let skipped = not_compared(&before, &after);
        for it in searched(&before, self.only)?.iter().filter(|it| !skipped.iter().any(|name| name == it.class.name()))
        {
            let mut outcome = Ok(());
            let mut visit = |_: &str, change, old: Option<&[u8]>, _: Option<&[u8]>| {
                if let (RecordChange::Removed, Some(record), Ok(())) = (change, old, &outcome) {
                    outcome = it.matching(record, self.needle, head).and_then(|found| self.add(found));
                }
            };
            let compared = compare(&before, &after, Some(it.class.name()), progress, Some(&mut visit));
            compared
                .and(outcome)
                .attempt(|| format!("can't search {} in snapshot {}", it.class.name(), head.snapshot))?;
        }
        Ok(())
    }

    fn add(&mut self, found: Option<Match>) -> Result<(), ViewError> {
        let Some(found) = found else { return Ok(()) };
        if self.seen.insert((found.class.clone(), found.selector.clone(), found.value.clone()))
            && !self.is_back(&found)?
        {
            self.best.add(found);
        }
        Ok(())
    }

    /// Whether the selected snapshot has the record again. A key that another record has taken over does not count.
    fn is_back(&self, found: &Match) -> Result<bool, ViewError> {
        if let Some(group) = &found.group {
            return Ok(crate::entities::lacking(self.selected, &[group].into())?.is_empty());
        }
        let (Ok(class), Some(key)) = (self.selected.class(&found.class), &found.key) else { return Ok(false) };
        for key in parse_key(class.schema(), key).unwrap_or_default() {
            if let Some(now) = class.find(&mut class.reader(), &key)? {
                let value = class.schema().column_named(&found.column).and_then(|it| column_text(it, &now.record));
                let entities = found.entity.as_ref().map(|_| crate::entities::of(self.selected)).transpose()?;
                let entity = entities.map(|it| it.name(&found.class, &now.record)).transpose()?.flatten();
                return Ok([value, entity.map(|entity| entity.name)].contains(&Some(found.value.clone())));
            }
        }
        Ok(false)
    }
}
