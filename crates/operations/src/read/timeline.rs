//! Merges the change records of several sources into one history, in corrected time.

mod details;
mod entries;
mod last_edits;
mod lost;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use entries::EntrySelection;
use serde::Serialize;
use strongroom_backup::snapshot::change_log::{ChangeLog, ClockHistory, LogEntry};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::view::{SnapshotView, ViewError};
use strongroom_connector::time_zone::{POSITION_KEY, SourceZone};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::profile::Profile;
use strongroom_core::time::{Interval, WallTime};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::installation::agents::IntervalShown;
use crate::read::reader::SnapshotReader;
use crate::read::record_names::class_failure;

/// The most clock measurements that are read per source, spread over the requested period.
const MEASUREMENTS_MAX: usize = 200;

/// Changes beyond the limit that are kept, so that the last listed ones are still seen to be concurrent.
const SURPLUS: usize = 1_000;

/// A change this long after its own snapshot was probably stored in a local time zone.
const ZONE_HINT_US: i64 = 600_000_000;

/// A snapshot that is this much older than the period has no entry of it, whatever time zone its log uses.
const ZONE_OFFSET_US_MAX: i64 = 15 * 3_600_000_000;

/// Narrows a timeline. An empty list selects everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimelineFilter<'a> {
    /// The classes of the changed records.
    pub classes: &'a [String],
    /// Users.
    pub users: &'a [String],
    /// Ids of requests or runs.
    pub changes: &'a [String],
}

/// The changes to list.
pub struct TimelineRequest<'a> {
    /// Source names, each optionally with a snapshot: `NAME@SELECTOR`. The default is the latest one.
    pub sources: &'a [String],
    /// A time, or a duration before now.
    pub since: Option<&'a str>,
    /// The same.
    pub until: Option<&'a str>,
    /// List only the changes that the last restore lost.
    pub lost: bool,
    /// The snapshot that was restored, instead of the one in the audit log.
    pub restored: Option<&'a str>,
    /// The most changes to return; 0 for all.
    pub limit: usize,
}

/// The merged changes of some sources.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Timeline {
    /// What was read of each source.
    pub sources: Vec<TimelineSource>,
    /// The changes, the earliest first.
    pub changes: Vec<TimelineChange>,
    /// The number of all changes, including those beyond the limit.
    pub total: u64,
}

/// A source of a timeline.
#[derive(Serialize, schemars::JsonSchema)]
pub struct TimelineSource {
    /// Its name.
    pub source: String,
    /// The snapshot whose change records were read.
    pub snapshot: SnapshotId,
    /// When that was taken.
    #[serde(skip)]
    pub taken: WallTime,
    /// For lost changes: the snapshot that was restored.
    pub restored: Option<SnapshotId>,
    /// How far the server's clock was ahead when it was last measured; null if it never was.
    pub clock_ahead_ms: Option<f64>,
}

/// A change in a timeline.
#[derive(Serialize, schemars::JsonSchema)]
pub struct TimelineChange {
    /// The source's name.
    pub source: String,
    /// The change record, as `CLASS:KEY`.
    pub record: String,
    /// The time that the record states.
    #[schemars(extend("format" = "date-time"))]
    pub raw_time: String,
    /// The interval that contains the true time.
    pub time: IntervalShown,
    /// Whether that interval overlaps the one of a change in another source, so that their order is unknown.
    pub concurrent: bool,
    /// Who made the change.
    pub user: Option<String>,
    /// What was changed.
    pub what: String,
    /// What was done to the record, if the log says.
    #[schemars(extend("enum" = ["added", "removed", "changed", null]))]
    pub action: Option<&'static str>,
    /// The class of the changed record, if the log names it.
    pub class: Option<String>,
    /// The values by which the log identifies that record.
    pub key: Vec<String>,
    /// The record's name.
    pub name: Option<String>,
    /// The fields that an update changed, if the log shows them.
    pub fields: Option<Vec<String>>,
    /// The id of the request or run, for `--change`.
    pub change_id: Option<String>,
    /// If the application's log no longer has the entry: the last snapshot that does.
    pub last_seen_in: Option<SnapshotId>,
    /// The entry, until the fields are derived from it.
    #[serde(skip)]
    pub entry: Option<LogEntry>,
    /// The same as `raw_time`.
    #[serde(skip)]
    pub raw: WallTime,
    /// The same as `time`.
    #[serde(skip)]
    pub interval: Interval,
}

