//! Synchronises the snapshots of a *recovery set*: a group of sources that are captured together.
//!
//! Each source goes through these steps. The upper-case steps are barriers, at which it waits for the other sources:
//!
//! ```text
//! before hook ─► READY ─► freeze hook ─► FROZEN ─► open the view ─► OPENED ─► thaw hook
//! ```
//!
//! Every source thus opens its consistent view while all the applications are frozen. A timeout at a barrier does not
//! fail the backup. The time window reported for the set shows how far apart the snapshots were taken.

mod cluster;
mod local;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use cluster::ClusterBarrier;
pub use local::LocalBarrier;
use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_connector::changes::ChangeTracker;
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, NativeBlob, PartRead, RowTap, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_connector::view_time;
pub use strongroom_proto::agents::v1::SetStep;

/// The barrier at which one source of a recovery set waits for the set's other sources.
pub trait SetBarrier: Send + Sync {
    /// Waits until all sources of the recovery set are ready. Returns `None` if this source has to be captured alone.
    fn gather(&self) -> Option<SetCapture>;

    /// Reports that this source has reached `step`, and waits at most `wait` for the recovery set's other sources.
    /// Returns whether all sources have reached the step.
    fn reach(&self, step: SetStep, wait: Duration) -> bool;
}

/// One source's participation in the capture of a recovery set. Dropping this value unblocks the sources that wait for
/// this source.
pub(crate) struct Participation<'a> {
    barrier: &'a dyn SetBarrier,
    capture: Option<SetCapture>,
    /// How long this source waits for the recovery set's other sources at each step.
    wait: Duration,
    /// Whether this source has a freeze hook. If so, its application stays frozen until the set's other sources have
    /// opened their consistent views.
    has_freeze: bool,
}

impl<'a> Participation<'a> {
    /// Joins the capture of a recovery set, and waits until the set's other sources are ready.
    pub(crate) fn join(barrier: &'a dyn SetBarrier, hooks: &crate::hooks::Hooks) -> Self {
        // The source waits twice while its application is frozen: before and after opening its consistent view. Both
        // waits together must fit within `frozen_s_max`.
        let wait = Duration::from_secs(hooks.frozen_s_max.into()) * 2 / 5;
        Self { barrier, capture: barrier.gather(), wait, has_freeze: !hooks.freeze.is_empty() }
    }

    /// Wraps a source so that it opens its consistent view in sync with the recovery set's other sources. The caller
    /// must apply the freeze hook outside this wrapper.
    pub(crate) const fn source(&'a self, inner: &'a dyn Source) -> SetSource<'a> {
        SetSource { inner, member: self }
    }
}

impl Drop for Participation<'_> {
    fn drop(&mut self) {
        if self.capture.is_some() {
            self.barrier.reach(SetStep::Opened, Duration::ZERO);
        }
    }
}

/// A source that opens its consistent view in sync with the other sources of its recovery set.
pub(crate) struct SetSource<'a> {
    inner: &'a dyn Source,
    member: &'a Participation<'a>,
}

impl Source for SetSource<'_> {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let Participation { barrier, capture, wait, has_freeze } = self.member;
        let mut is_in_step = capture.is_some() && barrier.reach(SetStep::Frozen, *wait);
        let (view, opening) = view_time::timed(|| self.inner.open(options));
        let view = view?;
        let mut facts = view.facts().clone();
        let Some(capture) = capture else {
            facts
                .findings
                .push(Finding::warning("the recovery set", "could not be joined, so this source was captured alone"));
            return Ok(Box::new(MemberView { view, facts }));
        };
        // A source without a point-in-time view does not report `Opened` yet, because the set's other applications must
        // stay frozen until this source has been read.
        if !facts.is_spread {
            is_in_step &=
                barrier.reach(SetStep::Opened, if *has_freeze { *wait } else { Duration::ZERO }) || !has_freeze;
        }
        if !is_in_step {
            let message = "was not captured in step: another member took too long. Raise frozen_s_max to wait longer";
            facts.findings.push(Finding::warning(format!("recovery set {}", capture.name), message));
        }
        let established = view_time::of(&facts.position).unwrap_or(opening);
        view_time::record(&mut facts.position, established);
        capture.record(&mut facts.position);
        Ok(Box::new(MemberView { view, facts }))
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        self.inner.inspect()
    }
}

/// A consistent view whose metadata records the recovery set with which it was captured.
struct MemberView {
    view: Box<dyn ConsistentView>,
    facts: SourceMetadata,
}

impl ConsistentView for MemberView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        self.view.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.view.read(lane, class, part, rows)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.view.tracker()
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.view.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.view.tap(class)
    }

    fn profile(&self) -> Option<&Arc<AppliedProfile>> {
        self.view.profile()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.view.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.view.close()
    }
}
