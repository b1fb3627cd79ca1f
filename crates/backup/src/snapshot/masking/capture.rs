//! A consistent view whose rows are masked before anything else sees them.
//!
//! The previous snapshot's records and keys are masked already, so the source can't use them to find changes. Row
//! versions are not affected.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, RowVersion, Stamp};
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, RowTap, RowWriter, Severity, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::Encoded;

use super::{MASKED_SETTING, MaskCheck, Masker, Options, RecordMasker, failed, large_values};
use crate::snapshot::profile::known_profile;

/// A view under the masking rules of its profile.
pub(crate) struct MaskedView {
    inner: Box<dyn ConsistentView>,
    facts: SourceMetadata,
    check: MaskCheck,
}

impl MaskedView {
    /// The masker for a source's classes. A source without a profile, or with one that names a missing column, is refused:
    /// values would be stored unmasked.
    pub(crate) fn masker(
        database: &str,
        profile: Option<&Arc<AppliedProfile>>,
        classes: &[SourceClass],
    ) -> Result<MaskCheck, SourceError> {
        let profile = profile.ok_or_else(|| {
            SourceError::engine(Code::MaskingFailed, database, "is to be masked, but no profile applies to it")
                .advise("Give it a profile with personal and secret columns: strongroom source set NAME --profile FILE")
        })?;
        let schemas: Vec<_> =
            classes.iter().filter(|class| class.skipped.is_none()).map(|class| &class.schema).collect();
        let correct = "Correct the source's profile; see docs/guides/masking.md.";
        let masker = Masker::new(profile.profile(), &schemas, Options::default())
            .map_err(|error| failed(database, &error).advise(correct))?;
        let missing: Vec<&str> = masker.summary().missing.iter().map(String::as_str).collect();
        // A built-in profile names the columns of several product versions.
        if missing.is_empty() || known_profile(&profile.profile().name).is_some() {
            return Ok(MaskCheck::new(masker, profile.profile()));
        }
        let message = format!("is to be masked, but lacks columns that its profile marks: {}", missing.join(", "));
        Err(SourceError::engine(Code::MaskingFailed, database, message).advise(correct))
    }

    pub(crate) fn new(inner: Box<dyn ConsistentView>) -> Result<Self, SourceError> {
        let mut facts = inner.facts().clone();
        facts.settings.insert(MASKED_SETTING.to_owned(), "true".to_owned());
        let check = Self::masker(&facts.database, inner.profile(), inner.classes())?;
        facts.findings.extend(check.absent_names().into_iter().filter(|it| it.severity > Severity::Info));
        Ok(Self { inner, facts, check })
    }

    /// Masks the rows that `read` writes, and passes them on.
    fn masked(
        &self,
        class: usize,
        rows: &mut RowWriter<'_>,
        read: impl FnOnce(&mut RowWriter<'_>) -> Result<PartRead, SourceError>,
    ) -> Result<PartRead, SourceError> {
        let (ids, schema) = (rows.ids().clone(), self.classes().get(class).map(|class| &class.schema));
        let Some((mut masker, schema)) =
            schema.and_then(|it| RecordMasker::new(Some(self.check.masker()), &ids, it)).zip(schema)
        else {
            return read(rows);
        };
        let version = rows.version_cell();
        let mut consume = |row: &Encoded<'_>| {
            let replaced = masker.mask(row.record, &large_values(row).collect::<Vec<_>>())?;
            rows.forward(replaced.as_ref().unwrap_or(row))
        };
        read(&mut RowWriter::new(ids, schema, &mut consume).with_version_cell(version))
    }

    fn inner_tracker(&self) -> Result<&dyn ChangeTracker, SourceError> {
        self.inner
            .tracker()
            .ok_or_else(|| SourceError::engine(Code::Internal, &self.facts.database, "tracks no changes"))
    }
}

impl ChangeTracker for MaskedView {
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
        let is_masked = self.classes().get(class).is_none_or(|it| self.check.masker().class(&it.schema.name).is_some());
        Ok(match self.inner_tracker()?.plan(class, baseline)? {
            ClassChanges::ByKey if is_masked => ClassChanges::ReadAll("masked rows can't be matched by key".to_owned()),
            changes => changes,
        })
    }

    fn read_versions(
        &self,
        lane: usize,
        class: usize,
        locations: RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.masked(class, rows, |rows| self.inner_tracker()?.read_versions(lane, class, locations, keep, rows))
    }

    fn read_keys(
        &self,
        lane: usize,
        class: usize,
        touched: &mut RowWriter<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.masked(class, rows, |rows| self.inner_tracker()?.read_keys(lane, class, touched, rows))
    }
}

impl ConsistentView for MaskedView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        self.inner.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.masked(class, rows, |rows| self.inner.read(lane, class, part, rows))
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.inner.tracker().map(|_| self as _)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.inner.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.inner.tap(class)
    }

    fn profile(&self) -> Option<&Arc<AppliedProfile>> {
        self.inner.profile()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.inner.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok([self.inner.close()?, self.check.leftovers()].concat())
    }
}
