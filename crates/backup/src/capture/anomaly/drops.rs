//! Finds dropped columns that had data, and tells an upgrade from an accident.

use std::collections::BTreeMap;

use strongroom_connector::generated::is_generated;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_core::digest::IdFunctions;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::record::{Column, KeyPlan, keyless_key};

use super::CachedClass;
use super::count::KEYS_MAX;
use super::evidence::Sample;
use super::rules::{ClassRules, Counted};
use super::values::{BLANK, FieldName};
use crate::capture::comparison::{Anomaly, AnomalyKind};
use crate::snapshot::profile::OmittedColumns;
use crate::snapshot::version_order::compare;
use crate::snapshot::view::ViewError;

/// Whether the application's version rose between two snapshots. Its migrations then drop what they no longer need.
pub(super) fn is_upgrade(old: &ManifestBody, new: &ManifestBody) -> bool {
    let (before, after) = (&old.application_versions, &new.application_versions);
    let rose = |(name, version): (&String, &String)| match before.get(name) {
        Some(earlier) => compare(earlier, version).is_lt(),
        // Some products name their only component after its version.
        None => before.len() == 1 && before.values().all(|earlier| compare(earlier, version).is_lt()),
    };
    after.iter().any(rose)
}

/// The columns of `old` that `new` lacks, unless they were empty.
pub(super) fn dropped_columns(
    ids: &IdFunctions,
    [old, new]: [&CachedClass<'_>; 2],
    body: &ManifestBody,
    rules: &ClassRules<'_>,
) -> Result<Vec<(Anomaly, Sample)>, ViewError> {
    let omitted = OmittedColumns::of(body);
    let is_dropped = |it: &&Column| {
        new.schema().column(it.id).is_none()
            && new.schema().column_ignoring_case(&it.name).is_none()
            && !is_generated(it)
            && !is_server_owned(it)
            && rules.counted(&it.name) != Counted::Never
            && !omitted.columns().any(|(class, column)| class == rules.class && column == it.name)
    };
    let mut dropped = Vec::new();
    for column in old.schema().columns.iter().filter(is_dropped) {
        let field = FieldName::new(&column.name, None);
        let (values, keys) = filled(ids, old, &field)?;
        if values > 0 {
            let anomaly = Anomaly::new(AnomalyKind::Dropped, rules.class, values, old.entry().records);
            let sample = Sample::of_column(ids, [old, new], field, keys)?;
            dropped.push((Anomaly { field: Some(column.name.clone()), ..anomaly }, sample));
        }
    }
    Ok(dropped)
}

/// The number of records with a value in a field, and the keys of some of them.
fn filled(ids: &IdFunctions, class: &CachedClass<'_>, field: &FieldName) -> Result<(u64, Vec<Vec<u8>>), ViewError> {
    let (plan, mut found, mut sample) = (KeyPlan::new(class.schema()), 0, BTreeMap::new());
    class.for_each_leaf(|leaf| {
        for record in (0..leaf.len()).map(|at| leaf.record(at)).filter(|it| field.digest(ids, class, it) != BLANK) {
            let mut key = Vec::new();
            if plan.as_ref().is_none_or(|plan| plan.key_of(record, &mut key).is_err()) {
                key = keyless_key(ids.record(record), 0).to_vec();
            }
            found += 1;
            sample.insert(ids.border(u8::MAX, &key), key);
            if sample.len() > KEYS_MAX {
                sample.pop_last();
            }
        }
        Ok::<(), ViewError>(())
    })?;
    Ok((found, sample.into_values().collect()))
}
