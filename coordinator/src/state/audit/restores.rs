//! The commands that record a restore, its review, and the reading of a removed source. They change only the audit log.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SourceId};
pub use strongroom_model::restores::{
    RESTORE_ACTION, REVIEW_ACTION, ReportPointRestore, ReportRestore, RestoreKind, ReviewRestore,
};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult};

impl Effect for ReportRestore {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: RESTORE_ACTION, object: self.object() })
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}

impl Effect for ReportPointRestore {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: RESTORE_ACTION, object: self.object() })
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}

impl Effect for ReviewRestore {
    fn audited(&self) -> Option<Audited> {
        let verdict = if self.is_accepted { "accepted" } else { "flagged" };
        Some(Audited { action: REVIEW_ACTION, object: format!("{} {} {verdict}", self.source, self.restore) })
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}

/// Records a read of a removed source's packs from a depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRemovedSource {
    /// The source.
    pub source: SourceId,
    /// The depot that is read.
    pub depot: DepotId,
}

impl Effect for ReadRemovedSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "source.read", object: format!("{} at {}", self.source, self.depot) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}
