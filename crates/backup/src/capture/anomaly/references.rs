//! Tracks the references that break in the week after a restore. Those that were already broken don't count.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_connector::Registry;
use strongroom_connector::source::Finding;
use strongroom_core::graph::TupleKey;
use strongroom_core::graph::rules::ReferenceRules;
use strongroom_model::text::plural;

use super::CachedSnapshot;
use crate::snapshot::integrity::{CheckJob, IntegrityError, Report, check_snapshot};
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;

/// The number of newly broken references, by `class (reference)`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct BrokenReferences(BTreeMap<String, u64>);

impl BrokenReferences {
    /// Adds the references that broke between two snapshots, and drops those that were repaired.
    pub(super) fn update(
        &mut self,
        old: &CachedSnapshot<'_>,
        new: &CachedSnapshot<'_>,
        rules: &ReferenceRules,
        spool: &Arc<SpillArea>,
    ) -> Result<(), IntegrityError> {
        let job = CheckJob {
            connectors: &Registry::default(),
            rules,
            naming: &BTreeMap::new(),
            baseline: None,
            key: TupleKey(new.ids().record(b"\0reference check").0),
            examples_max: 0,
            spool,
            progress: &Progress::default(),
        };
        let before = check_snapshot(old, &job)?;
        let report = check_snapshot(new, &CheckJob { baseline: Some(&before.baseline), ..job })?;
        let before = totals(&before);
        let remaining = totals(&report).into_iter().map(|(name, (all, recent))| {
            let repaired = before.get(&name).map_or(0, |(then, _)| (then + recent).saturating_sub(all));
            let count = recent + self.0.get(&name).map_or(0, |known| known.saturating_sub(repaired));
            (name, count)
        });
        self.0 = remaining.filter(|(_, count)| *count > 0).collect();
        Ok(())
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().sum()
    }

    pub(super) fn findings(&self, source: &str) -> Vec<Finding> {
        let finding = |(name, count): (&String, &u64)| {
            let count = plural(*count, "broken reference", "broken references");
            let next = format!("strongroom verify {source}@latest");
            Finding::warning(name.clone(), format!("{count} since a recent restore. List them: {next}"))
        };
        self.0.iter().map(finding).collect()
    }
}

/// For each reference, how many are broken, and how many of those are not in the baseline.
fn totals(report: &Report) -> BTreeMap<String, (u64, u64)> {
    let mut found: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    for broken in report.broken.iter().filter(|it| it.rule.is_broken_reference()) {
        let (all, recent) = found.entry(format!("{} ({})", broken.class, broken.reference)).or_default();
        *all += broken.count;
        *recent += broken.new.unwrap_or(0);
    }
    found
}
