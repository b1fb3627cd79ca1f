//! Finds records by name in one snapshot, or by any text among those that have been deleted before it.
//!
//! There is no index: a search reads the classes that have name columns. A search for deleted records reads the classes
//! that have a deletion flag, and what differs between neighbouring snapshots.

mod deleted;
mod keyless;
mod last_active;
mod matcher;
mod parents;
mod ranking;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::Serialize;
use strongroom_backup::snapshot::entity::EntityName;
use strongroom_backup::snapshot::names::Rank;
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{SnapshotView, ViewError};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::profile::Tier;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use self::deleted::DeletedSearch;
use self::matcher::Query;
use self::ranking::Best;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::reader::SnapshotReader;
use crate::read::record_names::class_failure;
use crate::read::secret_columns;
use crate::read::upload_route::UploadRoute;

/// What to search for.
pub struct SearchRequest<'a> {
    /// The snapshot's selector.
    pub snapshot: &'a str,
    /// A part of a name or of any text of a deleted record, in any case. With `class`, also a key or `COLUMN=VALUE`.
    pub text: &'a str,
    /// Search only this class.
    pub class: Option<&'a str>,
    /// Find records that earlier snapshots have, and this one lacks or marks as deleted.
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
    /// The best matches: equal names, then names that start with the text, then other names, then other text.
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
    /// Whether it may be such a part.
    #[serde(skip)]
    is_part: bool,
    /// For a deleted record with namesakes, the records that it refers to and that tell it from them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub parents: Vec<String>,
    #[serde(skip)]
    references: Vec<parents::Parent>,
    /// For a match outside the names, the size of its class. Objects are usually fewer than their parts.
    #[serde(skip)]
    class_records: u64,
    #[serde(skip)]
    upload: Option<UploadRoute>,
    /// Set for the best match, if it is a removed row without a key.
    #[serde(skip)]
    event: Option<keyless::DeletionEvent>,
    /// Its canonical bytes.
    #[serde(skip)]
    record: Vec<u8>,
    /// What to give to `restore --record`; null in a class without a key.
    pub selector: Option<String>,
    /// Set for an entity whose records share a name.
    #[serde(skip)]
    group: Option<EntityName>,
    /// The column that matches.
    pub column: String,
    /// The value of that column; an excerpt if it is a long text or a JSON document.
    pub value: String,
    /// The snapshot that has it; for a deleted record, the last one in which it was active.
    pub snapshot: SnapshotId,
    /// When that was taken.
    #[serde(skip)]
    pub taken: WallTime,
    /// The same.
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    /// How it was deleted, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion: Option<Deletion>,
    /// Whether it is active in `snapshot`. False if every snapshot that has it marks it as deleted.
    pub active: bool,
    /// Whether its restore needs `--delete-extra`, because the deletion flag is in a record that was added.
    pub delete_extra: bool,
    /// The sequence number of `snapshot`.
    #[serde(skip)]
    sequence: u64,
    #[serde(skip)]
    order: Order,
}

/// How good a match is, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    scope: Scope,
    rank: Rank,
    basis: Basis,
    tier: Tier,
}

/// Where a match is, the most significant first. All but `Name` apply only to deleted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Name,
    /// The name of a record that was collected automatically.
    DiscoveredName,
    Text,
    /// The text of a part of an entity, or of a record without a key.
    PartText,
    Log,
}

/// What a text has matched, the most significant first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Basis {
    Key,
    Name,
    OtherColumn,
    Text,
}

/// What the selected snapshot has in place of a deleted record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Deletion {
    /// Nothing.
    Removed,
    /// The record, marked as deleted.
    SoftDeleted,
    /// Another record with the same key.
    KeyReused,
    /// A record with the same key and another name, which may be the same record.
    RenamedOrKeyReused,
}

impl Deletion {
    /// A description for people.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Removed => "deleted",
            Self::SoftDeleted => "marked as deleted",
            Self::KeyReused => "deleted, key reused",
            Self::RenamedOrKeyReused => "renamed, or key reused",
        }
    }
}

impl Match {
    /// The shell command that restores the whole object; `None` if nothing selects it, or it was never active.
    pub fn restore_command(&self, target: &str) -> Option<String> {
        self.command_with(&text::quoted(target))
    }

