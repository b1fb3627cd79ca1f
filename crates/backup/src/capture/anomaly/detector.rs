//! Runs all checks for one backup, and updates the open findings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_connector::source::{Finding, Severity};
use strongroom_core::digest::IdFunctions;
use strongroom_core::manifest::{ClassEntry, ManifestBody};
use strongroom_core::profile::Span;
use strongroom_core::time::WallTime;

use super::class::ClassCheck;
use super::connected::revise;
use super::count::ClassPair;
use super::drops::{dropped_columns, is_upgrade};
use super::history::{History, Measure, Period};
use super::judge::{Judge, Judgement};
use super::references::BrokenReferences;
use super::restored::{Mark, RestoreWatch, damaged};
use super::rules::{ClassRules, PROFILE_RECORDS_MIN};
use super::stale::Activity;
use super::state::{DetectionState, Evidence, OpenFinding, samples};
use super::threshold::{Check, Coverage, Limit, Threshold};
use super::{CachedClass, CachedSnapshot};
use crate::capture::checkpoint::{Checkpoint, CheckpointClass};
use crate::capture::comparison::{Anomaly, AnomalyKind, Comparison};
use crate::repair::partial::has_table_definitions;
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::profile::{AppliedProfile, OmittedColumns};
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::Counters;
use crate::snapshot::view::{KnownChanges, ViewError};

/// What detection needs from outside the backup engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Detection {
    /// The source's own thresholds.
    pub thresholds: Vec<Threshold>,
    /// Sequence numbers of suspect snapshots that were accepted. Their changes become routine.
    pub accepted: Vec<u64>,
    /// Sequence numbers of findings that the coordinator has open. A repair that it missed is reported again.
    pub open: Vec<u64>,
    /// The restores into the source in the last week, oldest first.
    pub restores: Vec<RestoreWatch>,
}

impl Detection {
    /// Whether the thresholds turn all checks off.
    pub(crate) fn is_off(&self) -> bool {
        Threshold::disable_all(&self.thresholds)
    }
}

/// A capture that is not committed yet, and its predecessor.
pub(crate) struct Input<'a> {
    pub settings: &'a Detection,
    pub ids: &'a IdFunctions,
    pub now: WallTime,
    pub checkpoint: Option<&'a Checkpoint>,
    /// The cache, if it holds the new snapshot.
    pub cache: Option<&'a SnapshotCache>,
    /// The previous manifest, if the cache holds that snapshot too.
    pub old: Option<&'a ManifestBody>,
    pub new: &'a ManifestBody,
    /// The counters of the classes that were captured incrementally.
    pub captured: BTreeMap<&'a str, Counters>,
    pub profile: Option<&'a AppliedProfile>,
    pub spool: &'a Arc<SpillArea>,
    /// The changes that the capture has kept.
    pub known: &'a [KnownChanges],
}

#[derive(Default)]
pub(crate) struct Detected {
    pub comparison: Comparison,
    pub findings: Vec<Finding>,
    /// To be saved once the snapshot is committed.
    pub state: Option<DetectionState>,
    /// Whether the snapshot is suspect, and none of the events behind that has parts.
    pub is_unconnected: bool,
}

/// Compares a capture with its predecessor.
pub(crate) fn detect(input: &Input<'_>, state: Option<DetectionState>) -> Detected {
    let previous = input.checkpoint.map_or(0, |it| it.sequence);
    let mut state = state.filter(|it| it.sequence <= previous).unwrap_or_default();
    if state.sequence != previous {
        // Backups in between may have seen changes.
        state.activity.clear();
    }
    state.sequence = previous + 1;
    state.accept(&input.settings.accepted);
    let from = input.checkpoint.and_then(|it| it.finished).unwrap_or(input.now).min(input.now);
    let first = *state.first_backup.insert(state.first_backup.map_or(from, |first| first.min(from)));
    let period = Period { from, until: input.now, observed_us: from.0.saturating_sub(first.0), backups: state.backups };
    let is_new = |restore: &&RestoreWatch| state.restores.iter().all(|(id, _)| *id != restore.id);
    let restores: Vec<&RestoreWatch> = input.settings.restores.iter().filter(is_new).collect();
    state.restores.extend(restores.iter().map(|it| (it.id.clone(), BTreeSet::new())));
    let [old, new] = [input.old, Some(input.new)].map(|body| CachedSnapshot::new(input.cache?, input.ids, body?).ok());
    let new = new.map(|it| it.with_known(input.known));
    let is_compared = old.is_some() && new.is_some() && restores.iter().all(|it| !it.marks.is_empty());
    let mut detector = Detector {
        input,
        old: &by_name(old.as_ref().filter(|_| new.is_some())),
        new: &by_name(new.as_ref()),
        restores: &restores,
        period,
        finding: OpenFinding { sequence: state.sequence, period, counts: BTreeMap::new(), evidence: Vec::new() },
        state,
        comparison: Comparison { is_compared, ..Comparison::default() },
        warnings: Vec::new(),
        is_unconnected: false,
    };
    detector.check_classes();
    if let Some((old, new)) = old.as_ref().zip(new.as_ref()) {
        detector.revise_by_events([old, new]);
    }
    detector.check_staleness();
    detector.check_restored_records();
    detector.check_references(old.as_ref().zip(new.as_ref()));
    detector.close_repaired();
    detector.finish()
}

