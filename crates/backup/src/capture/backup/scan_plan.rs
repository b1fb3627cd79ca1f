//! Decides which classes a backup reads in full, and audits the shortcuts of the others.
//!
//! An audit computes the roots that the shortcuts lead to, then stores a full scan of the same view and compares. Files
//! may change between two readings, so their audit instead looks for records that changed under the same version.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges};
use strongroom_connector::log::CATALOG_KEY;
use strongroom_connector::source::{ConsistentView, Finding, SourceClass};
use strongroom_core::id::ClassRoot;
use strongroom_core::record::KeySpec;
use strongroom_core::time::WallTime;

use super::job::{BackupError, BackupJob, bases};
use super::scan_state::{ScanState, TrackedClass};
use crate::capture::chain::NewChain;
use crate::capture::checkpoint::Checkpoint;
use crate::capture::scan::{FULL_SCAN, FullScan, MODIFICATION_TIMES, MissedChanges, NAMES_MAX, Scan, ScanMode};
use crate::snapshot::masking::MASKED_SETTING;
use crate::snapshot::tree_builder::{
    CaptureJob, Captured, ClassScan, Reading, Shortcut, Shortcuts, committed_tree, try_shortcuts,
};

const CACHE_UNUSABLE: &str = "the agent's cache is missing, outdated or damaged";

/// What precedes a backup.
#[derive(Clone, Copy)]
pub(super) struct History<'a> {
    pub checkpoint: Option<&'a Checkpoint>,
    /// Whether the cache holds the checkpoint's snapshot.
    pub is_cached: bool,
    pub continues_chain: bool,
}

/// How one backup reads its classes, which are given by their positions in the view.
#[derive(Default)]
pub(super) struct ScanPlan {
    shortcuts: Shortcuts,
    /// Why all classes are read in full.
    reason: Option<&'static str>,
    class_reasons: BTreeMap<usize, String>,
    /// The audited classes with the roots that their shortcuts lead to, or `None` if only versions are checked.
    audited: BTreeMap<usize, Option<ClassRoot>>,
    /// `None` if the source tracks no changes.
    next: Option<NextState>,
}

struct NextState {
    state: ScanState,
    sequence: u64,
    now: WallTime,
    /// Whether an audit without differences closes the incident and starts a new interval.
    ends_interval: bool,
}

/// The result of a plan.
pub(super) struct Scanned {
    pub scan: Scan,
    pub findings: Vec<Finding>,
    /// To be saved once the snapshot is committed.
    pub state: Option<ScanState>,
}

impl ScanPlan {
    /// Plans a capture. For an audit, it also reads the changed rows.
    pub(super) fn new(
        job: &BackupJob<'_>,
        capture: &CaptureJob<'_>,
        history: History<'_>,
        mode: ScanMode,
    ) -> Result<Self, BackupError> {
        let Some(tracker) = capture.cut.tracker() else { return Ok(Self::default()) };
        let (now, previous) = (job.clock.wall(), history.checkpoint.and_then(|_| ScanState::load(job)));
        let state = next_state(capture, tracker, previous.as_ref(), now)?;
        let last_backup = history.checkpoint.and_then(|it| it.finished).unwrap_or(now);
        let is_due = is_audit_due(tracker.audit_interval(), state.audited, last_backup, now);
        let reason = match mode {
            ScanMode::Full => Some("it was requested"),
            ScanMode::AfterLostLog => Some("the journal was interrupted"),
            _ if !history.continues_chain => Some("a new chain starts"),
            _ if is_due => Some("the periodic audit is due"),
            ScanMode::Auto => state.missed.as_ref().map(|_| "a recent audit found missed changes"),
        };
        let mut plan = Self { reason, ..Self::default() };
        match baseline(history, previous.as_ref(), &state) {
            Err(reason) => plan.reason = Some(reason),
            // `backup --full` must work even if the shortcut fails.
            Ok(_) if job.new_chain == NewChain::Now && mode == ScanMode::Auto => {}
            Ok(previous) => {
                let bases = bases(capture.cut, history.checkpoint, true, job.sealing.entropy)?;
                let capture = CaptureJob { bases: &bases, ..*capture };
                plan.add_classes(&capture, tracker, previous)?;
                if reason.is_some() {
                    plan.start_audit(&capture)?;
                }
            }
        }
        let sequence = history.checkpoint.map_or(1, |it| it.sequence + 1);
        plan.next = Some(NextState { state, sequence, now, ends_interval: is_due || mode != ScanMode::Auto });
        Ok(plan)
    }

    pub(super) const fn shortcuts(&self) -> &Shortcuts {
        &self.shortcuts
    }

