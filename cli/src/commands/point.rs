//! Describes the point in the journal that a command reads.

use strongroom_connector::source::Severity;
use strongroom_core::id::SnapshotId;
use strongroom_operations::read::point::RecoveryPoint;

use crate::render::values::show_findings;
use crate::render::{Output, text};

/// What a restore reads, for the first line of its plan.
pub(super) fn origin(source: &str, snapshot: SnapshotId, taken: &str, point: Option<&RecoveryPoint>) -> String {
    point.map_or_else(
        || format!("snapshot {} of {source}, taken {taken},", text::short(snapshot)),
        |point| format!("{source} at {point}"),
    )
}

/// The lines of a plan.
pub(super) fn show_plan(output: &Output, point: Option<&RecoveryPoint>) {
    if let Some(point) = point {
        show_findings(output, &[point.boundaries(), point.caveats()].concat(), true);
    }
}

/// The lines of a result.
pub(super) fn show_result(output: &Output, point: Option<&RecoveryPoint>) {
    if let Some(point) = point {
        output.say(format!("Recovery point: {point}."));
        show_findings(output, &point.caveats(), true);
    }
}

/// The same on standard error, for a command whose output is the data itself.
pub(super) fn note(output: &Output, point: Option<&RecoveryPoint>) {
    let Some(point) = point else { return };
    output.note(format!("At {point}."));
    for finding in point.caveats() {
        let line = text::shown(&format!("{}: {}", finding.subject, finding.message));
        if finding.severity == Severity::Info {
            output.note(format!("  {line}"));
        } else {
            output.warn(line);
        }
    }
}
