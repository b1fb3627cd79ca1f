//! Fingerprints of all records that a suspect change deleted or overwrote. A sample would miss a few unrepaired records
//! among thousands.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::KeyPlan;

use super::CachedClass;
use super::count::{ClassPair, Count};
use super::history::Measure;
use super::values::FieldName;
use crate::snapshot::view::ViewError;

/// The most fingerprints that are kept for a source.
pub(super) const FINGERPRINTS_MAX: u64 = 1_000_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DamagedRecords {
    /// The overwritten field; `None` if the records were deleted.
    field: Option<FieldName>,
    /// Of each record's key and bad value, sorted.
    fingerprints: Vec<u64>,
}

impl DamagedRecords {
    /// Lists the records of each measure whose sample lacks some, within the limit.
    pub(super) fn collect<'m>(
        pair: &ClassPair<'_>,
        measures: impl Iterator<Item = (&'m Measure, &'m Count)>,
    ) -> Result<BTreeMap<Measure, Self>, ViewError> {
        let (mut all, mut total) = (BTreeMap::new(), 0);
        let Some(plan) = KeyPlan::new(pair.old.schema()) else { return Ok(all) };
        for (measure, count) in measures.filter(|(measure, _)| **measure != Measure::Added) {
            if count.records > count.keys.len() as u64 && total + count.records <= FINGERPRINTS_MAX {
                total += count.records;
                all.insert(measure.clone(), Self { field: measure.field().cloned(), fingerprints: Vec::new() });
            }
        }
        if !all.is_empty() {
            pair.for_each_change(|measure, record| {
                if let Some(damaged) = all.get_mut(measure) {
                    let fingerprint = damaged.fingerprint(pair.ids, pair.new.unwrap_or(pair.old), &plan, record);
                    damaged.fingerprints.extend(fingerprint);
                }
            })?;
        }
        for damaged in all.values_mut() {
            damaged.fingerprints.sort_unstable();
        }
        Ok(all)
    }

    pub(super) fn forget(&mut self, ids: &IdFunctions, class: &CachedClass<'_>, record: &[u8]) {
        let fingerprint = KeyPlan::new(class.schema()).and_then(|plan| self.fingerprint(ids, class, &plan, record));
        if let Some(at) = fingerprint.and_then(|it| self.fingerprints.binary_search(&it).ok()) {
            self.fingerprints.remove(at);
        }
    }

    pub(super) const fn count(&self) -> u64 {
        self.fingerprints.len() as u64
    }

    /// How many are still missing, or still have their bad value. Reads the whole class.
    pub(super) fn remaining(&self, ids: &IdFunctions, class: &CachedClass<'_>) -> Result<u64, ViewError> {
        let Some(plan) = KeyPlan::new(class.schema()) else { return Ok(self.count()) };
        let mut found = 0;
        class.for_each_leaf(|leaf| {
            let fingerprints = (0..leaf.len()).filter_map(|at| self.fingerprint(ids, class, &plan, leaf.record(at)));
            found += fingerprints.filter(|it| self.fingerprints.binary_search(it).is_ok()).count() as u64;
            Ok::<_, ViewError>(())
        })?;
        Ok(if self.field.is_some() { found } else { self.count().saturating_sub(found) })
    }

    fn fingerprint(&self, ids: &IdFunctions, class: &CachedClass<'_>, plan: &KeyPlan, record: &[u8]) -> Option<u64> {
        let mut key = Vec::new();
        plan.key_of(record, &mut key).ok()?;
        Some(ids.border(u8::MAX, &key) ^ self.field.as_ref().map_or(0, |field| field.digest(ids, class, record)))
    }
}
