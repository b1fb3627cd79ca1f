//! Reads a depot with nothing but a key file: no room, no coordinator.
//!
//! The depot is only read. Missing packs are reported before anything is written, and corrupt data is detected when its id
//! is recomputed. So a rescue yields exactly what the snapshot's root describes, or fails.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::Serialize;
use strongroom_backup::capture::scan::Scan;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SnapshotId, SnapshotRoot, SourceId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::bundle::directory;
use strongroom_repository::decrypted::OpenRepository;
pub use strongroom_repository::decrypted::survey::State;
use strongroom_repository::decrypted::survey::{Survey, Surveyed};
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::Manifests;
use strongroom_repository::manifests::selector::{LAST_GOOD, last_good_needs_coordinator, split_point};
use strongroom_repository::rescue::RescueSource;
use strongroom_retention::suspects::Assessment;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};
use crate::read::{point, suspect};
use crate::restore::verify::Walk;

/// Other snapshots that are named when one can't be restored.
const ALTERNATIVES_MAX: usize = 3;
const OLD_KEYRING: &str = "not checked, because the keyring is older than this snapshot: use a current copy of the depot's \
                           `keys` directory, and a key that was not revoked";

/// The depot to read, and the snapshot in it.
pub struct RescueRequest<'a> {
    /// A room, a depot's directory at any level, the URL of a bucket, or a directory of bundles.
    pub depot: &'a Path,
    /// The key file, or the URL of a key provider.
    pub key: &'a Path,
    /// Whether to accept a keyring that was modified, with all of its signers.
    pub trusts_keyring: bool,
    /// A directory for temporary files, instead of the system's.
    pub scratch: Option<&'a Path>,
    /// A source's name or id.
    pub source: Option<&'a str>,
    /// The selector of a snapshot or a point, in which `@at:…` may leave out the source. The default is the newest point.
    pub snapshot: Option<&'a str>,
    /// The root that the snapshot must have, in hexadecimal.
    pub expect_root: Option<&'a str>,
}

impl RescueRequest<'_> {
    /// Whether it reads bundles instead of a depot.
    pub fn reads_bundles(&self) -> bool {
        directory::is_bundle(self.depot)
    }
}

/// The snapshots of a depot, and which of them can be restored.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Inventory {
    pub ok: bool,
    pub domain: DomainId,
    pub data_read: bool,
    pub snapshots: Vec<Listed>,
    /// The snapshots that were forgotten and whose packs were deleted. They are not listed, and are no fault.
    pub deleted: u64,
    /// The last recovery point of each source whose newest snapshot has a journal.
    pub last_points: Vec<LastPoint>,
    pub findings: Vec<String>,
}

/// The last point that a depot has of a source. The source may have had later transactions.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct LastPoint {
    /// The source's name.
    pub source: String,
    /// The corrected time.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
    /// The number of transactions after the newest snapshot.
    pub transactions: u64,
    /// Why the journal ends here, if that is a gap.
    pub gap: Option<String>,
}

impl LastPoint {
    fn find(client: &Client, reader: &SnapshotReader, source: SourceId) -> Result<Option<Self>, Failure> {
        let (point, source) = (reader.newest_point(client, source)?, reader.manifests().name(source));
        Ok(point.map(|it| Self { source, time: it.time, transactions: it.transactions, gap: it.gap }))
    }
}

impl std::fmt::Display for LastPoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (time, count) =
            (text::fine_time(self.time), text::plural(self.transactions, "transaction", "transactions"));
        write!(f, "{}: {time}, {count} after its newest snapshot", self.source)?;
        self.gap.iter().try_for_each(|gap| write!(f, "; a gap follows: {}", text::shown(gap)))
    }
}

/// One snapshot of a depot.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Listed {
    pub snapshot: SnapshotId,
    pub source: String,
    pub source_id: SourceId,
    pub sequence: u64,
    pub root: SnapshotRoot,
    pub complete: bool,
    pub classes: u64,
    pub records: u64,
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    #[serde(skip)]
    pub taken: WallTime,
    /// `unproven` means that an earlier manifest is lost, and with it the list of required packs, or that the keyring is
    /// too old to check it.
    pub state: State,
    /// Whether it was forgotten. It can be rescued until its packs are deleted.
    pub forgotten: bool,
    /// The result of its comparison when it was taken. A change may have been accepted or repaired since.
    pub comparison: Assessment,
    /// Whether a later full scan found changes that increments had missed, which it may lack.
    pub may_lack_changes: bool,
    pub faults: Vec<String>,
}

