//! Fingerprints of all records that a suspect change deleted or overwrote. A sample would miss a few unrepaired records
//! among thousands.

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::KeyPlan;

use super::CachedClass;
use super::count::Count;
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
    /// The records of a measure whose sample lacks some, if all are known and fit into what is left of the limit.
    pub(super) fn of(measure: &Measure, count: &Count, room: &mut u64) -> Option<Self> {
        let is_complete = count.fingerprints.len() as u64 == count.records;
        *room = room.checked_sub(count.records).filter(|_| is_complete && count.records > count.keys.len() as u64)?;
        let mut fingerprints = count.fingerprints.clone();
        fingerprints.sort_unstable();
        Some(Self { field: measure.field().cloned(), fingerprints })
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
        Some(fingerprint(ids, class, self.field.as_ref(), ids.border(u8::MAX, &key), record))
    }
}

/// The fingerprint of a record, given the digest of its key.
pub(super) fn fingerprint(
    ids: &IdFunctions,
    class: &CachedClass<'_>,
    field: Option<&FieldName>,
    key_digest: u64,
    record: &[u8],
) -> u64 {
    key_digest ^ field.map_or(0, |field| field.digest(ids, class, record))
}
