//! The command that records an incident in the audit log, with the witness as its actor.
//!
//! It changes no other row: one host's report never revokes another host's rights or invalidates a copy.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_core::incident::{IncidentKind, Suspect};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, Effected};
use crate::state::base::text::Reason;

/// Says what an agent or a depot was seen to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportIncident {
    /// What was seen.
    pub kind: IncidentKind,
    /// Who did it.
    pub suspect: Suspect,
    /// The source that it was about, if one was named.
    pub source: Option<SourceId>,
    /// The error that it came to, or the call.
    pub reason: Reason,
    /// How often the same was seen within the hour, this time included.
    pub times: u64,
}

impl Effect for ReportIncident {
    fn audited(&self) -> Option<Audited> {
        let Self { kind, suspect, source, reason, times } = self;
        let about = source.map(|source| format!(" for source {source}")).unwrap_or_default();
        let object = format!("{} by {suspect}{about}: {reason} ({times})", kind.word());
        Some(Audited { action: "incident.report", object })
    }

    fn retry(&self) -> Retry {
        Retry::ByNature
    }

    fn apply(&self, _: &mut Context<'_>) -> Effected {
        Ok(Answer::Applied)
    }
}
