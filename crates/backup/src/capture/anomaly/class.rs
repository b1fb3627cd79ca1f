//! Finds the anomalies of one class: counts its changes, discounts repairs, restores and ordinary work, and judges the
//! rest.

use std::collections::BTreeMap;

use super::count::{ClassPair, Count, Counts};
use super::damage::{DamagedRecords, FINGERPRINTS_MAX};
use super::evidence::Sample;
use super::history::Measure;
use super::judge::{Judge, Judgement};
use super::ordinary::{OrdinaryWork, Snapshots};
use super::restored::RestoreWatch;
use super::values::FieldName;
use crate::capture::comparison::{Anomaly, AnomalyKind};
use crate::snapshot::tree_builder::Counters;
use crate::snapshot::view::ViewError;

/// Counts that are compared with a subset of the class, which may take a scan each.
const SUBSETS_MAX: usize = 8;

pub(super) struct ClassCheck<'a> {
    pub pair: ClassPair<'a>,
    pub snapshots: Snapshots<'a>,
    /// The exact numbers of records, if the capture was incremental.
    pub captured: Option<Counters>,
    /// The restores since the previous backup.
    pub restores: &'a [&'a RestoreWatch],
    /// The class's damage that is still unrepaired.
    pub open: Vec<&'a Sample>,
}

pub(super) struct ClassResult {
    pub totals: Counters,
    /// The counts that no repair or restore explains.
    pub counts: Vec<(Measure, u64)>,
    pub anomalies: Vec<(Anomaly, Sample)>,
}

type Numbers = BTreeMap<Measure, u64>;

