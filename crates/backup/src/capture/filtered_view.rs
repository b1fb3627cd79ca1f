//! A consistent view that omits some classes and columns.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, RowVersion, Stamp};
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, PreviousClass, RowTap, RowWriter, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::{Cells, Encoded, KeyError, LargeValue};

use crate::snapshot::profile::omitted::{OmittedColumns, without};

/// A cut with fewer classes to capture than the source has.
pub(crate) struct FilteredView {
    inner: Box<dyn ConsistentView>,
    classes: Vec<SourceClass>,
    facts: SourceMetadata,
    profile: Option<Arc<AppliedProfile>>,
    omitted: OmittedColumns,
}

impl FilteredView {
    /// Leaves out classes for which there is a reason. What the source itself skips stays skipped for its own reason.
    pub(crate) fn new(inner: Box<dyn ConsistentView>, reason: impl Fn(&str) -> Option<String>) -> Self {
        let mut classes = inner.classes().to_vec();
        leave_out(&mut classes, reason);
        let facts = inner.facts().clone();
        Self { inner, classes, facts, profile: None, omitted: OmittedColumns::default() }
    }

    /// Leaves out the columns that a snapshot omits.
    pub(crate) fn omitting(self, omitted: OmittedColumns) -> Self {
        Self { omitted, ..self }
    }

    /// The cut under a profile.
    pub(super) fn under(mut self, profile: Arc<AppliedProfile>) -> Result<Self, SourceError> {
        apply_to_findings(&profile, &self.classes, &mut self.facts);
        let (omitted, findings) = OmittedColumns::select(self.inner.as_ref(), &profile)?;
        omitted.record_in(&mut self.facts);
        self.facts.findings.extend(findings);
        Ok(Self { profile: Some(profile), omitted, ..self })
    }

    /// Passes on the rows that `read` writes, without the omitted columns.
    fn narrowed(
        &self,
        class: usize,
        rows: &mut RowWriter<'_>,
        read: impl FnOnce(&mut RowWriter<'_>) -> Result<PartRead, SourceError>,
    ) -> Result<PartRead, SourceError> {
        let class = self.classes.get(class).map(|it| (&it.schema, self.omitted.ids(&it.schema)));
        let Some((schema, omitted)) = class.filter(|(_, omitted)| !omitted.is_empty()) else { return read(rows) };
        let (ids, version) = (rows.ids().clone(), rows.version_cell());
        let mut consume = |row: &Encoded<'_>| {
            let record = without(row.record, &omitted).map_err(KeyError::from)?;
            let in_blobs = Cells::new(row.record).map_while(Result::ok).filter(|it| matches!(it.blob(), Ok(Some(_))));
            let kept = row.large.iter().zip(in_blobs).filter(|(_, cell)| !omitted.contains(&cell.column));
            let (mut large, mut bytes) = (Vec::new(), Vec::new());
            for (value, _) in kept {
                let start = bytes.len();
                bytes.extend_from_slice(row.large_bytes.get(value.span.clone()).unwrap_or_default());
                large.push(LargeValue { id: value.id, span: start..bytes.len() });
            }
            let digest = rows.ids().record(&record);
            let key = if schema.is_keyless() { digest.0.as_slice() } else { row.key };
            rows.forward(&Encoded { key, record: &record, digest, large: &large, large_bytes: &bytes })
        };
        read(&mut RowWriter::new(ids, schema, &mut consume).with_version_cell(version))
    }

    fn inner_tracker(&self) -> Result<&dyn ChangeTracker, SourceError> {
        self.inner
            .tracker()
            .ok_or_else(|| SourceError::engine(Code::Internal, &self.facts.database, "tracks no changes"))
    }

    pub(super) const fn facts_mut(&mut self) -> &mut SourceMetadata {
        &mut self.facts
    }
}

/// Adds a profile's findings. A class that it leaves out needs no confirmation.
pub(super) fn apply_to_findings(profile: &AppliedProfile, classes: &[SourceClass], facts: &mut SourceMetadata) {
    // The profile's selection lacks the classes that the source itself skips.
    let is_left_out = |name: &str| {
        classes.iter().any(|class| class.skipped.is_some() && class.schema.name == name)
            && profile.profile().facts(name).role.is_left_out()
    };
    facts.findings.retain(|it| Caveat::of(&it.message) != Some(Caveat::NotConfirmed) || !is_left_out(&it.subject));
    // The finding about the profile itself lists the unknown classes. Without class rules, that is all of them.
    let (has_classes, own) = (!profile.profile().classes.is_empty(), format!("profile {}", profile.profile().name));
    facts.findings.extend(profile.findings().iter().filter(|it| has_classes || it.subject != own).cloned());
}

/// Skips classes for which there is a reason, and which are not skipped for another.
pub(super) fn leave_out(classes: &mut [SourceClass], reason: impl Fn(&str) -> Option<String>) {
    for class in classes.iter_mut().filter(|class| class.skipped.is_none()) {
        class.skipped = reason(&class.schema.name);
    }
}

impl ChangeTracker for FilteredView {
    fn method(&self) -> &'static str {
        self.inner.tracker().map_or_default(ChangeTracker::method)
    }

    fn audit_interval(&self) -> Duration {
        self.inner.tracker().map_or_default(ChangeTracker::audit_interval)
    }

    fn stamp(&self, class: usize) -> Stamp {
        self.inner.tracker().map_or_default(|tracker| tracker.stamp(class))
    }

    fn plan(&self, class: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError> {
        self.inner_tracker()?.plan(class, baseline)
    }

    fn read_versions(
        &self,
        lane: usize,
        class: usize,
        locations: RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.narrowed(class, rows, |rows| self.inner_tracker()?.read_versions(lane, class, locations, keep, rows))
    }

    fn read_keys(
        &self,
        lane: usize,
        class: usize,
        touched: &mut RowWriter<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.narrowed(class, rows, |rows| self.inner_tracker()?.read_keys(lane, class, touched, rows))
    }
}

impl ConsistentView for FilteredView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.narrowed(class, rows, |rows| self.inner.read(lane, class, part, rows))
    }

    fn is_incremental(&self) -> bool {
        self.inner.is_incremental()
    }

    fn read_since(
        &self,
        class: usize,
        previous: &PreviousClass<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<Option<PartRead>, SourceError> {
        self.inner.read_since(class, previous, rows)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.inner.tracker().map(|_| self as _)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.inner.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.profile.as_ref()?.tap(class)
    }

    fn profile(&self) -> Option<&Arc<AppliedProfile>> {
        self.profile.as_ref()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.inner.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.inner.close()
    }
}