type Classes<'a> = BTreeMap<&'a str, CachedClass<'a>>;

fn by_name<'a>(snapshot: Option<&'a CachedSnapshot<'a>>) -> Classes<'a> {
    snapshot.into_iter().flat_map(CachedSnapshot::classes).map(|class| (class.name(), class)).collect()
}

impl Input<'_> {
    fn rules<'r>(&'r self, class: &'r str) -> ClassRules<'r> {
        let mut rules = ClassRules::new(class, self.profile, &self.settings.thresholds);
        // A change of the profile's `omit` is not a change of the data.
        rules
            .record
            .stamps
            .extend(self.old.into_iter().flat_map(|old| OmittedColumns::differing(old, self.new).names(class)));
        rules
    }

    /// A class as it was last captured, unless it was dropped since.
    fn before(&self, class: &str) -> Option<&CheckpointClass> {
        self.checkpoint.filter(|it| !it.gone.contains(class))?.classes.get(class)
    }

    fn has_changed(&self, class: &ClassEntry) -> bool {
        class.captured && self.before(&class.name).is_none_or(|before| before.root != class.root)
    }
}

struct Detector<'a> {
    input: &'a Input<'a>,
    old: &'a Classes<'a>,
    new: &'a Classes<'a>,
    /// The restores since the previous backup.
    restores: &'a [&'a RestoreWatch],
    period: Period,
    state: DetectionState,
    finding: OpenFinding,
    comparison: Comparison,
    warnings: Vec<Finding>,
    is_unconnected: bool,
}

