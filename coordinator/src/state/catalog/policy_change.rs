//! Applies a change of a source's backup policy, and notes whether it shortens the retention of existing snapshots.

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::catalog::retention::shortening;
use crate::state::registry::contracts::{self, BackupPolicyDocument, Contracts, EnforcedTerms, JURISDICTION_ROWS_MAX};
use crate::state::registry::policies::policy_changes;
use crate::state::registry::sources::{SetContract, SourceRow, Sources};

impl Effect for SetContract {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("contract.set", &self.source))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + JURISDICTION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let terms = EnforcedTerms::of(&self.contract)?;
        terms.refer(cx)?;
        row.terms.release(cx)?;
        // Marking a live source as imported would turn off the monitoring of its RPO.
        let is_imported = contracts::is_imported(cx, self.source)?;
        require(is_imported == self.contract.contract().is_imported(), Refusal::BadContract)?;
        let before = cx.change.get::<Contracts>(&self.source)?;
        let before = before.as_ref().map(BackupPolicyDocument::contract);
        policy_changes(cx, self.source, row.facts.name.as_str(), before, self.contract.contract())?;
        if let Some(before) = before {
            shortening::note(cx, self.source, before, self.contract.contract())?;
        }
        contracts::store(cx, self.source, &self.contract)?;
        let terms_version = row.terms_version.saturating_add(1);
        cx.put::<Sources>(&self.source, &SourceRow { terms, terms_version, ..row })?;
        Ok(Answer::Applied)
    }
}
