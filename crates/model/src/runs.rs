//! The audit event with the result of a backup run. The state keeps only the newest runs, so reports read these events.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{RunId, SnapshotId, SourceId};

/// The audit action.
pub const RUN_RESULT_ACTION: &str = "run.result";

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunResult {
    /// The source.
    pub source: SourceId,
    /// The run.
    pub run: RunId,
    /// Its outcome.
    pub outcome: RunOutcome,
}

impl RunResult {
    /// The action and the object of the event.
    pub fn event(&self) -> (&'static str, String) {
        let outcome = match self.outcome {
            RunOutcome::Succeeded { snapshot } => format!("succeeded {snapshot}"),
            RunOutcome::Durable { snapshot } => format!("durable {snapshot}"),
            RunOutcome::Failed { code } => format!("failed SR{code:04}"),
            RunOutcome::Abandoned => "abandoned".to_owned(),
        };
        (RUN_RESULT_ACTION, format!("{} {} {outcome}", self.source, self.run))
    }

    /// Reads the object of the event.
    pub fn from_object(object: &str) -> Option<Self> {
        let mut words = object.split(' ');
        let (source, run) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let outcome = match words.next()? {
            "succeeded" => RunOutcome::Succeeded { snapshot: words.next()?.parse().ok()? },
            "durable" => RunOutcome::Durable { snapshot: words.next()?.parse().ok()? },
            "failed" => RunOutcome::Failed { code: words.next()?.strip_prefix("SR")?.parse().ok()? },
            "abandoned" => RunOutcome::Abandoned,
            _ => return None,
        };
        Some(Self { source, run, outcome })
    }
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    /// It produced a complete, protected snapshot. One that is not protected yet is recorded as [`Self::Durable`].
    Succeeded {
        /// The snapshot.
        snapshot: SnapshotId,
    },
    /// It failed.
    Failed {
        /// The number in the `SR` error code.
        code: u16,
    },
    /// It was cancelled, or its agent is gone.
    Abandoned,
    /// It produced a complete snapshot that waited for copies when the run ended.
    Durable {
        /// The snapshot.
        snapshot: SnapshotId,
    },
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SnapshotId;

    use super::*;

    #[test]
    fn a_result_is_read_back_from_its_audit_event() {
        let snapshot = SnapshotId([3; 16]);
        let successes = [RunOutcome::Succeeded { snapshot }, RunOutcome::Durable { snapshot }];
        for outcome in successes.into_iter().chain([RunOutcome::Failed { code: 31 }, RunOutcome::Abandoned]) {
            let result = RunResult { source: SourceId([1; 16]), run: RunId([2; 16]), outcome };
            assert_eq!(RunResult::from_object(&result.event().1), Some(result));
        }
    }
}
