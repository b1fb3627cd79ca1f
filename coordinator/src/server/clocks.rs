//! Serves the current time to hosts and operators.
//!
//! A request touches neither the log nor the state. The reply holds the member's corrected time, so a wrong system
//! clock on this machine does not mislead clients. If the time is corrected, the reply also states its uncertainty.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::Clock;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::clocks::v1::clocks_server::Clocks;
use strongroom_proto::clocks::v1::{ReadTimeReply, ReadTimeRequest};
use tonic::{Request, Response, Status};

/// If the member's corrected time differs from its system clock by more than this, the time is considered to come from
/// the other members' clocks.
const OWN_CLOCK_TOLERANCE: Duration = Duration::from_secs(1);
/// The uncertainty of a time taken from other members, whose clocks agree to within a minute.
const PEER_TIME_ERROR: Duration = Duration::from_mins(1);

/// The gRPC time service.
pub(super) struct ClockService {
    machine: Arc<dyn Clock>,
    member: Arc<dyn Clock>,
}

impl ClockService {
    /// Creates the service from the system clock and the member's corrected clock.
    pub(super) fn new(machine: Arc<dyn Clock>, member: Arc<dyn Clock>) -> Self {
        Self { machine, member }
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Clocks for ClockService {
    async fn read_time(&self, request: Request<ReadTimeRequest>) -> Result<Response<ReadTimeReply>, Status> {
        let received = self.member.wall();
        if request.extensions().get::<PeerIdentity>().is_none() {
            return Err(Status::permission_denied("this request requires a client certificate"));
        }
        let apart = Duration::from_micros(received.0.abs_diff(self.machine.wall().0));
        let error = (apart > OWN_CLOCK_TOLERANCE).then_some(PEER_TIME_ERROR);
        Ok(Response::new(ReadTimeReply {
            received_us: received.0,
            error_us: error.map(|error| u64::try_from(error.as_micros()).unwrap_or(u64::MAX)),
            replied_us: self.member.wall().0,
        }))
    }
}
