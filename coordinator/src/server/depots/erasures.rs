//! Imports from a depot the erasures and withdrawals that a recovered cluster lacks.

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
        // Accept the list only after a recovery. It is unsigned, so a depot could use it to withdraw any erasure.
        if !look(&self.engine, move |rows| was_recovered(rows, source).map(Ok)).await? {
            return Err(rejected("missing", "the cluster was never recovered, so it takes no erasures from a depot"));
        }
        // This feature level was enabled before the state was lost, or there would be no erasure.
        ensure_implicitly(&self.engine, self.members.as_deref(), FeatureLevel::GOVERNANCE).await?;
        let mut last = Done::default();
        for entry in entries {
            last = done(ask(&self.engine, sessionless(ImportErasure { source, entry }.into(), peer)?).await?);
        }
        Ok(last)
    }
}