impl Listed {
    /// Whether it was taken in an epoch that the keyring lacks.
    pub fn needs_newer_keyring(&self) -> bool {
        self.faults.iter().any(|it| it == OLD_KEYRING)
    }

    fn new(surveyed: &Surveyed<'_>, repository: &OpenRepository, may_lack_changes: bool) -> Self {
        let (head, manifests) = (surveyed.manifest.head(), repository.manifests());
        Self {
            snapshot: head.snapshot,
            source: manifests.name(head.source),
            source_id: head.source,
            sequence: head.sequence,
            root: head.root,
            complete: head.complete,
            classes: head.class_count(),
            records: head.totals.records,
            started: head.started.to_rfc3339(),
            taken: head.started,
            state: surveyed.state,
            forgotten: manifests.heads().is_forgotten(head),
            comparison: suspect::assess_stored(repository, surveyed.manifest),
            may_lack_changes,
            faults: surveyed.faults.clone(),
        }
    }
}

/// Lists the snapshots. With `read_data`, every part of every snapshot is fetched and its id recomputed.
pub fn list(client: &Client, options: &RescueRequest<'_>, read_data: bool) -> Result<Inventory, Failure> {
    options.expect_root.map(parse_root).transpose()?;
    let mut repositories = open_all(options, client)?;
    if let Some(name) = options.source {
        repositories.retain(|repository| repository.manifests().source_named(name).is_some());
    }
    let no_source =
        || Failure::new(Code::NotFound, format!("the depot has no source {}", options.source.unwrap_or_default()));
    let domain = repositories.first().ok_or_else(no_source)?.depot().domain();
    let mut findings = repositories.first().map_or_default(|it| it.volume_faults().to_vec());
    let (mut snapshots, mut last_points, mut deleted) = (Vec::new(), Vec::new(), 0);
    for reader in repositories.into_iter().map(SnapshotReader::of_rescue) {
        let repository = &reader.repository;
        let (manifests, mut survey) = (repository.manifests(), Survey::of(repository)?);
        let source = options.source.and_then(|name| manifests.source_named(name));
        let is_wanted = |manifest: &VerifiedManifest| source.is_none_or(|source| manifest.head().source == source);
        survey.snapshots.retain(|surveyed| is_wanted(surveyed.manifest));
        let wanted = manifests.sources().into_iter().filter(|it| source.is_none_or(|source| source == *it));
        for source in wanted {
            deleted += manifests.hidden_count(source);
            if survey
                .snapshots
                .iter()
                .any(|it| it.manifest.head().source == source && is_of_later_epoch(repository, it))
            {
                continue;
            }
            match LastPoint::find(client, &reader, source) {
                Ok(point) => last_points.extend(point),
                Err(failure) => findings.push(failure.chain().join(": ")),
            }
        }
        if read_data {
            read_all(client, repository, &mut survey)?;
        }
        mark_later_epochs(repository, &mut survey);
        let faults = survey.findings.iter().filter(|finding| finding.is_fault());
        let faults = faults.filter(|it| !(options.reads_bundles() && manifests.heads().is_collected_gap(it)));
        findings.extend(faults.map(ToString::to_string));
        snapshots.extend(listed(repository, &survey));
    }
    snapshots.sort_by_key(|listed| (listed.taken, listed.sequence));
    let ok = findings.is_empty() && snapshots.iter().all(|listed| listed.state == State::Whole);
    Ok(Inventory { ok, domain, data_read: read_data, snapshots, deleted, last_points, findings })
}

fn is_of_later_epoch(repository: &OpenRepository, snapshot: &Surveyed<'_>) -> bool {
    repository.decryptor().keyring().is_some_and(|it| snapshot.manifest.head().key.epoch > it.epoch_number())
}

/// A snapshot that the keyring is too old to decrypt may well be intact.
fn mark_later_epochs(repository: &OpenRepository, survey: &mut Survey<'_>) {
    for surveyed in survey.snapshots.iter_mut().filter(|it| is_of_later_epoch(repository, it)) {
        (surveyed.state, surveyed.faults) = (State::Unproven, vec![OLD_KEYRING.to_owned()]);
    }
}

