//! Lists erasures, each with the time until which its data is stored.

use serde::Serialize;
use strongroom_backup::snapshot::erasure::{ErasedRecord, Erasure};
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_retention::erasures::ErasureEntry;
use strongroom_retention::forecast::{Unbounded, stored_until};

use crate::Client;
use crate::govern::retention::Subject;
use crate::installation::coordinator::depots::depots;
use crate::installation::coordinator::{Coordinator, rows};
use crate::read::erasure_cache::{self, SearchProgress};
use crate::read::reader::SnapshotReader;

/// An erasure.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct ErasureLine {
    /// Its id.
    pub erasure: String,
    /// The source's name.
    pub source: String,
    /// The source's id.
    pub source_id: SourceId,
    /// When it was added.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub added: WallTime,
    /// Its records, each as `CLASS:KEY`; empty without a key.
    pub records: Vec<String>,
    /// Why it was added; null without a key.
    pub reason: Option<String>,
    /// Whether the data is still stored.
    #[schemars(extend("enum" = ["in_source", "expires", "held", "indefinite", "expired", "unknown"]))]
    pub state: &'static str,
    /// The same in words.
    pub status: String,
    /// The latest time at which the last copy leaves the depots, if backups continue as scheduled.
    #[serde(serialize_with = "text::time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub expires: Option<WallTime>,
    /// The number of legal holds, which keep the stored data, still masked.
    pub holds: u64,
    /// The depots that have not confirmed the source's latest erasures and deletions.
    pub pending_depots: Vec<String>,
    #[serde(skip)]
    copies: Copies,
}

/// What keeps copies of a source for longer than its retention says.
#[derive(Clone, Default)]
struct Copies {
    /// The longest deletion delay of its depots.
    delay_ms: u64,
    /// A former agent that may still have its cache.
    former_agent: Option<String>,
}

impl Copies {
    fn of(coordinator: &mut Coordinator, source: SourceId) -> Result<Self, Failure> {
        let delay_ms = coordinator.deletion_delay_ms(&source.to_string())?;
        Ok(Self {
            delay_ms,
            former_agent: coordinator.former_agents()?.into_iter().find(|it| it.source == source).map(|it| it.name),
        })
    }
}

/// The names of the depots that are not lost, and have not carried out a source's current order.
pub(super) fn unconfirmed_depots(coordinator: &mut Coordinator, source: SourceId) -> Result<Vec<String>, Failure> {
    let state = coordinator.retention(&source.to_string())?;
    let has_confirmed = |id: &str| {
        let mut reports = state.reports.iter().filter(|(depot, ..)| depot.to_string() == id);
        reports.any(|(_, it, _)| it.version == state.deletions.version && it.failure.is_none())
    };
    let all = depots(coordinator)?.into_iter();
    Ok(all.filter(|it| it.state != "lost" && !has_confirmed(&it.depot)).map(|it| it.name).collect())
}

/// Those of them that hold snapshots of it.
pub(super) fn pending_depots(coordinator: &mut Coordinator, source: SourceId) -> Result<Vec<String>, Failure> {
    let mut names = unconfirmed_depots(coordinator, source)?;
    let newest = coordinator.newest_snapshot(&source.to_string())?;
    if !names.iter().all(|name| newest.as_ref().is_some_and(|it| rows::is_in(it, name))) {
        let snapshots = coordinator.snapshots(&source.to_string())?;
        names.retain(|name| snapshots.iter().any(|it| rows::is_in(it, name)));
    }
    Ok(names)
}

