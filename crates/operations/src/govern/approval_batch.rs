//! Files one request for approval for all changes of an operation.

use strongroom_access::approval::Description;
use strongroom_access::messages::Change;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ChangeResidency, FailoverSettings, RetireSource, SetContract};
use strongroom_residency::messages::Change as Residency;

use crate::govern::residency_plan::ResidencyPlan;
use crate::installation::connection::awaiting;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::sites::{self, Step};
use crate::installation::coordinator::tokens;

const NOTHING_CHANGED: &str = "nothing was changed";

/// The changes of one operation, in their order, which are approved together.
#[derive(Default)]
pub struct Batch(Vec<Command>);

impl Batch {
    /// Adds the creation of a jurisdiction, a region or a site.
    pub fn place(&mut self, step: &Step) {
        self.0.push(sites::command(step.clone()));
    }

    /// Adds the change of a residency default or a lock.
    pub fn residency(&mut self, change: &Residency) -> Result<(), Failure> {
        let change = serde_json::to_vec(change).attempt(|| NOTHING_CHANGED)?;
        self.0.push(Command::ChangeResidency(ChangeResidency { change }));
        Ok(())
    }

    /// Adds a new backup policy, with the lock that its plan has signed.
    pub fn policy(
        &mut self,
        source: SourceId,
        policy: &BackupPolicy,
        plan: Option<&ResidencyPlan>,
    ) -> Result<(), Failure> {
        plan.and_then(ResidencyPlan::lock_change).map(|change| self.residency(&change)).transpose()?;
        let contract = serde_json::to_vec(policy).attempt(|| NOTHING_CHANGED)?;
        self.0.push(Command::SetContract(SetContract { source: source.0.to_vec(), contract }));
        Ok(())
    }

    /// Adds the removal of a source.
    pub fn removal(&mut self, source: SourceId) {
        self.0.push(Command::RetireSource(RetireSource { source: source.0.to_vec() }));
    }

    /// Adds the creation of a join token.
    #[doc(hidden)]
    pub fn token(&mut self, token: &strongroom_platform::tls::JoinToken, wanted: &tokens::Wanted) {
        self.0.push(tokens::command(token, wanted));
    }

    /// Adds new failover settings.
    pub fn failover(&mut self, settings: FailoverSettings) {
        self.0.push(Command::SetFailover(settings));
    }

    /// Whether it has no changes.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Files one request for all changes that lack an approval, and fails if there are any.
    pub fn require_approval(self, coordinator: &mut Coordinator) -> Result<(), Failure> {
        if self.is_empty() || !coordinator.access()?.settings.needs_approvals {
            return Ok(());
        }
        let parts = coordinator.preview(self.0, true, NOTHING_CHANGED)?.unapproved;
        if parts.is_empty() {
            return Ok(());
        }
        let id = format!("{:016x}", Description::of_all(&parts).id(&coordinator.own().to_string()));
        coordinator.change_access(&Change::Request(parts), NOTHING_CHANGED)?;
        let cause = format!("request {id} needs the approval of a second person");
        Err(coordinator
            .with_reason_added(awaiting(Failure::because(Code::ApprovalNeeded, NOTHING_CHANGED, cause), &id)))
    }
}