fn listed(repository: &OpenRepository, survey: &Survey<'_>) -> Vec<Listed> {
    let audit = |it: &Surveyed<'_>| {
        Some((it.manifest.head().source, Scan::of(&repository.decryptor().body(it.manifest).ok()?)?.missed?))
    };
    let audits: Vec<_> = survey.snapshots.iter().filter_map(audit).collect();
    let list = |it: &Surveyed<'_>| {
        let head = it.manifest.head();
        Listed::new(
            it,
            repository,
            audits.iter().any(|(source, missed)| *source == head.source && suspect::affects(missed, head)),
        )
    };
    survey.snapshots.iter().map(list).collect()
}

/// The repository that holds the snapshot of a request. A depot daemon has one for each source.
fn holder(
    mut all: Vec<OpenRepository>,
    options: &RescueRequest<'_>,
    root: Option<SnapshotRoot>,
) -> Result<OpenRepository, Failure> {
    if all.len() == 1 {
        return Ok(all.swap_remove(0));
    }
    let selector = options.snapshot.filter(|selector| *selector != "latest");
    let describe = |all: &[OpenRepository]| {
        let manifests = all.iter().map(OpenRepository::manifests);
        let names =
            manifests.flat_map(|it| it.sources().into_iter().map(|source| format!("{} ({source})", it.name(source))));
        names.collect::<Vec<_>>().join(", ")
    };
    let known = describe(&all);
    for repository in std::mem::take(&mut all) {
        let manifests = repository.manifests();
        if options.source.is_none_or(|name| manifests.source_named(name).is_some())
            && selector.is_none_or(|selector| manifests.select(selector).is_ok())
            && newest_with(manifests, None, root)?.is_some()
        {
            all.push(repository);
        }
    }
    match (all.len(), root) {
        (1, _) => Ok(all.swap_remove(0)),
        (0, Some(root)) => Err(other_root(root)),
        (0, None) => Err(Failure::new(Code::NotFound, "the depot has no such snapshot")
            .advise(format!("List the snapshots with `strongroom rescue --ls`. Its sources are: {known}."))),
        (count, _) => Err(Failure::new(Code::Ambiguous, format!("the depot holds {count} sources"))
            .advise(format!("Give the name or id of one with --source: {}.", describe(&all)))),
    }
}

/// The newest snapshot of a source, or of any, that has a root, or any.
fn newest_with(
    manifests: &Manifests,
    source: Option<SourceId>,
    root: Option<SnapshotRoot>,
) -> Result<Option<&VerifiedManifest>, Failure> {
    let differs = |it: &&VerifiedManifest| root.is_some_and(|root| it.head().root != root);
    let mut found = Vec::new();
    for source in manifests.sources().into_iter().filter(|it| source.is_none_or(|source| source == *it)) {
        found.extend(manifests.before(source, u64::MAX).find(|it| !it.as_ref().is_ok_and(differs)).transpose()?);
    }
    Ok(found.into_iter().max_by_key(|it| it.head().started))
}

/// Reads every part of every snapshot; what is wrong becomes a fault of the snapshots that need it.
fn read_all(client: &Client, repository: &OpenRepository, survey: &mut Survey<'_>) -> Result<(), Failure> {
    let progress = Arc::new(Progress::default());
    let watch = client.track(Operation::Rescue, "reading all snapshots".to_owned(), &progress);
    let mut walk = Walk::new(repository.decryptor(), repository.manifests(), Arc::clone(&progress));
    for surveyed in &mut survey.snapshots {
        let before = walk.findings().len();
        walk.snapshot(surveyed.manifest);
        let found = walk.findings().iter().skip(before);
        surveyed.faults.extend(found.map(|finding| format!("{}: {}", finding.subject, finding.message)));
        surveyed.state = if surveyed.faults.is_empty() { State::Whole } else { State::Damaged };
    }
    drop(watch);
    if progress.stop.load(Ordering::Relaxed) {
        return Err(Failure::new(Code::Interrupted, "reading was interrupted"));
    }
    Ok(())
}