/// Collects the earliest changes of a period in bounded memory.
struct Collector {
    period: Interval,
    kept: usize,
    timeline: Timeline,
    /// For each class of the filter, whether a source has it.
    classes: BTreeMap<String, Result<(), ViewError>>,
}

impl Collector {
    fn add(&mut self, change: TimelineChange) {
        self.timeline.total += 1;
        self.timeline.changes.push(change);
        if self.timeline.changes.len() >= self.kept.saturating_mul(2) {
            self.trim();
        }
    }

    /// The full names of the filter's classes in one source.
    fn resolve(&mut self, view: &SnapshotView<'_, DepotStore>, names: &[String]) -> BTreeSet<String> {
        let mut classes = BTreeSet::new();
        for name in names {
            let found = view.class(name.trim()).map(|class| classes.extend([class.name().to_owned()]));
            if !matches!(self.classes.get(name), Some(Ok(()))) {
                self.classes.insert(name.clone(), found);
            }
        }
        classes
    }

    fn trim(&mut self) {
        self.timeline.changes.sort_by_key(|change| change.interval.middle());
        self.timeline.changes.truncate(self.kept);
    }
}

/// Reads and merges the changes that a filter selects.
pub fn timeline(
    client: &Client,
    request: &TimelineRequest<'_>,
    filter: &TimelineFilter<'_>,
) -> Result<Timeline, Failure> {
    if request.restored.is_some() && request.sources.len() > 1 {
        return Err(
            Failure::new(Code::Usage, "--restored names a snapshot of one source").advise("Give a single source.")
        );
    }
    let period = crate::installation::period::parse(client, request.since, request.until)?;
    let limit = if request.limit == 0 { usize::MAX } else { request.limit };
    let timeline = Timeline { sources: Vec::new(), changes: Vec::new(), total: 0 };
    let mut collector = Collector { period, kept: limit.saturating_add(SURPLUS), timeline, classes: BTreeMap::new() };
    for source in request.sources {
        read_source(client, request, filter, source, &mut collector)?;
    }
    collector.classes.into_values().try_for_each(class_failure)?;
    mark_concurrent(&mut collector.timeline.changes);
    collector.timeline.changes.truncate(limit);
    Ok(collector.timeline)
}

fn read_source(
    client: &Client,
    request: &TimelineRequest<'_>,
    filter: &TimelineFilter<'_>,
    source: &str,
    collector: &mut Collector,
) -> Result<(), Failure> {
    let selector = if source.contains('@') { source.to_owned() } else { format!("{source}@latest") };
    let reader = SnapshotReader::open(&selector, client)?;
    let (manifests, selected) = (reader.manifests(), reader.manifests().select(&selector)?);
    manifests.read_all()?;
    let name = manifests.name(selected.head().source);
    let rollback = request
        .lost
        .then(|| lost::snapshots(client, manifests, selected, source.contains('@'), request.restored))
        .transpose()?;
    let manifest = rollback.map_or(selected, |it| it.later);
    let since = rollback.map_or(collector.period.lo, |it| it.restored.head().started);
    let clock = clock_history(&reader, manifest, since)?;
    let (snapshot, what) =
        (reader.decryptor().snapshot(manifests, manifest)?, || format!("can't read the changes of {name}"));
    let view = snapshot.view()?;
    let (profile, are_last_edits) = log_profile(&view).attempt(what)?;
    let logs = ChangeLog::of_profile(&view, &profile).attempt(what)?;
    check_logs(client, &name, &logs, filter)?;
    let (period, classes) = (collector.period, collector.resolve(&view, filter.classes));
    let zone = time_zone(client, &reader, manifest)?;
    let selection = EntrySelection {
        source: &name,
        profile: &profile,
        clock: &clock,
        zone,
        are_last_edits,
        period,
        filter,
        classes,
    };
    if let Some(rollback) = rollback {
        let earlier = rollback.open(client, &reader)?;
        for log in &logs {
            for record in lost::entries(&earlier.view()?, &view, &profile, log).attempt(what)? {
                selection.select(log, &record).attempt(what)?.into_iter().for_each(|(_, it)| collector.add(it));
            }
        }
    } else {
        let mut seen = HashSet::new();
        for log in &logs {
            let add = |(identity, change)| {
                seen.insert(identity);
                collector.add(change);
            };
            log.class.scan(|record| selection.select(log, record), add).attempt(what)?;
        }
        read_pruned(client, &reader, &snapshot, &logs, &selection, seen, collector);
    }
    collector.trim();
    details::complete(&view, &profile, &logs, &mut collector.timeline.changes).attempt(what)?;
    check_zone(client, &selection, manifest, &collector.timeline.changes);
    let ahead_us = clock.latest_ahead_us();
    if ahead_us.is_none() {
        client.warn(format!(
            "the clock of {name} has not been measured, so its times are not corrected; take a new snapshot"
        ));
    }
    #[expect(clippy::cast_precision_loss, reason = "an offset has far fewer than 52 bits")]
    collector.timeline.sources.push(TimelineSource {
        source: name,
        snapshot: manifest.head().snapshot,
        taken: manifest.head().started,
        restored: rollback.map(|it| it.restored.head().snapshot),
        clock_ahead_ms: ahead_us.map(|ahead| ahead as f64 / 1_000.0),
    });
    Ok(())
}