impl ClassCheck<'_> {
    pub(super) fn run(&self) -> Result<ClassResult, ViewError> {
        let mut counts = self.pair.count(self.captured.is_some())?;
        if counts.step > 1 && self.needs_exact_counts(&counts)? {
            counts = self.pair.count(false)?;
        }
        let mut numbers = self.numbers(&counts);
        let ordinary = self.discount_ordinary(&counts, &mut numbers)?;
        let mut suspects = if counts.step == 1 { self.suspects(&numbers)? } else { Numbers::new() };
        if !suspects.is_empty() && !self.open.is_empty() {
            self.discount_repairs(&counts, &mut numbers)?;
            suspects = self.suspects(&numbers)?;
        }
        let (mut found, mut anomalies) = (Vec::new(), Vec::new());
        for (measure, total) in &suspects {
            let Some(kind) = self.kind(measure, &suspects, &numbers) else { continue };
            let measure = if *measure == Measure::Emptied { &Measure::Removed } else { measure };
            let Some(count) = counts.measures.get(measure) else { continue };
            found.push((self.anomaly(kind, measure, count, *total), measure, count));
        }
        let mut room = FINGERPRINTS_MAX;
        for (anomaly, measure, count) in found {
            let mut sample = Sample::take(&self.pair, anomaly.kind, measure, count)?;
            sample.population = DamagedRecords::of(measure, count, &mut room);
            anomalies.push((anomaly, sample));
        }
        let totals = self.captured.unwrap_or(counts.totals);
        Ok(ClassResult { totals, counts: numbers.into_iter().chain(ordinary).collect(), anomalies })
    }

    fn judge(&self) -> Judge<'_> {
        let ClassPair { old, rules, history, period, .. } = self.pair;
        Judge { rules, history, period, total: old.entry().records }
    }

    fn records_now(&self) -> u64 {
        self.pair.new.map_or(0, |new| new.entry().records)
    }

    /// Whether an estimate is near a limit, or the sample is too coarse to decide.
    fn needs_exact_counts(&self, counts: &Counts) -> Result<bool, ViewError> {
        let (judge, changed) = (self.judge(), self.captured.map_or(0, |it| it.changed));
        // The number of changed records for which the sample has about ten.
        let resolution = changed.min(10 * counts.step);
        let is_too_low = self.pair.old.schema().columns.iter().any(|column| {
            let measure = Measure::Changed(FieldName::new(&column.name, None));
            judge.limit(&measure).is_some() && judge.judge(&measure, resolution) == Judgement::Suspect
        });
        let mut numbers = self.numbers(counts);
        self.discount_ordinary(counts, &mut numbers)?;
        // If the sample has far fewer changes than chance explains, it skipped a run of them, in any field.
        let shortfall = changed.saturating_sub(counts.totals.changed * counts.step);
        let skipped = if shortfall > 3 * (changed * counts.step).isqrt() + changed / 16 { shortfall } else { 0 };
        for (measure, number) in &mut numbers {
            *number += *number / 4 + if measure.field().is_some() { skipped } else { 0 };
        }
        let may_hide_damage = judge.judge(&Measure::Blanked(FieldName::new("", None)), skipped) == Judgement::Suspect;
        Ok(is_too_low || may_hide_damage || !self.suspects(&numbers)?.is_empty())
    }

    /// The counts without what restores wrote.
    fn numbers(&self, counts: &Counts) -> Numbers {
        let ClassPair { ids, old, new, rules, .. } = self.pair;
        let (before, now) = (old.entry().records, self.records_now());
        let mut numbers: Numbers = counts.measures.iter().map(|(measure, it)| (measure.clone(), it.records)).collect();
        if let Some(captured) = self.captured.filter(|_| rules.record.history.is_none()) {
            numbers.extend([(Measure::Added, captured.added), (Measure::Removed, captured.removed)]);
        }
        // Without a key, a new stamp or column looks like a deletion and an insertion.
        let is_migrated = new.is_some_and(|new| new.entry().schema_digest != old.entry().schema_digest);
        let has_stamps = || old.schema().columns.iter().any(|column| !rules.counted(&column.name).is_data());
        if old.schema().is_keyless() && (is_migrated || has_stamps()) {
            numbers.insert(Measure::Added, now.saturating_sub(before));
            numbers.insert(Measure::Removed, before.saturating_sub(now));
        }
        if now == 0 {
            numbers.insert(Measure::Emptied, before);
        }
        for restore in self.restores {
            for (measure, number) in &mut numbers {
                *number = restore.unexplained(ids, old.entry(), now, measure, *number);
            }
        }
        numbers
    }

    /// Subtracts ordinary work from the numbers that reach a default threshold, and returns it by field.
    fn discount_ordinary(&self, counts: &Counts, numbers: &mut Numbers) -> Result<Numbers, ViewError> {
        let (judge, mut ordinary) = (self.judge(), Numbers::new());
        let Some(new) = self.pair.new else { return Ok(ordinary) };
        let work = OrdinaryWork { pair: &self.pair, new, snapshots: self.snapshots };
        for (measure, count) in counts.measures.iter().filter(|(measure, _)| judge.limit(measure).is_none()) {
            let Some(number) = numbers.get_mut(measure) else { continue };
            // Added and removed records are examined only after an exact count.
            if judge.judge(measure, *number) == Judgement::Routine || counts.step > 1 && measure.field().is_none() {
                continue;
            }
            let records = work.records(measure, count)?;
            if records == 0 {
                continue;
            }
            *number = count.records.saturating_sub(records).min(*number);
            if let Some(field) = measure.field() {
                ordinary.insert(Measure::Ordinary(field.clone()), records);
            } else if *measure == Measure::Removed && judge.limit(&Measure::Added).is_none() {
                numbers.entry(Measure::Added).and_modify(|added| *added = added.saturating_sub(records));
            }
        }
        Ok(ordinary)
    }

    fn discount_repairs(&self, counts: &Counts, numbers: &mut Numbers) -> Result<(), ViewError> {
        let mut repairs = Vec::new();
        for sample in &self.open {
            repairs.push((sample, sample.newly_repaired(&self.pair)?));
        }
        for (measure, number) in numbers {
            let repaired = repairs.iter().filter(|(sample, _)| sample.is_undone_by(measure)).map(|(_, it)| *it).sum();
            // A restore that was the repair must not be discounted twice.
            let counted = counts.measures.get(measure).map_or(*number, |count| count.records);
            *number = counted.saturating_sub(repaired).min(*number);
        }
        Ok(())
    }

    /// The suspect measures, each with the number of records that it was compared with.
    fn suspects(&self, numbers: &Numbers) -> Result<Numbers, ViewError> {
        let (judge, mut suspects, mut subsets) = (self.judge(), Numbers::new(), Vec::new());
        for (measure, number) in numbers {
            if matches!(measure, Measure::RemovedOfKind(_)) && suspects.contains_key(&Measure::Removed) {
                continue;
            }
            match (judge.judge(measure, *number), measure) {
                (Judgement::Routine, _) => {}
                (Judgement::Suspect, Measure::RemovedOfKind(_)) => subsets.push((judge.total, *number, measure)),
                (Judgement::Suspect, _) => suspects.extend([(measure.clone(), judge.total)]),
                (Judgement::SuspectAmong(most), _) => subsets.push((most, *number, measure)),
            }
        }
        subsets.sort_unstable_by(|a, b| b.cmp(a));
        for (most, number, measure) in subsets.into_iter().take(SUBSETS_MAX) {
            // A field that was mostly filled for the first time had no population to lose.
            let population = self.pair.population(measure, most)?.filter(|it| *it >= number / 2);
            suspects.extend(population.map(|it| (measure.clone(), it.max(number))));
        }
        Ok(suspects)
    }

    /// How a suspect measure is reported; `None` if another one covers it.
    fn kind(&self, measure: &Measure, suspects: &Numbers, numbers: &Numbers) -> Option<AnomalyKind> {
        let number = |measure: &Measure| numbers.get(measure).copied().unwrap_or(0);
        let has = |measure: &Measure| suspects.contains_key(measure);
        let routine = self.pair.history.expected(&Measure::Added, self.pair.period);
        let (added, removed) = (number(&Measure::Added), number(&Measure::Removed));
        let is_refilled = added.abs_diff(removed) <= added / 4 || added.saturating_sub(routine) >= removed;
        let is_replaced = has(&Measure::Removed) && is_refilled;
        let is_blanked = |field: &FieldName| {
            let (blanked, changed) = (Measure::Blanked(field.clone()), Measure::Changed(field.clone()));
            has(&blanked) && (!has(&changed) || number(&blanked) * 5 >= number(&changed) * 4)
        };
        match measure {
            Measure::Emptied if self.pair.new.is_none() => Some(AnomalyKind::Dropped),
            Measure::Emptied => Some(AnomalyKind::Emptied),
            _ if has(&Measure::Emptied) => None,
            Measure::Removed if is_replaced => Some(AnomalyKind::Replaced),
            Measure::Removed | Measure::RemovedOfKind(_) => Some(AnomalyKind::Deleted),
            Measure::Added => (!is_replaced).then_some(AnomalyKind::Flood),
            Measure::SoftDeleted(_) => Some(AnomalyKind::SoftDeleted),
            Measure::Blanked(field) => is_blanked(field).then_some(AnomalyKind::Blanked),
            Measure::Changed(field) => (!is_blanked(field)).then_some(AnomalyKind::Overwritten),
            Measure::Ordinary(_) => None,
        }
    }

    fn anomaly(&self, kind: AnomalyKind, measure: &Measure, count: &Count, total: u64) -> Anomaly {
        let (rules, now) = (self.pair.rules, self.records_now());
        let filter = match (measure, &rules.record.kind_column) {
            (Measure::RemovedOfKind(value), Some(column)) => Some(format!("{column}={value}")),
            _ => None,
        };
        let records = match kind {
            AnomalyKind::Deleted if self.pair.old.schema().is_keyless() && filter.is_none() => {
                total.saturating_sub(now)
            }
            AnomalyKind::Flood if self.pair.old.schema().is_keyless() => now.saturating_sub(total),
            _ => count.records,
        };
        Anomaly {
            field: measure.field().map(FieldName::text),
            filter,
            ..Anomaly::new(kind, rules.class, records, total)
        }
    }
}
