//! What the group gets back from its depots: heads that it has lost.
//!
//! Owns the checks before one is proposed: a depot that counts brings it, and the source's key has signed it. Whether it is
//! wanted is for the state to say.

use strongroom_core::id::DepotId;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::Done;

use super::{DepotService, done};
use crate::server::agents::{claimed_source, verify};
use crate::server::asking::{ask, look, plain};
use crate::server::failure::rejected;
use crate::state::catalog::snapshots::RegainSnapshot;
use crate::state::query;
use crate::state::registry::depots::DepotState;

impl DepotService {
    pub(super) async fn regain(&self, peer: &PeerIdentity, signed_head: &[u8]) -> Result<Done, Failure> {
        if self.registered(peer).await?.state == DepotState::Lost {
            return Err(rejected("depot-lost", "the depot is marked as lost"));
        }
        let source = claimed_source(signed_head)?;
        let row = look(&self.engine, move |rows| {
            let row = query::source(rows, &source)?;
            Ok(row.ok_or_else(|| rejected("missing", "the source is not registered")))
        });
        let signed = verify(signed_head, source, &row.await?)?;
        let cut_age = self.clock.wall().0.saturating_sub(signed.head().started.0);
        let cut_age_ms = u64::try_from(cut_age / 1_000).unwrap_or_default();
        let command = RegainSnapshot::of_head(signed.head(), signed.manifest_bytes(), cut_age_ms);
        let snapshot = command.snapshot;
        let done = done(ask(&self.engine, plain(command.into(), peer)?).await?);
        tracing::info!(%source, %snapshot, depot = %DepotId(peer.id.subject.0), "a depot has brought a snapshot back");
        Ok(done)
    }
}