/// The snapshot's profile, and whether the last edits of its records have to stand in for a change log.
fn log_profile(view: &SnapshotView<'_, DepotStore>) -> Result<(Profile, bool), ViewError> {
    let mut profile = current_profile_of(view)?.unwrap_or_default();
    let lacks_log = ChangeLog::of_profile(view, &profile)?.is_empty();
    if lacks_log {
        last_edits::add_rules(&mut profile, view);
    }
    Ok((profile, lacks_log))
}

/// The zone of a source's zoneless times: its setting on its agent's host, and elsewhere that of its newest snapshot.
fn time_zone(client: &Client, reader: &SnapshotReader, of: &VerifiedManifest) -> Result<Option<SourceZone>, Failure> {
    let (source, agent) = (of.head().source, client.local_agent().ok().flatten());
    let name = if let Some(saved) = agent.and_then(|it| it.time_zone(&it.source(source).ok()??.name).ok()) {
        saved
    } else {
        let newest = reader.manifests().newest(source)?.unwrap_or(of);
        reader.decryptor().body(newest)?.source_position.remove(POSITION_KEY)
    };
    let find = |name: String| {
        SourceZone::find(&name).ok_or_else(|| {
            Failure::new(Code::Usage, format!("this host does not know the source's time zone, {name}"))
                .advise("Install or update the package tzdata.")
        })
    };
    name.map(find).transpose()
}

/// Warns of changes whose times suggest another time zone.
fn check_zone(client: &Client, selection: &EntrySelection<'_>, of: &VerifiedManifest, changes: &[TimelineChange]) {
    let name = selection.source;
    let horizon = WallTime(of.head().started.0.saturating_add(ZONE_HINT_US));
    if changes.iter().any(|it| it.source == name && it.interval.lo > horizon) {
        let zone = selection.zone.as_ref().map_or("UTC", SourceZone::name);
        client.warn(format!(
            "{name} has changes that are later than its snapshot: it may store local times, which are read as {zone}. \
             Name their zone with `strongroom source set {name} --time-zone ZONE`"
        ));
    }
}

