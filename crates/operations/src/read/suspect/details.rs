//! Reads what made a snapshot suspect, and writes the commands that revert it.

use crate::installation::write_login;
use crate::read::events;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_backup::capture::comparison::{Anomaly, AnomalyKind, Comparison};
use strongroom_backup::repair::partial::has_table_definitions;
use strongroom_backup::snapshot::masking::is_masked;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{JournalCheck, ManifestBody};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::authors;
use crate::Client;
use crate::read::reader::SnapshotReader;
use crate::read::upload_route::UploadRoute;

/// The most anomalies in one message.
const ANOMALIES_SHOWN: usize = 8;
/// Events are named only among this many changes, so that `status` stays quick.
const NAMED_CHANGES_MAX: u64 = 100_000;
/// The engine that has no partial restores.
const FILES_ENGINE: &str = "files";

/// The unusual changes in one snapshot.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct SuspectChange {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// One sentence for each, such as "IP addresses: 180 of 180 deleted, by user sync".
    pub descriptions: Vec<String>,
    /// The largest events behind them, such as "site Albany deleted, with 180 parts".
    #[doc(hidden)]
    pub events: Vec<String>,
    /// The shell commands that revert them.
    pub revert_commands: Vec<String>,
    /// Whether those commands only write files, which the user loads with the product's upload wizard.
    pub needs_upload: bool,
    /// Whether some of the damage can't be reverted, and needs a restore.
    pub needs_restore: bool,
    /// Whether data has stopped changing.
    pub is_stale: bool,
    /// Whether recently restored records are damaged again.
    pub is_damaged_again: bool,
    /// Whether a usable journal precedes the snapshot.
    pub has_journal: bool,
    /// The last recovery point before the gap in which that journal ends, as after a dropped table.
    pub before_gap: Option<WallTime>,
}

impl SuspectChange {
    fn read(client: &Client, reader: &SnapshotReader, snapshot: SnapshotId) -> Result<Self, Failure> {
        let manifests = reader.manifests();
        let manifest = manifests.select(&snapshot.to_string())?;
        let body = reader.decryptor().body(manifest)?;
        let comparison = Comparison::of(&body).unwrap_or_default();
        let shown = comparison.anomalies.get(..ANOMALIES_SHOWN).unwrap_or(&comparison.anomalies);
        // The finding stands without its users.
        let users = comparison.previous.and_then(|previous| authors::phrases(reader, [previous, snapshot], shown).ok());
        let mut users = users.unwrap_or_default().into_iter();
        let describe = |anomaly: &Anomaly| format!("{anomaly}{}", users.next().unwrap_or_default());
        let has_changes = comparison.anomalies.iter().any(|it| it.suspicion().is_some());
        let source = manifests.name(manifest.head().source);
        let target = || write_login::target_words(client, &source);
        let command = || format!("strongroom revert {} --suspect --to {}", text::short(snapshot), target());
        let is_small = comparison.added + comparison.changed + comparison.removed <= NAMED_CHANGES_MAX;
        let has_titles = has_changes && is_small && !Comparison::is_unconnected(&body);
        let events = comparison.previous.filter(|_| has_titles).and_then(|it| titles(reader, [it, snapshot]).ok());
        let can_revert = body.engine != FILES_ENGINE && !is_masked(&body);
        let upload = UploadRoute::of(client, &body.engine);
        let journal = body.journal().filter(|it| it.until.is_some() && !matches!(it.check, JournalCheck::Failed(_)));
        let before_gap = journal.as_ref().and_then(|it| it.gap.as_ref().and(it.until));
        let from = before_gap.map(|time| format!("{source} --at {time}")).or(comparison.previous.map(text::short));
        let previous = || reader.decryptor().body(manifests.select(&comparison.previous?.to_string()).ok()?).ok();
        let empty = || previous().map_or_default(|previous| dropped_empty_tables(&previous, &body));
        let undrop = undrop_options(&comparison, empty).zip(from).filter(|_| has_table_definitions(&body));
        let undrop = undrop.map(|(options, from)| format!("strongroom restore {from} {options} --to {}", target()));
        let has_undrop = undrop.is_some() && can_revert;
        let revert_commands: Vec<String> = match upload {
            _ if !can_revert => Vec::new(),
            Some(route) => export_commands(route, &comparison, snapshot),
            None => undrop.into_iter().chain(has_changes.then(command)).collect(),
        };
        let is_beyond_revert = |it: &Anomaly| {
            it.kind == AnomalyKind::Dropped && !has_undrop
                || (revert_commands.is_empty() && !matches!(it.kind, AnomalyKind::Stale | AnomalyKind::DamagedAgain))
        };
        Ok(Self {
            snapshot,
            events: events.unwrap_or_default(),
            has_journal: journal.is_some(),
            before_gap,
            descriptions: comparison.anomalies.iter().map(describe).collect(),
            needs_upload: upload.is_some(),
            needs_restore: upload.is_none() && comparison.anomalies.iter().any(is_beyond_revert),
            is_stale: comparison.anomalies.iter().any(|it| it.kind == AnomalyKind::Stale),
            is_damaged_again: comparison.anomalies.iter().any(|it| it.kind == AnomalyKind::DamagedAgain),
            revert_commands,
        })
    }