/// Opens the snapshot or the point that the request names. One that lacks packs is refused unless `allow_damaged` is set.
pub fn select(client: &Client, request: &RescueRequest<'_>, allow_damaged: bool) -> Result<SelectedSnapshot, Failure> {
    let expected = request.expect_root.map(parse_root).transpose()?;
    if request.snapshot.and_then(|selector| selector.rsplit('@').next()) == Some(LAST_GOOD) {
        return Err(last_good_needs_coordinator());
    }
    let wanted = request.snapshot.and_then(split_point);
    if wanted.is_some() && expected.is_some() {
        return Err(Failure::new(Code::Usage, "--expect-root applies to a snapshot, not to a point in the journal")
            .advise("Leave out one of the two."));
    }
    let anchor = request.snapshot.map(point::anchor).filter(|_| wanted.is_none_or(|(name, _)| !name.is_empty()));
    let options = &RescueRequest { snapshot: anchor.as_deref(), ..*request };
    let reader = SnapshotReader::of_rescue(holder(open_all(options, client)?, options, expected)?);
    let (repository, manifests) = (&reader.repository, reader.manifests());
    repository.volume_faults().iter().for_each(|fault| client.warn(fault));
    let chosen = choose(options, expected, repository);
    for finding in manifests.known_findings().iter().filter(|finding| finding.is_fault()) {
        client.warn(finding.to_string());
    }
    let chosen = chosen?;
    let source = chosen.head().source;
    let replayed = wanted.map(|(_, rest)| reader.snapshot(client, &format!("{source}@{rest}"))).transpose()?;
    let base = open_intact(client, repository, replayed.as_ref().map_or(chosen, |it| &it.manifest), allow_damaged)?;
    if let Some(warning) = suspect::missed_changes_stored(repository, base.manifest.head()) {
        client.warn(warning);
    }
    let (snapshot, name) = (replayed.unwrap_or(base), manifests.name(source));
    let mut selected = SelectedSnapshot { may_switch_depot: false, snapshot, source: name, reader };
    if request.snapshot.is_none() && expected.is_none() {
        selected.advance_if_intact(client)?;
    } else if wanted.is_none()
        && let Ok(Some(last)) = LastPoint::find(client, &selected.reader, source)
    {
        client.warn(format!("only the snapshot is used; --at latest selects the last point found for {last}"));
    }
    crate::read::reader::note_erasures(client, &selected.snapshot);
    Ok(selected)
}

fn open_intact(
    client: &Client,
    repository: &OpenRepository,
    manifest: &VerifiedManifest,
    allow_damaged: bool,
) -> Result<OpenSnapshot, Failure> {
    let manifests = repository.manifests();
    let name = manifests.name(manifest.head().source);
    // The other snapshots are examined only to describe the damage and name alternatives.
    let is_intact = repository.decryptor().is_known_intact(manifests, manifest);
    if let Some(survey) = (!is_intact).then(|| Survey::of(repository)).transpose()?
        && let Some(damaged) = survey.get(manifest.head().snapshot).filter(|it| it.state == State::Damaged)
    {
        let failure = match (not_whole(&name, damaged, &survey), repository.volume_faults()) {
            (failure, []) => failure,
            (failure, faults) => directory::damaged(failure.to_string(), faults),
        };
        if !allow_damaged {
            return Err(failure);
        }
        client.warn(format!("{failure}; the readable data is valid"));
    }
    let snapshot = repository.decryptor().stored_snapshot(repository.manifests(), manifest)?;
    check_root(&snapshot)?;
    repository.decryptor().erase(manifests, snapshot, None)
}

fn parse_root(text: &str) -> Result<SnapshotRoot, Failure> {
    text.trim().parse().map_err(|_| {
        Failure::new(Code::Usage, format!("{text} is not a valid root hash"))
            .advise("A root hash has 64 hexadecimal digits, as printed by `show` and `backup --json`.")
    })
}