    fn add_classes(
        &mut self,
        job: &CaptureJob<'_>,
        tracker: &dyn ChangeTracker,
        previous: &ScanState,
    ) -> Result<(), BackupError> {
        for (at, class) in job.cut.classes().iter().enumerate().filter(|(_, class)| class.skipped.is_none()) {
            match shortcut(job, tracker, previous, at, class)? {
                Ok(shortcut) => self.shortcuts.extend([(at, shortcut)]),
                Err(reason) => self.class_reasons.extend([(at, reason)]),
            }
        }
        Ok(())
    }

    fn start_audit(&mut self, job: &CaptureJob<'_>) -> Result<(), BackupError> {
        let (changing, stable): (Shortcuts, Shortcuts) = std::mem::take(&mut self.shortcuts)
            .into_iter()
            .partition(|(_, it)| job.cut.facts().is_spread && matches!(it.reading, Reading::Versions(_)));
        self.audited.extend(changing.into_keys().map(|at| (at, None)));
        let tried = try_shortcuts(job, &stable)?.classes.into_iter().enumerate();
        self.audited.extend(tried.filter_map(|(at, outcome)| Some((at, Some(outcome?.root)))));
        Ok(())
    }

    /// Describes the finished capture. `is_by_time` is set if the source used [`ConsistentView::read_since`].
    pub(super) fn finish(mut self, view: &dyn ConsistentView, captured: &Captured, is_by_time: bool) -> Scanned {
        let records_read = captured.scans.values().map(|it| it.records_read).sum();
        let method = if is_by_time { MODIFICATION_TIMES } else { FULL_SCAN };
        let mut scan = Scan { method: method.to_owned(), records_read, ..Scan::default() };
        let Some((tracker, mut next)) = view.tracker().zip(self.next.take()) else {
            return Scanned { scan, findings: Vec::new(), state: None };
        };
        let mut missed = BTreeSet::new();
        for (at, class) in view.classes().iter().enumerate() {
            let (Some(read), name) = (captured.scans.get(&at), &class.schema.name) else { continue };
            next.state
                .classes
                .extend(read.tag.map(|tag| (name.clone(), TrackedClass { tag, stamp: tracker.stamp(at) })));
            if !read.is_shortcut && read.records_read > 0 {
                let reason = self.reason.or_else(|| self.class_reasons.get(&at).map(String::as_str));
                add_full_scan(
                    &mut scan.full_scans,
                    reason.unwrap_or("the changes did not match the agent's cache"),
                    name,
                );
            }
            if let Some(differs) = self.audit_result(at, read, captured) {
                scan.classes_audited += 1;
                missed.extend(differs.then(|| name.clone()));
            }
        }
        let findings = next.record_audit(missed, tracker.method());
        if captured.scans.values().any(|it| it.is_shortcut) {
            tracker.method().clone_into(&mut scan.method);
        } else {
            next.state.full_scan = next.sequence;
        }
        scan.missed.clone_from(&next.state.missed);
        Scanned { scan, findings, state: Some(next.state) }
    }

    /// Whether the shortcut differs from the full scan; `None` if they were not compared.
    fn audit_result(&self, class: usize, read: &ClassScan, captured: &Captured) -> Option<bool> {
        let outcome = captured.outcome.classes.get(class)?.as_ref()?;
        let by_version = outcome.incremental.then_some(read.has_unversioned_change);
        self.audited.get(&class)?.map(|root| root != outcome.root).or(by_version)
    }
}

impl NextState {
    /// Opens, extends or closes the incident, and returns a warning for each class with missed changes.
    fn record_audit(&mut self, mut classes: BTreeSet<String>, method: &str) -> Vec<Finding> {
        let state = &mut self.state;
        if classes.is_empty() {
            if self.ends_interval {
                (state.audited, state.missed) = (self.now, None);
            }
            return Vec::new();
        }
        let method = method.replace('_', " ");
        let message = format!("has changes that are not visible in the {method}; this snapshot contains them");
        let findings = classes.iter().map(|class| Finding::warning(class, &message)).collect();
        let (after_sequence, found_in_sequence) = (state.full_scan, self.sequence);
        let missed =
            state.missed.get_or_insert(MissedChanges { classes: Vec::new(), after_sequence, found_in_sequence });
        classes.extend(std::mem::take(&mut missed.classes));
        missed.classes.extend(classes);
        state.audited = self.now;
        findings
    }
}

/// Whether this backup is the one nearest to the end of the interval, so that a daily one which starts a little early
/// does not skip a daily audit. An audit in the future means that a clock was wrong.
fn is_audit_due(interval: Duration, audited: WallTime, last_backup: WallTime, now: WallTime) -> bool {
    let since = |then: WallTime| Duration::from_micros(now.0.abs_diff(then.0));
    now < audited || since(audited) + since(last_backup) / 2 >= interval
}