/// The erasures of one source, or of all. Without a key, only their ids and times are known.
pub fn list(client: &Client, source: Option<&str>) -> Result<Vec<ErasureLine>, Failure> {
    let (mut coordinator, mut sources, mut lines) = (Coordinator::look(client)?, Vec::new(), Vec::new());
    for row in coordinator.source_rows(source)? {
        let list = coordinator.erasures(&row)?;
        if list.active().next().is_some() {
            erasure_cache::remember(client, rows::name(&row), &list);
            let subject = coordinator.subject(&row)?;
            let copies = Copies::of(&mut coordinator, subject.state.source)?;
            sources.push((pending_depots(&mut coordinator, subject.state.source)?, copies, subject, list));
        }
    }
    drop(coordinator);
    for (pending, copies, subject, list) in &sources {
        let mut own: Vec<ErasureLine> =
            list.active().map(|entry| ErasureLine::new(subject, entry, pending, copies)).collect();
        if subject.history.is_empty() {
            for line in &mut own {
                line.forecast(subject, 0);
            }
        } else if let Err(failure) = complete(client, subject, &mut own) {
            client.warn(format!("the erasures of {} can't be examined: {}", subject.name, failure.chain().join(": ")));
        }
        own.sort_by_key(|line| line.added);
        lines.append(&mut own);
    }
    Ok(lines)
}

/// Decrypts the entries, and finds the last snapshot that has the data of each.
fn complete(client: &Client, subject: &Subject, lines: &mut [ErasureLine]) -> Result<(), Failure> {
    let source = subject.state.source;
    let reader = SnapshotReader::open(&format!("{source}@latest"), client)?;
    let (ids, erasures) = (reader.decryptor().ids(source)?, reader.decryptor().erasures(reader.manifests(), source)?);
    let (saved, mut progress, mut decrypted) = (erasure_cache::progress(client, source), Vec::new(), Vec::new());
    for line in lines {
        let id = u64::from_str_radix(&line.erasure, 16).ok();
        let Some(entry) = erasures.active().find(|it| Some(it.id) == id) else { continue };
        let Erasure { reason, records, .. } = Erasure::decrypt(&ids, entry)?;
        let (erasure, changed, last) = (entry.id, entry.changed, records.iter().map(|it| it.last).max().unwrap_or(0));
        let start = SearchProgress { erasure, changed, last_seen: last, examined: last, snapshot: None };
        let earlier = saved.iter().find(|it| (it.erasure, it.changed) == (erasure, changed) && is_valid(it, subject));
        progress.push(earlier.copied().unwrap_or(start));
        (line.records, line.reason) = (records.iter().map(ErasedRecord::selector).collect(), Some(reason));
        decrypted.push(line);
    }
    if search(&reader, subject, &mut progress)? {
        erasure_cache::save_progress(client, source, &progress);
    }
    let newest = reader.manifests().uncollected(source).pop();
    for (line, SearchProgress { last_seen, .. }) in decrypted.into_iter().zip(progress) {
        if Some(last_seen) >= newest && !subject.state.expiry.is_removed {
            (line.state, line.status) = ("in_source", "the source still has the data".to_owned());
        } else {
            line.forecast(subject, last_seen);
        }
    }
    Ok(())
}

/// Whether the snapshot at which an earlier search ended is part of today's history.
fn is_valid(progress: &SearchProgress, subject: &Subject) -> bool {
    subject.state.deletions.collected.contains(progress.examined)
        || subject.history.iter().rev().any(|it| Some(it.snapshot) == progress.snapshot)
}

/// Examines the snapshots that no earlier search has covered. Returns `false` if the depot lacks one of them.
fn search(reader: &SnapshotReader, subject: &Subject, progress: &mut [SearchProgress]) -> Result<bool, Failure> {
    let (manifests, decryptor, source) = (reader.manifests(), reader.decryptor(), subject.state.source);
    let (eraser, stored) = (decryptor.eraser(manifests, source)?, manifests.uncollected(source));
    let is_needed = |it: &SearchProgress, sequence: u64| it.examined.max(it.last_seen) < sequence;
    let (mut root, mut is_complete) = (None, true);
    for &sequence in stored.iter().rev() {
        if !progress.iter().any(|it| is_needed(it, sequence)) {
            break;
        }
        let Some(manifest) = manifests.with_sequence(source, sequence)? else {
            is_complete = false;
            continue;
        };
        if root.replace(manifest.head().root) == Some(manifest.head().root) {
            continue;
        }
        tracing::info!(sequence, "searching a snapshot for erased records");
        let snapshot = decryptor.stored_snapshot(manifests, manifest)?;
        let what = || format!("can't read snapshot {}", text::short(manifest.head().snapshot));
        let present = eraser.present_in(&snapshot.view()?, sequence).attempt(what)?;
        for it in progress.iter_mut().filter(|it| present.contains(&it.erasure)) {
            it.last_seen = it.last_seen.max(sequence);
        }
    }
    let mut absent = subject.history.iter().filter(|it| stored.binary_search(&it.sequence).is_err());
    is_complete &= !absent.any(|entry| progress.iter().any(|it| is_needed(it, entry.sequence)));
    if let Some(newest) = subject.history.last() {
        for it in progress {
            (it.examined, it.snapshot) = (newest.sequence, Some(newest.snapshot));
        }
    }
    Ok(is_complete)
}

