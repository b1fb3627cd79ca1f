//! The command that records an incident in the audit log, attributed to the party that observed it.
//!
//! It changes no other row: one host's report never revokes another host's rights or invalidates a copy.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_core::incident::{IncidentKind, Suspect};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult};
use crate::state::base::text::Reason;

/// Reports observed misbehaviour of an agent or a depot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportIncident {
    /// The kind of incident.
    pub kind: IncidentKind,
    /// The host that misbehaved.
    pub suspect: Suspect,
    /// The affected source, if one was named.
    pub source: Option<SourceId>,
    /// The resulting error, or the name of the call.
    pub reason: Reason,
    /// Number of identical incidents within the hour, including this one.
    pub times: u64,
}

impl Effect for ReportIncident {
    fn audited(&self) -> Option<Audited> {
        let Self { kind, suspect, source, reason, times } = self;
        let about = source.map_or_default(|source| format!(" for source {source}"));
        let object = format!("{} by {suspect}{about}: {reason} ({times})", kind.word());
        Some(Audited { action: "incident.report", object })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}