/// The snapshot that the options name: by its root, by a selector, or as the newest of a source.
fn choose<'a>(
    options: &RescueRequest<'_>,
    expected: Option<SnapshotRoot>,
    repository: &'a OpenRepository,
) -> Result<&'a VerifiedManifest, Failure> {
    let manifests = repository.manifests();
    if newest_with(manifests, None, None)?.is_none() {
        let failure = match manifests.known_findings().iter().find(|finding| finding.is_fault()) {
            Some(first) => Failure::new(Code::Damaged, format!("no manifest of the depot can be used: {first}"))
                .advise("Restore the `manifests` directory and the keyring from another copy of the depot."),
            None => Failure::new(Code::NotFound, "the depot holds no snapshots").advise(
                "Check that --depot is the right directory, and that its directory `manifests` was copied, too.",
            ),
        };
        return Err(failure);
    }
    let names: Vec<String> = manifests.sources().into_iter().map(|source| manifests.name(source)).collect();
    let source = match options.source {
        Some(name) => Some(manifests.source_named(name).ok_or_else(|| {
            Failure::new(Code::NotFound, format!("the depot has no source {name}"))
                .advise(format!("Its sources are: {}.", names.join(", ")))
        })?),
        None => None,
    };
    let of_source = |manifest: &VerifiedManifest| source.is_none_or(|source| manifest.head().source == source);
    let chosen = match (options.snapshot, expected) {
        (None | Some("latest"), Some(root)) => {
            newest_with(manifests, source, Some(root))?.ok_or_else(|| other_root(root))?
        }
        (None | Some("latest"), None) => {
            if source.is_none() && names.len() > 1 {
                return Err(Failure::new(Code::Ambiguous, format!("the depot holds {} sources", names.len()))
                    .advise(format!("Name one with --source: {}.", names.join(", "))));
            }
            let newest = newest_with(manifests, source, None)?;
            newest.ok_or_else(|| Failure::new(Code::NotFound, "the source has no snapshots"))?
        }
        (Some(selector), _) => manifests.select(selector).map_err(list_first)?,
    };
    if !of_source(chosen) {
        let what = format!("snapshot {} belongs to another source", text::short(chosen.head().snapshot));
        return Err(list_first(Failure::new(Code::NotFound, what)));
    }
    match expected {
        Some(root) if root != chosen.head().root => Err(other_root(root)),
        _ => Ok(chosen),
    }
}

fn list_first(failure: Failure) -> Failure {
    let is_unknown = failure.code() == Code::NotFound;
    if is_unknown { failure.advise("List the snapshots with `strongroom rescue --ls`.") } else { failure }
}

fn other_root(root: SnapshotRoot) -> Failure {
    Failure::new(Code::VerifyFailed, format!("no selected snapshot has the root hash {root}"))
        .advise("Do not trust this copy of the depot, or select the snapshot for which the root hash was recorded.")
}

fn not_whole(name: &str, damaged: &Surveyed<'_>, survey: &Survey<'_>) -> Failure {
    let head = damaged.manifest.head();
    let first = damaged.faults.first().map_or_default(String::as_str);
    let more = match damaged.faults.len().saturating_sub(1) {
        0 => String::new(),
        more => format!(", and {} more", text::plural(more as u64, "fault", "faults")),
    };
    let what = format!("snapshot {} of {name} can't be restored in full: {first}{more}", text::short(head.snapshot));
    let others = survey.snapshots.iter().rev().filter(|other| {
        let other_head = other.manifest.head();
        other_head.source == head.source && other.state != State::Damaged
    });
    let others: Vec<String> =
        others.take(ALTERNATIVES_MAX).map(|other| text::short(other.manifest.head().snapshot)).collect();
    let next = if others.is_empty() {
        "Restore the packs from another copy of the depot; no other snapshot of the source is intact. Intact classes \
         can be exported with --format and --class."
            .to_owned()
    } else {
        format!(
            "Restore the packs from another copy of the depot, or select another snapshot with --snapshot: {}.",
            others.join(", ")
        )
    };
    Failure::new(Code::Damaged, what).advise(next)
}

/// Checks the head's root against the body's contents. Everything below them is authenticated by its id.
fn check_root(snapshot: &OpenSnapshot) -> Result<(), Failure> {
    let head = snapshot.manifest.head();
    if snapshot.root_of_body() == Some(head.root) {
        return Ok(());
    }
    let what = format!("the body of snapshot {} does not match the root hash in its head", text::short(head.snapshot));
    Err(Failure::new(Code::Damaged, what).advise("Use another snapshot, or another copy of the depot."))
}

fn open_all(request: &RescueRequest<'_>, client: &Client) -> Result<Vec<OpenRepository>, Failure> {
    let RescueRequest { depot, key, scratch, trusts_keyring, .. } = *request;
    strongroom_repository::rescue::open_all(&RescueSource { depot, key, scratch, trusts_keyring }, client)
}