    /// The same, given the shell words that follow `--to`.
    #[doc(hidden)]
    pub fn command_with(&self, target: &str) -> Option<String> {
        if let Some(event) = self.event.as_ref().filter(|_| self.upload.is_none()) {
            let (earlier, later) = (text::short(self.snapshot), text::short(event.later));
            let selector = text::quoted(&event.selector);
            return Some(format!("strongroom revert {earlier}..{later} --event {selector} --to {target}"));
        }
        let selector = self.selector.as_ref().filter(|_| self.active)?;
        if let Some(route) = self.upload {
            let template = if self.deletion == Some(Deletion::Removed) { "create" } else { "update" };
            let command = route.command(self.snapshot, &["--record", selector, "--template", template], &self.class);
            return Some(format!("{command}  # then load the file with the bulk upload wizard"));
        }
        let option = match self.deletion {
            Some(Deletion::KeyReused | Deletion::RenamedOrKeyReused) => " --new-keys",
            _ if self.delete_extra => " --delete-extra",
            _ => "",
        };
        let (snapshot, record) = (text::short(self.snapshot), text::quoted(selector));
        Some(format!(
            "strongroom restore {snapshot} --record {record} --with-owned --with-references{option} --to {target}"
        ))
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
    crate::read::reader::note_erasures(client, &selected);
    let (head, view) = (selected.manifest.head(), selected.view()?);
    let source = manifests.name(head.source);
    let _tracker = client.track(Operation::Query, format!("searching {source}"), &progress);
    let only = request.class.map(|name| class_failure(view.class(name))).transpose()?.map(|class| class.name());
    let profile = current_profile_of(&view).attempt(|| "can't read the snapshot's profile")?;
    let secrets = request.deleted.then(|| secret_columns::of(&reader, &selected)).transpose()?;
    let query = Query::new(request.text.trim(), only, profile, secrets.as_ref());
    let (classes, mut best) = (query.classes(&view, head)?, Best::new(request.limit));
    if request.deleted {
        let (mut deleted, mut later) = (DeletedSearch::new(&query, &classes, &mut best), None);
        deleted.add_marked()?;
        for manifest in manifests.before(head.source, head.sequence) {
            let earlier = open(manifest?)?;
            deleted.between(&earlier, later.as_ref().unwrap_or(&selected), &progress)?;
            later = Some(earlier);
        }
    } else {
        progress.expected.store(classes.iter().map(|it| it.class.entry().records).sum(), Ordering::Relaxed);
        for it in &classes {
            it.search(&mut best).attempt(|| format!("can't search {}", it.class.name()))?;
            progress.records.fetch_add(it.class.entry().records, Ordering::Relaxed);
        }
    }
    let (mut matches, total) = best.finish();
    complete(&query, &reader, &selected, &open, &mut matches)?;
    for found in &mut matches {
        found.upload = UploadRoute::of(client, &selected.body.engine);
    }
    if !request.deleted {
        name_owners(&view, &mut matches).attempt(|| "can't find the entities of the matches")?;
    } else if let Some(first) = matches.first_mut().filter(|it| it.active && it.selector.is_none()) {
        first.event = keyless::event_of(first, &reader, &selected, &open, &progress)?;
    }
    Ok(SearchDocument {
        snapshot: head.snapshot,
        source,
        target: agent.and_then(|folder| Some(folder.source(head.source).ok()?.filter(|it| !it.is_imported())?.name)),
        deleted: request.deleted,
        matches,
        total,
        classes: classes.len() as u64,
        duration_ms: text::fine_ms(client.clock.monotonic().since(began)),
    })
}

/// Searches a snapshot, and the records that were deleted before it. Among equally good matches, deleted records come last.
#[doc(hidden)]
pub fn search_with_deleted(client: &Client, request: &SearchRequest<'_>) -> Result<SearchDocument, Failure> {
    let mut found = search(client, &SearchRequest { deleted: false, ..*request })?;
    let snapshot = found.snapshot.to_string();
    let deleted = search(client, &SearchRequest { snapshot: &snapshot, deleted: true, ..*request })?;
    // Both searches find a record that is marked as deleted.
    let marked = deleted.matches.iter().filter(|it| it.deletion == Some(Deletion::SoftDeleted));
    let marked: HashSet<&String> = marked.filter_map(|it| it.selector.as_ref()).collect();
    let listed = found.matches.len();
    found.matches.retain(|it| it.selector.as_ref().is_none_or(|own| !marked.contains(own)));
    found.total -= (listed - found.matches.len()) as u64;
    found.deleted = found.total == 0 && deleted.total > 0;
    found.total += deleted.total;
    found.matches.extend(deleted.matches);
    found.matches.sort_by_key(|it| match it.order.scope {
        Scope::Name => (false, Some(it.order.rank), it.deletion.is_some()),
        _ => (true, None, true),
    });
    found.matches.truncate(if request.limit == 0 { usize::MAX } else { request.limit });
    Ok(found)
}

/// Reads what the matches need from earlier snapshots, and puts them in their final order.
fn complete(
    query: &Query<'_>,
    reader: &SnapshotReader,
    selected: &OpenSnapshot,
    open: &dyn Fn(&VerifiedManifest) -> Result<OpenSnapshot, Failure>,
    matches: &mut [Match],
) -> Result<(), Failure> {
    let (manifests, head) = (reader.manifests(), selected.manifest.head());
    let mut earlier = manifests.before(head.source, head.sequence);
    while matches.iter().any(|it| !it.active)
        && let Some(manifest) = earlier.next().transpose()?
    {
        last_active::rewind(query, matches, manifest.head(), || open(manifest))?;
    }
    ranking::sort(matches);
    let Some(secrets) = query.secrets else { return Ok(()) };
    let mut wanted = parents::sequences(matches);
    if wanted.remove(&head.sequence) {
        parents::read(selected, secrets, matches)?;
    }
    let mut earlier = manifests.before(head.source, head.sequence);
    while !wanted.is_empty()
        && let Some(manifest) = earlier.next().transpose()?
    {
        if wanted.remove(&manifest.head().sequence) {
            parents::read(&open(manifest)?, secrets, matches)?;
        }
    }
    parents::distinguish(matches);
    parents::lead_with_object(matches);
    Ok(())
}

/// Fills in `part_of`.
fn name_owners(view: &SnapshotView<'_, DepotStore>, matches: &mut [Match]) -> Result<(), ViewError> {
    let parts: Vec<_> =
        matches.iter().filter(|it| it.is_part).map(|it| (it.class.as_str(), it.record.as_slice())).collect();
    if parts.is_empty() {
        return Ok(());
    }
    let owners = crate::read::entities::of(view)?.owners(&parts)?;
    for (found, owners) in matches.iter_mut().filter(|it| it.is_part).zip(owners) {
        found.part_of = owners.iter().map(|it| format!("{} {}", it.label, it.name)).collect();
    }
    Ok(())
}