impl Detector<'_> {
    fn report(&mut self, anomaly: Anomaly, evidence: Evidence) {
        let ClassRules { facts, record, .. } = self.input.rules(&anomaly.class);
        let [label, owner] = [facts.label, record.owner].map(|it| it.filter(|_| !anomaly.class.is_empty()));
        self.finding.evidence.push((anomaly.class.clone(), evidence));
        self.comparison.anomalies.push(Anomaly { label, owner, ..anomaly });
    }

    fn check_classes(&mut self) {
        let input = self.input;
        let Some(checkpoint) = input.checkpoint else { return };
        for entry in input.new.classes.iter().filter(|entry| input.has_changed(entry)) {
            self.check_class(&entry.name, entry.records);
        }
        let is_upgrade = input.old.is_some_and(|old| is_upgrade(old, input.new));
        let has_tables = has_table_definitions(input.new);
        for name in self.new.keys().filter(|_| has_tables && !is_upgrade) {
            self.check_columns(name);
        }
        let present: BTreeSet<&String> = input.new.classes.iter().map(|entry| &entry.name).collect();
        for name in checkpoint.classes.keys().filter(|it| !present.contains(it) && !checkpoint.left_out.contains(*it)) {
            if is_upgrade {
                self.comparison.removed += input.before(name).map_or(0, |before| before.records);
            } else if !self.is_renamed(name) {
                self.check_class(name, 0);
                if has_tables {
                    self.report_drop(name);
                }
            }
        }
    }

    /// Whether a restore since the previous backup wrote to a class. The undo of an undrop drops it on purpose.
    fn is_restored(&self, class: &str) -> bool {
        self.restores.iter().any(|restore| restore.wrote(self.input.ids, class))
    }

    /// Reports a dropped class that is too small for the thresholds.
    fn report_drop(&mut self, name: &str) {
        let Some(before) = self.input.before(name).filter(|before| before.records > 0) else { return };
        let is_checked = self.input.rules(name).counts_drop();
        if is_checked && !self.is_restored(name) && self.comparison.anomalies.iter().all(|it| it.class != name) {
            let anomaly = Anomaly::new(AnomalyKind::Dropped, name, before.records, before.records);
            self.report(anomaly, Evidence::Root(before.root));
        }
    }

    fn check_columns(&mut self, name: &str) {
        let (input, rules) = (self.input, self.input.rules(name));
        let Some((old, new)) = self.old.get(name).zip(self.new.get(name)) else { return };
        if !new.entry().captured || self.is_restored(name) {
            return;
        }
        match dropped_columns(input.ids, [old, new], input.new, &rules) {
            Ok(columns) => {
                for (anomaly, sample) in columns {
                    self.report(anomaly, Evidence::Records(sample));
                }
            }
            Err(error) => {
                let message = format!("its dropped columns were not checked: in the agent's cache, {error}");
                self.warnings.push(Finding::warning(name, message));
            }
        }
    }

    fn revise_by_events(&mut self, snapshots: [&CachedSnapshot<'_>; 2]) {
        let (input, classes) = (self.input, self.new);
        let is_explicit = |name: &str| {
            classes.get(name).is_some_and(|class| input.settings.thresholds.iter().any(|it| it.enables(class.schema())))
        };
        let (anomalies, evidence) = (&mut self.comparison.anomalies, &mut self.finding.evidence);
        match revise(snapshots, input.profile.map(AppliedProfile::profile), anomalies, evidence, &is_explicit) {
            Ok(is_unconnected) => self.is_unconnected = is_unconnected,
            Err(error) => {
                let message = format!("are not watched: in the agent's cache, {error}");
                self.warnings.push(Finding::warning("connected changes", message));
            }
        }
    }

    /// Whether a new class has the columns of a dropped one, and about as many records.
    fn is_renamed(&self, class: &str) -> bool {
        let Some(before) = self.input.before(class) else { return false };
        self.new.values().filter(|new| self.input.before(new.name()).is_none()).any(|new| {
            new.entry().records.abs_diff(before.records) <= before.records / 20
                && before.schema.columns.iter().all(|column| new.schema().column_named(&column.name).is_some())
        })
    }

    fn check_class(&mut self, name: &str, records: u64) {
        let input = self.input;
        // The first import into a class has nothing to be compared with.
        let Some(before) = input.before(name).filter(|before| before.records > 0) else {
            self.comparison.added += records;
            return;
        };
        let rules = input.rules(name);
        let captured = input.captured.get(name).copied();
        let mut totals = captured;
        if rules.is_checked(&before.schema) {
            match self.compare_records(&rules, captured) {
                Ok(Some(counted)) => totals = Some(counted),
                Ok(None) => self.compare_sizes(&rules, before, records),
                Err(error) => {
                    self.comparison.is_compared = false;
                    let message = format!("was not compared with the previous snapshot: in the agent's cache, {error}");
                    self.warnings.push(Finding::warning(name, message));
                    self.compare_sizes(&rules, before, records);
                }
            }
        }
        self.comparison.added += totals.map_or(records.saturating_sub(before.records), |it| it.added);
        self.comparison.removed += totals.map_or(before.records.saturating_sub(records), |it| it.removed);
        self.comparison.changed += totals.map_or(0, |it| it.changed);
    }

    /// Returns `None` if the cache lacks the old records, or the class has another key now.
    fn compare_records(
        &mut self,
        rules: &ClassRules<'_>,
        captured: Option<Counters>,
    ) -> Result<Option<Counters>, ViewError> {
        let (name, new, period) = (rules.class, self.new.get(rules.class), self.period);
        let Some(old) = self.old.get(name).filter(|old| new.is_none_or(|it| it.schema().key == old.schema().key))
        else {
            return Ok(None);
        };
        let mut history = self.state.history.get(name).cloned().unwrap_or_default();
        let added = new.iter().flat_map(|it| &it.schema().columns).filter(|it| old.schema().column(it.id).is_none());
        history.new_columns.extend(added.map(|column| (column.name.clone(), period.until)));
        let pair = ClassPair { ids: self.input.ids, old, new, rules, history: &history, period };
        let result = ClassCheck {
            pair,
            snapshots: [self.old, self.new],
            captured,
            restores: self.restores,
            open: samples(&self.state.open, name),
        }
        .run()?;
        let root = new.map(|new| new.entry().root);
        if self.state.evidence(name).any(|it| matches!(it, Evidence::Root(good) if Some(*good) == root)) {
            return Ok(Some(result.totals));
        }
        if result.anomalies.is_empty() {
            history.learn(&result.counts, period);
        } else {
            self.finding.counts.insert(name.to_owned(), result.counts);
        }
        self.state.history.insert(name.to_owned(), history);
        for (anomaly, sample) in result.anomalies {
            self.report(anomaly, Evidence::Records(sample));
        }
        Ok(Some(result.totals))
    }

    /// Without the old records, only a large loss is suspect: the history that would excuse a small one may be gone too.
    fn compare_sizes(&mut self, rules: &ClassRules<'_>, before: &CheckpointClass, records: u64) {
        let (name, lost, empty) = (rules.class, before.records.saturating_sub(records), History::default());
        let (measure, kind) = match records {
            0 if self.input.new.classes.iter().all(|it| it.name != name) => (Measure::Emptied, AnomalyKind::Dropped),
            0 => (Measure::Emptied, AnomalyKind::Emptied),
            _ => (Measure::Removed, AnomalyKind::Deleted),
        };
        let history = self.state.history.get(name).unwrap_or(&empty);
        let judge = Judge { rules, history, period: self.period, total: before.records };
        let is_large = judge.limit(&measure).is_some() || lost >= PROFILE_RECORDS_MIN && lost > records;
        if is_large && !self.is_restored(name) && judge.judge(&measure, lost) == Judgement::Suspect {
            self.finding.counts.insert(name.to_owned(), vec![(measure, lost)]);
            self.report(Anomaly::new(kind, name, lost, before.records), Evidence::Root(before.root));
        }
    }

    fn check_staleness(&mut self) {
        let (input, period) = (self.input, self.period);
        let outdated = input.profile.map_or_default(|profile| profile.stale(input.now));
        let classes = input.new.classes.iter().filter(|it| it.captured).map(|it| (&*it.name, input.has_changed(it)));
        let source = ("", classes.clone().any(|(_, has_changed)| has_changed));
        let mut known = std::mem::take(&mut self.state.activity);
        for (name, has_changed) in classes.chain([source]) {
            let own = Threshold::find(&input.settings.thresholds, Check::Stale, name, None);
            let own = own.filter(|(it, limit)| name.is_empty() || *it == Coverage::Class || *limit == Limit::Off);
            let facts = input.profile.and_then(|it| it.selection().class(name)).map(|it| &it.facts);
            let of_profile = facts.and_then(|it| it.stale_after).map(Span::micros);
            if own.is_none() && of_profile.is_none() && !name.is_empty() {
                continue;
            }
            let subject = input.profile.map(|it| it.called(name));
            let is_outdated = own.is_none()
                && outdated.iter().any(|it| it.severity == Severity::Warning && Some(&it.subject) == subject.as_ref());
            // A class that was stale from the start has no better snapshot to go back to.
            let mut activity = known.remove(name).unwrap_or(Activity::new(period.from, is_outdated));
            if has_changed {
                activity.record_change(period, self.state.evidence(name).any(|it| matches!(it, Evidence::Stale)));
            }
            let limit = match own {
                Some((_, Limit::Seconds(seconds))) => i64::try_from(seconds.saturating_mul(1_000_000)).ok(),
                None if name.is_empty() => activity.usual_limit(period),
                _ => None,
            };
            let exceeded = limit.filter(|it| activity.pause_us(input.now) > *it).or(of_profile.filter(|_| is_outdated));
            if exceeded.is_some() && !activity.is_stale && !self.restores.iter().any(|it| it.wrote(input.ids, name)) {
                let stale_after_ms = exceeded.map(|it| it.unsigned_abs() / 1000);
                self.report(
                    Anomaly { stale_after_ms, ..Anomaly::new(AnomalyKind::Stale, name, 0, 0) },
                    Evidence::Stale,
                );
            }
            activity.is_stale = exceeded.is_some();
            self.state.activity.insert(name.to_owned(), activity);
        }
    }

    fn check_restored_records(&mut self) {
        let (input, classes) = (self.input, self.new);
        for (name, class) in classes.iter().filter(|_| !input.settings.restores.is_empty()) {
            let is_due = input.has_changed(class.entry()) || !self.restores.is_empty();
            if is_due && let Err(error) = self.check_restored_class(class) {
                let message = format!("its restored records were not checked: in the agent's cache, {error}");
                self.warnings.push(Finding::warning(*name, message));
            }
        }
    }

    fn check_restored_class(&mut self, class: &CachedClass<'_>) -> Result<(), ViewError> {
        let (input, name) = (self.input, class.name());
        let (all, rules) = (&input.settings.restores, input.rules(name));
        let marks: Vec<Vec<Mark>> = all.iter().map(|restore| restore.records_of(input.ids, class.schema())).collect();
        if !rules.is_checked(class.schema()) {
            return Ok(());
        }
        let found = damaged(input.ids, class, &rules, &marks.concat())?;
        let mut again = Vec::new();
        for (at, (restore, marks)) in all.iter().zip(&marks).enumerate() {
            let Some((_, done)) = self.state.restores.iter_mut().find(|(id, _)| *id == restore.id) else { continue };
            let own: Vec<Mark> =
                marks.iter().copied().filter(|it| found.contains(it) && !done.contains(&it.key)).collect();
            done.extend(own.iter().map(|mark| mark.key));
            // A later restore may have brought the earlier state back on purpose.
            if !all.iter().skip(at + 1).any(|later| self.restores.contains(&later) && later.wrote(input.ids, name)) {
                again.extend(own);
            }
        }
        if !again.is_empty() {
            let records = |marks: &[Mark]| marks.iter().map(|mark| mark.key).collect::<BTreeSet<_>>().len() as u64;
            let anomaly = Anomaly::new(AnomalyKind::DamagedAgain, name, records(&again), records(&marks.concat()));
            self.report(anomaly, Evidence::Restored(again));
        }
        Ok(())
    }

    fn check_references(&mut self, snapshots: Option<(&CachedSnapshot<'_>, &CachedSnapshot<'_>)>) {
        let input = self.input;
        if input.settings.restores.is_empty() {
            return;
        }
        if input.settings.restores.len() == self.restores.len() {
            self.state.references = BrokenReferences::default();
        }
        let rules = input.profile.map_or_default(|it| it.profile().references.clone());
        let failure = match snapshots {
            Some((old, new)) if old.body().classes == new.body().classes => None,
            Some((old, new)) => {
                self.state.references.update(old, new, &rules, input.spool).err().map(|it| it.to_string())
            }
            None => input.checkpoint.map(|_| "the agent's cache lacks the previous snapshot".to_owned()),
        };
        let warning = |cause| Finding::warning("references", format!("were not checked after the restore: {cause}"));
        self.warnings.extend(failure.map(warning));
        self.warnings.extend(self.state.references.findings(&input.new.source_name));
        self.comparison.broken_references = self.state.references.total();
    }

    fn close_repaired(&mut self) {
        let missed = self.input.settings.open.iter().filter(|sequence| self.state.repaired.contains(sequence));
        self.comparison.repaired.extend(missed);
        let mut closed = Vec::new();
        for finding in std::mem::take(&mut self.state.open) {
            if finding.evidence.iter().all(|(class, evidence)| self.is_repaired(class, evidence, &closed)) {
                self.comparison.repaired.push(finding.sequence);
                self.state.repaired.push(finding.sequence);
                closed.push(finding);
            } else {
                self.comparison.open.push(finding.sequence);
                self.state.open.push(finding);
            }
        }
    }

    /// What can't be read is not known to be repaired.
    fn is_repaired(&self, name: &str, evidence: &Evidence, closed: &[OpenFinding]) -> bool {
        let ids = self.input.ids;
        match (evidence, self.new.get(name)) {
            (Evidence::Stale, _) => {
                self.state.activity.get(name).is_some_and(|activity| !activity.is_stale && activity.has_changed())
            }
            (_, None) => false,
            (Evidence::Root(root), Some(class)) => class.entry().root == *root,
            (Evidence::Records(sample), Some(class)) => {
                // A repair may take several restores, and one that was interrupted is not reported.
                let follows_restore = !self.restores.is_empty();
                let is_restored = follows_restore && self.input.settings.restores.iter().any(|it| it.wrote(ids, name));
                let contents = sample.contents.as_ref().filter(|_| follows_restore);
                contents.is_some_and(|it| it.are_back(ids, class).unwrap_or(false))
                    || sample.is_repaired(ids, class, &samples(closed, name), is_restored).unwrap_or(false)
            }
            (Evidence::Restored(marks), Some(class)) => {
                damaged(ids, class, &self.input.rules(name), marks).is_ok_and(|found| found.is_empty())
            }
        }
    }

    fn finish(mut self) -> Detected {
        for threshold in self.input.settings.thresholds.iter().filter(|_| !self.new.is_empty()) {
            if !self.new.values().any(|class| threshold.applies_to(class.schema())) {
                let message = "has no effect: it matches no class or column (a column takes only changed= and off)";
                self.warnings.push(Finding::warning(format!("threshold {threshold}"), message));
            }
        }
        if self.comparison.is_suspect() {
            self.comparison.previous = self.input.checkpoint.map(|it| it.snapshot);
            self.comparison.anomalies.sort_by_key(|it| (it.kind, std::cmp::Reverse(it.records)));
            self.state.open.push(self.finding);
        }
        self.state.backups += u64::from(self.comparison.is_compared);
        self.state.trim(self.input.now);
        Detected {
            comparison: self.comparison,
            findings: self.warnings,
            state: Some(self.state),
            is_unconnected: self.is_unconnected,
        }
    }
}
