//! Recovers from depots the manifest heads that the cluster has lost.
//!
//! A head is proposed only if it is signed with the source's key, and the depot that sent it is not marked as lost. The
//! state machine decides whether the head is needed.

use strongroom_core::id::DepotId;
use strongroom_core::manifest::ManifestHead;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::Done;

use super::{DepotService, done};
use crate::server::agents::{claimed_source, verify};
use crate::server::failure::rejected;
use crate::server::features::ensure_implicitly;
use crate::server::requests::{ask, look, sessionless};
use crate::state::catalog::retention::pruning::SkipCollected;
use crate::state::catalog::snapshots::{RegainSnapshot, may_be_regained};
use crate::state::registry::depots::DepotState;
use crate::state::{Command, query};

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
        self.skip_gap(peer, signed.head()).await?;
        let cut_age = self.clock.wall().0.saturating_sub(signed.head().started.0);
        let cut_age_ms = u64::try_from(cut_age / 1_000).unwrap_or_default();
        let command = RegainSnapshot::of_head(signed.head(), signed.manifest_bytes(), cut_age_ms);
        let snapshot = command.snapshot;
        let done = done(ask(&self.engine, sessionless(command.into(), peer)?).await?);
        tracing::info!(%source, %snapshot, depot = %DepotId(peer.id.subject.0), "a depot has brought a snapshot back");
        Ok(done)
    }

    /// If `next` is a full snapshot that does not directly follow the catalog's newest snapshot, makes the catalog skip
    /// the sequence numbers in between. A depot sends such a head only if it has pruned the snapshots in that gap.
    async fn skip_gap(&self, peer: &PeerIdentity, next: &ManifestHead) -> Result<(), Failure> {
        let Some(skip) = SkipCollected::before(next, false).filter(|_| next.restarts_packs) else { return Ok(()) };
        let has_gap = look(&self.engine, move |rows| {
            let newest = query::head(rows, &skip.source)?.map_or(0, |head| head.sequence);
            Ok(Ok(newest < skip.last && may_be_regained(rows, skip.source)?))
        });
        if has_gap.await? {
            // The depot has pruned snapshots, which proves that this command's feature level was enabled before the
            // cluster lost its state. Enable the level again.
            let command = Command::from(skip);
            ensure_implicitly(&self.engine, self.members.as_deref(), command.feature_level()).await?;
            ask(&self.engine, sessionless(command, peer)?).await?;
        }
        Ok(())
    }
}
