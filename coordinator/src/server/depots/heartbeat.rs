//! Records depots' heartbeats. A depot that was down must verify its data before its copies count again.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{ClientSession, DepotId};
use strongroom_failover::detector::{HEARTBEAT_INTERVAL, Signal};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::{HeartbeatReply, HeartbeatRequest, Verification, heartbeat_reply};

use super::DepotService;
use crate::server::requests::fixed;
use crate::state::registry::depots::DepotState;
use crate::state::retention;

impl DepotService {
    pub(super) async fn heartbeat(
        &self,
        peer: &PeerIdentity,
        beat: HeartbeatRequest,
    ) -> Result<HeartbeatReply, Failure> {
        let row = self.registered(peer).await?;
        let interval_ms = u32::try_from(HEARTBEAT_INTERVAL.as_millis()).unwrap_or(u32::MAX);
        let result = Some(heartbeat_reply::Result::IntervalMs(interval_ms));
        let settings = self.engine.inspect(|member| retention::settings(member.machine().rows())).await;
        let orders_version = settings.ok().and_then(Result::ok).unwrap_or_default().orders_version;
        let reply = HeartbeatReply { result, needs_verification: false, orders_version };
        let Some(liveness) = &self.liveness else { return Ok(reply) };
        let depot = DepotId(peer.id.subject.0);
        let has_returned = liveness.record(depot, Signal::Heartbeat).is_unverified;
        if let Some(bytes) = beat.free_bytes {
            liveness.set_free_bytes(depot, bytes);
        }
        liveness.set_damaged_files(depot, beat.damaged_files);
        liveness.set_depot_level(depot, FeatureLevel(beat.feature_level));
        liveness.set_journal_tips(depot, &beat.journals);
        liveness.set_problems(depot, &beat.problems);
        if row.state == DepotState::Lost {
            self.finish_invalidation(depot, row.generation).await?;
        }
        let needs_verification = match beat.verification() {
            Verification::Unspecified => has_returned,
            Verification::Running => true,
            Verification::Passed => false,
            Verification::Failed => {
                let failure = ClientSession(fixed(&beat.failure_id, "the id of a failed verification")?);
                // A draining depot stays unverified until the operator activates it.
                row.state == DepotState::Draining || self.invalidate_receipts(depot, &row, failure).await.is_err()
            }
        };
        liveness.set_verified(depot, !needs_verification);
        Ok(HeartbeatReply { needs_verification, ..reply })
    }
}