impl ErasureLine {
    fn new(subject: &Subject, entry: &ErasureEntry, pending_depots: &[String], copies: &Copies) -> Self {
        Self {
            erasure: format!("{:016x}", entry.id),
            source: subject.name.clone(),
            source_id: subject.state.source,
            added: entry.changed,
            records: Vec::new(),
            reason: None,
            state: "unknown",
            status: "unknown".to_owned(),
            expires: None,
            holds: subject.state.holds.len() as u64,
            pending_depots: pending_depots.to_vec(),
            copies: copies.clone(),
        }
    }

    /// Sets the state of data that is in no snapshot after the one with this sequence number.
    fn forecast(&mut self, Subject { state, history, suspects, .. }: &Subject, sequence: u64) {
        // The next snapshot stores the journal in which the record was deleted.
        let sequence = sequence + u64::from(state.policy.as_ref().is_some_and(BackupPolicy::is_continuous));
        let locked = state.reports.iter().filter_map(|(_, report, _)| report.locked_until).max();
        let is_stored = history.first().is_some_and(|oldest| oldest.sequence <= sequence);
        let delayed = |time| strongroom_retention::later(time, self.copies.delay_ms);
        let until =
            is_stored.then(|| stored_until(state, history, sequence).map(delayed)).transpose().map(|it| it.max(locked));
        // A retained snapshot keeps the packs of all earlier ones in its chain.
        let chain_end =
            history.iter().find(|it| it.is_full && it.sequence > sequence).map_or(u64::MAX, |it| it.sequence);
        let is_suspect = !suspects.state.open().is_empty() && suspects.state.kept().numbers().any(|it| it < chain_end);
        let obstacle = match &self.copies.former_agent {
            Some(agent) => Some(format!("the former agent {agent} may still have it in its cache")),
            None => {
                (is_stored && is_suspect).then(|| "an open suspect finding keeps a snapshot with the data".to_owned())
            }
        };
        let indefinite = |why: &str| ("indefinite", format!("no expiry date: {why}"));
        let rules = state.policy.as_ref().map_or_default(crate::govern::policy::format::keep);
        let delay = if self.copies.delay_ms > 0 { " and a depot's deletion delay" } else { "" };
        let cause = |time| {
            if locked == Some(time) {
                "a deletion delay or an Object Lock".to_owned()
            } else {
                format!("the retention ({rules}){delay}")
            }
        };
        self.expires = until.ok().flatten().filter(|_| obstacle.is_none());
        (self.state, self.status) = match until {
            Ok(_) if obstacle.is_some() => indefinite(&obstacle.unwrap_or_default()),
            Ok(Some(time)) => {
                ("expires", format!("the last stored copy expires by {} under {}", text::time(time), cause(time)))
            }
            Ok(None) if self.pending_depots.is_empty() => ("expired", "no stored copy is left".to_owned()),
            Ok(None) => indefinite("a depot has not confirmed the deletion"),
            Err(Unbounded::Held) => ("held", "no expiry date: the source is under a legal hold".to_owned()),
            Err(Unbounded::Inactive) => indefinite("the source's retention is inactive"),
            Err(Unbounded::Paused) => indefinite("the source's deletions are paused"),
            Err(Unbounded::NoPeriod) if !state.expiry.is_removed => indefinite("no backup displaces imported dumps"),
            Err(Unbounded::NoPeriod) => indefinite("the source was removed, and `last` keeps its snapshots"),
        };
    }
}
