//! After the cluster was recovered from an older state, imports the erasures and the withdrawals of erasures that only
//! a depot still knows.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_proto::depots::v1::Done;
use strongroom_retention::erasures::ErasureEntry;

use super::{DepotService, done};
use crate::server::failure::rejected;
use crate::server::features::ensure_implicitly;
use crate::server::requests::{ask, fixed, look, sessionless};
use crate::state::catalog::retention::erasures::ImportErasure;
use crate::state::catalog::snapshots::was_recovered;
use crate::state::registry::depots::DepotState;

impl DepotService {
    pub(super) async fn import_erasures(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        if self.registered(peer).await?.state == DepotState::Lost {
            return Err(rejected("depot-lost", "the depot is marked as lost"));
        }
        let source = SourceId(fixed(&request.source, "a source's id")?);
        let entries: Vec<ErasureEntry> =
            serde_json::from_slice(&request.report).map_err(|_| rejected("malformed", "the erasures are not valid"))?;
        // Accept a depot's list of erasures only after a cluster recovery. The list is unsigned, so a depot could use
        // it to withdraw any erasure.
        if !look(&self.engine, move |rows| was_recovered(rows, source).map(Ok)).await? {
            return Err(rejected("missing", "the cluster was never recovered, so it takes no erasures from a depot"));
        }
        // The depot knows an erasure, which proves that `GOVERNANCE` was enabled before the cluster lost its state.
        // Enable that feature level again.
        ensure_implicitly(&self.engine, self.members.as_deref(), FeatureLevel::GOVERNANCE).await?;
        let mut last = Done::default();
        for entry in entries {
            last = done(ask(&self.engine, sessionless(ImportErasure { source, entry }.into(), peer)?).await?);
        }
        Ok(last)
    }
}
