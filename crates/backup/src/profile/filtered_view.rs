//! A consistent view that omits some classes.

use std::sync::Arc;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::changes::ChangeTracker;
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, PreviousClass, RowTap, RowWriter, SourceClass, SourceError,
    SourceMetadata,
};

/// A cut with fewer classes to capture than the source has.
pub(crate) struct FilteredView {
    inner: Box<dyn ConsistentView>,
    classes: Vec<SourceClass>,
    facts: SourceMetadata,
    profile: Option<Arc<AppliedProfile>>,
}

impl FilteredView {
    /// Leaves out classes for which there is a reason. What the source itself skips stays skipped for its own reason.
    pub(crate) fn new(inner: Box<dyn ConsistentView>, reason: impl Fn(&str) -> Option<String>) -> Self {
        let mut classes = inner.classes().to_vec();
        leave_out(&mut classes, reason);
        let facts = inner.facts().clone();
        Self { inner, classes, facts, profile: None }
    }

    /// The cut under a profile.
    pub(super) fn under(mut self, profile: Arc<AppliedProfile>) -> Self {
        apply_to_findings(&profile, &self.classes, &mut self.facts);
        self.profile = Some(profile);
        self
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
    facts.findings.extend(profile.findings().iter().cloned());
}

/// Skips classes for which there is a reason, and which are not skipped for another.
pub(super) fn leave_out(classes: &mut [SourceClass], reason: impl Fn(&str) -> Option<String>) {
    for class in classes.iter_mut().filter(|class| class.skipped.is_none()) {
        class.skipped = reason(&class.schema.name);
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
        self.inner.read(lane, class, part, rows)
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
        self.inner.tracker()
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
