//! Reads and changes the coordinator's residency state.

use strongroom_core::contract::ResidencyDefault;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ChangeResidency, GetResidencyRequest, get_residency_reply};
use strongroom_residency::Residency;
use strongroom_residency::messages::{Change, SourceResidency};

use super::Coordinator;

impl Coordinator {
    /// The longest time for which a depot keeps its copy of a source after an order to delete it, by its latest inventory.
    #[doc(hidden)]
    pub fn deletion_delay_ms(&mut self, source: &str) -> Result<u64, Failure> {
        let holdings = self.residency(source)?.holdings.into_iter().filter(|(_, it)| it.removed.is_none());
        let delay = |it: strongroom_residency::inventory::Stated| {
            Some(strongroom_retention::elapsed_ms(it.wall, it.signed.inventory.locked_until?))
        };
        Ok(holdings.filter_map(|(_, it)| delay(it.stated?)).max().unwrap_or_default())
    }

    /// Returns `None` if the leader is too old to have residency.
    pub(crate) fn residency_document<T: serde::de::DeserializeOwned>(
        &mut self,
        source: &str,
    ) -> Result<Option<T>, Failure> {
        let what = "can't read the residency policy";
        let document = self.read(what, |mut rpc| async move {
            Ok(match rpc.get_residency(GetResidencyRequest { source: source.to_owned() }).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
                reply => match reply?.into_inner().result {
                    Some(get_residency_reply::Result::Document(document)) => Ok(Some(document)),
                    Some(get_residency_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(strongroom_proto::common::v1::Failure::default()),
                },
            })
        })?;
        document.map(|json| serde_json::from_slice(&json)).transpose().attempt(|| what)
    }

    /// The residency of a source, by its id.
    pub(crate) fn residency(&mut self, source: &str) -> Result<SourceResidency, Failure> {
        self.residency_document(source)?.ok_or_else(crate::installation::coordinator::leader_too_old)
    }

    /// The rules and the lock of a source, by its id.
    pub(crate) fn rules_of(&mut self, source: &str) -> Result<Residency, Failure> {
        evaluated(&self.residency(source)?)
    }

    /// The defaults per environment or tag.
    pub fn residency_defaults(&mut self) -> Result<Vec<ResidencyDefault>, Failure> {
        Ok(self.residency_document("")?.unwrap_or_default())
    }

    /// Submits a residency change. `what` is the error message if it fails.
    pub fn change_residency(&mut self, change: &Change, what: &str) -> Result<(), Failure> {
        let change = serde_json::to_vec(change).attempt(|| what)?;
        self.execute(Command::ChangeResidency(ChangeResidency { change }), what)
    }

    /// Tries to activate residency. That fails while a member is down or too old, and `status` then says so.
    pub(crate) fn try_activate_residency(&mut self) {
        if let Err(failure) = self.change_residency(&Change::Activate, "residency is inactive") {
            tracing::info!(error = failure.chain().join(": "), "failed to activate residency");
        }
    }
}

pub(crate) fn evaluated(state: &SourceResidency) -> Result<Residency, Failure> {
    state
        .copy
        .residency()
        .map_err(|fault| Failure::because(Code::Damaged, "the coordinator's policy can't be read", fault))
}