/// The state after this backup, without its classes.
fn next_state(
    job: &CaptureJob<'_>,
    tracker: &dyn ChangeTracker,
    previous: Option<&ScanState>,
    now: WallTime,
) -> Result<ScanState, BackupError> {
    let digest = |json: serde_json::Result<Vec<u8>>| json.map(|it| job.ids.blob(&it)).map_err(BackupError::Json);
    let facts = job.cut.facts();
    let settings =
        (env!("CARGO_PKG_VERSION"), tracker.method(), &facts.engine_version, &facts.database, &facts.settings);
    // Masking follows foreign keys, so the rules of one class depend on the schemas of the others.
    let schemas: Vec<_> = job.cut.classes().iter().filter(|it| it.skipped.is_none()).map(|it| &it.schema).collect();
    let profile = job.cut.profile().filter(|_| facts.settings.contains_key(MASKED_SETTING));
    Ok(ScanState {
        head: None,
        settings: digest(serde_json::to_vec(&settings))?,
        masking: profile
            .map(|it| digest(serde_json::to_vec(&(it.profile(), &it.profile().records, schemas))))
            .transpose()?,
        position: facts.position.clone().into_iter().filter(|(key, _)| key != CATALOG_KEY).collect(),
        classes: BTreeMap::new(),
        audited: previous.map_or(now, |it| it.audited),
        full_scan: previous.map_or(0, |it| it.full_scan),
        missed: previous.and_then(|it| it.missed.clone()),
    })
}

/// The state that shortcuts can start from, or why there is none.
fn baseline<'a>(
    history: History<'_>,
    previous: Option<&'a ScanState>,
    next: &ScanState,
) -> Result<&'a ScanState, &'static str> {
    let head = history.checkpoint.ok_or("this is the first backup")?.head_hash;
    if history.is_cached && previous.is_none() {
        return Err("the agent's cache has no change tracking data yet");
    }
    let previous = previous.filter(|it| history.is_cached && it.head == Some(head)).ok_or(CACHE_UNUSABLE)?;
    if previous.masking != next.masking {
        return Err("the masking rules or the masked schemas changed");
    }
    if previous.settings != next.settings {
        return Err("a version or a setting of the source or the agent changed");
    }
    Ok(previous)
}

/// The shortcut for a class, or why it has none.
fn shortcut(
    job: &CaptureJob<'_>,
    tracker: &dyn ChangeTracker,
    previous: &ScanState,
    at: usize,
    class: &SourceClass,
) -> Result<Result<Shortcut, String>, BackupError> {
    let read_all = |reason: &str| Ok(Err(reason.to_owned()));
    let Some((known, base)) = previous.classes.get(&class.schema.name).zip(job.bases.get(at)) else {
        return read_all("the class was missing, empty or incomplete at the previous backup");
    };
    if base.committed.is_none_or(|(_, schema)| schema != class.schema.digest(job.ids)) {
        return read_all("the schema changed");
    }
    if job.cut.tap(at).is_some() {
        return read_all("the profile inspects every row");
    }
    let changes = tracker.plan(at, &Baseline { position: &previous.position, stamp: &known.stamp })?;
    if let ClassChanges::ReadAll(reason) = &changes {
        return read_all(reason);
    }
    let tree = job.index.and_then(|index| committed_tree(index, job.ids, base));
    let Some(tree) = tree.filter(|it| it.tag == Some(known.tag)) else { return read_all(CACHE_UNUSABLE) };
    let reading = match changes {
        ClassChanges::ByVersion => Reading::versions(&tree, class.parts.min(job.lanes)),
        ClassChanges::Unchanged => Reading::Nothing,
        _ if class.schema.key == KeySpec::Keyless => return read_all("the changed rows have no key"),
        _ => Reading::Keys,
    };
    Ok(Ok(Shortcut { tree, reading }))
}

fn add_full_scan(groups: &mut Vec<FullScan>, reason: &str, class: &str) {
    let Some(group) = groups.iter_mut().find(|it| it.reason == reason) else {
        return groups.push(FullScan { reason: reason.to_owned(), count: 1, classes: vec![class.to_owned()] });
    };
    group.count += 1;
    group.classes.extend((group.count <= NAMES_MAX).then(|| class.to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_is_due_despite_early_starts_and_wrong_clocks() {
        let is_due = |hours: [i64; 3]| {
            let [audited, last_backup, now] = hours.map(|hour| WallTime(hour * 3_600_000_000));
            is_audit_due(Duration::from_hours(24), audited, last_backup, now)
        };
        assert_eq!([[0, 22, 23], [0, 23, 24], [0, 0, 22], [5, 5, 4]].map(is_due), [false, true, true, true]);
    }
}