    /// The events and the first descriptions, on one line.
    pub fn summary(&self) -> String {
        [self.events.as_slice(), &[abridged(&self.descriptions)]].concat().join("; ")
    }
}

/// The options of `restore` that bring back the dropped tables and columns.
fn undrop_options(comparison: &Comparison, empty_tables: impl FnOnce() -> Vec<String>) -> Option<String> {
    let option = |it: &Anomaly| match &it.field {
        Some(column) => format!("--field {}", text::quoted(&format!("{}.{column}", it.class))),
        None => format!("--class {}", text::quoted(&it.class)),
    };
    let dropped = comparison.anomalies.iter().filter(|it| it.kind == AnomalyKind::Dropped);
    let mut options: Vec<String> = dropped.clone().map(option).collect();
    if dropped.clone().any(|it| it.field.is_none()) {
        options.extend(empty_tables().iter().map(|it| format!("--class {}", text::quoted(it))));
    }
    (!options.is_empty()).then(|| options.join(" "))
}

/// The empty tables that are gone, such as partitions. There are none if a table is new, because one may be renamed.
fn dropped_empty_tables(old: &ManifestBody, new: &ManifestBody) -> Vec<String> {
    let [before, after] = [old, new].map(|body| body.classes.iter().map(|it| &it.name).collect::<BTreeSet<_>>());
    let is_dropped = |name| after.is_subset(&before) && !after.contains(name);
    old.classes
        .iter()
        .filter(|it| it.captured && it.records == 0 && is_dropped(&it.name))
        .map(|it| it.name.clone())
        .collect()
}

fn titles(reader: &SnapshotReader, ends: [SnapshotId; 2]) -> Result<Vec<String>, Failure> {
    let manifests = reader.manifests();
    let [before, after] = ends.map(|id| reader.decryptor().snapshot(manifests, manifests.select(&id.to_string())?));
    let (before, after) = (before?, after?);
    Ok(events::suspect_titles(&events::between(reader, [&before, &after], &Progress::default())?, &after))
}

/// The commands that export the damaged records as they were before a snapshot.
fn export_commands(route: UploadRoute, comparison: &Comparison, snapshot: SnapshotId) -> Vec<String> {
    let Some(previous) = comparison.previous else { return Vec::new() };
    let against = text::short(snapshot);
    let mut files: BTreeMap<(&str, &str), BTreeSet<[&str; 2]>> = BTreeMap::new();
    for Anomaly { kind, class, field, .. } in &comparison.anomalies {
        let (template, column) = match (kind, field) {
            (AnomalyKind::Emptied | AnomalyKind::Deleted | AnomalyKind::Replaced, _) | (AnomalyKind::Dropped, None) => {
                ("create", None)
            }
            (_, Some(field)) => ("update", field.split('.').next()),
            _ => continue,
        };
        let options = files.entry((class, template)).or_default();
        options.extend((*kind != AnomalyKind::Dropped).then_some(["--against", against.as_str()]));
        options.extend(column.map(|column| ["--field", column]));
    }
    let command = |((class, template), options): ((&str, &str), BTreeSet<[&str; 2]>)| {
        let mut words = vec!["--class", class, "--template", template];
        words.extend(options.into_iter().flatten());
        route.command(previous, &words, &format!("{class}-{template}"))
    };
    files.into_iter().map(command).collect()
}

/// Describes snapshots of one source. It needs the key.
pub fn changes(client: &Client, snapshots: &[SnapshotId]) -> Result<Vec<SuspectChange>, Failure> {
    let Some(first) = snapshots.first() else { return Ok(Vec::new()) };
    let reader = SnapshotReader::open(&first.to_string(), client)?;
    snapshots.iter().map(|snapshot| SuspectChange::read(client, &reader, *snapshot)).collect()
}

pub(super) fn abridged(descriptions: &[String]) -> String {
    match descriptions.split_at_checked(ANOMALIES_SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{}; and {} more", shown.join("; "), rest.len()),
        _ => descriptions.join("; "),
    }
}