/// Refuses a source without a log, and warns of filters that its log can't match.
fn check_logs(
    client: &Client,
    name: &str,
    logs: &[ChangeLog<'_, DepotStore>],
    filter: &TimelineFilter<'_>,
) -> Result<(), Failure> {
    if logs.is_empty() {
        return Err(Failure::new(Code::Usage, format!("{name} has no change records that its profile knows"))
            .advise("Leave the source out, or add [[changes]] to its profile; docs/guides/timeline.md shows how."));
    }
    if !filter.classes.is_empty() && !logs.iter().any(ChangeLog::names_records) {
        client.warn(format!("the change log of {name} names no classes, so --class matches nothing in it"));
    }
    if !filter.changes.is_empty() && !logs.iter().any(ChangeLog::has_change_ids) {
        client.warn(format!("the change log of {name} has no ids, so --change matches nothing in it"));
    }
    Ok(())
}

/// Adds the entries of the period that earlier snapshots have, and `last` lacks.
fn read_pruned(
    client: &Client,
    reader: &SnapshotReader,
    last: &OpenSnapshot,
    logs: &[ChangeLog<'_, DepotStore>],
    selection: &EntrySelection<'_>,
    mut seen: HashSet<u64>,
    collector: &mut Collector,
) {
    let (manifests, head) = (reader.manifests(), last.manifest.head());
    let horizon = WallTime(collector.period.lo.0.saturating_sub(ZONE_OFFSET_US_MAX));
    let is_relevant = |it: &&VerifiedManifest| it.head().sequence < head.sequence && it.head().started >= horizon;
    let mut chain: Vec<_> = manifests.of_source(head.source).filter(is_relevant).collect();
    chain.sort_by_key(|manifest| std::cmp::Reverse(manifest.head().sequence));
    // The manifests show whether the logs have changed, without any pack being read.
    chain.dedup_by_key(|manifest| manifest.head().root);
    let mut later_roots = None;
    chain.retain(|manifest| {
        let classes = reader.decryptor().body(manifest).unwrap_or_default().classes;
        let root = |id| classes.iter().find(|it| it.id == id).map(|it| it.root).ok_or(manifest.head().root);
        let roots: Vec<_> = logs.iter().map(|log| root(log.class.entry().id)).collect();
        later_roots.replace(roots.clone()) != Some(roots)
    });
    let mut later = None;
    for manifest in chain {
        let id = manifest.head().snapshot;
        let read = reader.decryptor().snapshot(manifests, manifest).and_then(|earlier| {
            let (before, after) = (earlier.view()?, later.as_ref().unwrap_or(last).view()?);
            let read = selection.pruned(id, [&before, &after], &mut seen, &mut |change| collector.add(change));
            read.attempt(|| "can't read its change log")?;
            Ok(earlier)
        });
        match read {
            Ok(earlier) => later = Some(earlier),
            Err(failure) => {
                client.warn(format!("entries that only snapshot {} has may be missing: {failure}", text::short(id)));
            }
        }
    }
}

/// The measurements from the last snapshot before `since` up to `last`.
fn clock_history(reader: &SnapshotReader, last: &VerifiedManifest, since: WallTime) -> Result<ClockHistory, Failure> {
    let head = last.head();
    let mut chain = Vec::new();
    for manifest in reader.manifests().before(head.source, head.sequence.saturating_add(1)) {
        let manifest = manifest?;
        chain.push(manifest);
        if manifest.head().started < since {
            break;
        }
    }
    chain.reverse();
    let sampled: Vec<_> = chain.iter().rev().step_by(chain.len().div_ceil(MEASUREMENTS_MAX).max(1)).collect();
    let mut history = ClockHistory::default();
    for manifest in sampled.into_iter().rev() {
        history.add(&reader.decryptor().body(manifest)?);
    }
    Ok(history)
}

/// Marks the changes whose interval overlaps that of a change in another source.
fn mark_concurrent(changes: &mut [TimelineChange]) {
    let mut by_source: BTreeMap<String, Vec<Interval>> = BTreeMap::new();
    for change in changes.iter() {
        by_source.entry(change.source.clone()).or_default().push(change.interval);
    }
    // With starts in order and each end raised to the latest so far, one binary search finds an overlap.
    for intervals in by_source.values_mut() {
        intervals.sort_by_key(|interval| interval.lo);
        let mut latest = WallTime(i64::MIN);
        for interval in intervals {
            latest = latest.max(interval.hi);
            interval.hi = latest;
        }
    }
    for change in changes {
        let overlaps = |others: &Vec<Interval>| {
            let started = others.partition_point(|other| other.lo <= change.interval.hi);
            started.checked_sub(1).and_then(|last| others.get(last)).is_some_and(|other| other.hi >= change.interval.lo)
        };
        change.concurrent = by_source.iter().any(|(source, others)| *source != change.source && overlaps(others));
    }
}
