//! Polls the other voters for their time.
//!
//! Polls run at startup, soon after the machine's clock jumps, and periodically (more often while this machine's clock
//! is wrong). The poll is the only request that accepts a peer certificate that is expired or not yet valid, because
//! the local clock can't be trusted to check the dates. The certificate chain, the peer's name and the deny-list are
//! checked as usual.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_platform::clock::{Clock, MonotonicTime, WallTime, pause};
use strongroom_proto::peers::v1::neighbours_client::NeighboursClient;
use strongroom_proto::peers::v1::{ReadClockReply, ReadClockRequest};
use tokio::task::JoinSet;

use super::vote::{PeerTime, Reading, VoteResult};
use super::{MemberClock, TimeSource};
use crate::id::MemberId;
use crate::server::dial::dial_member;
use crate::server::peers::Links;
use crate::server::{Engine, EngineError};

/// Interval between checks for a clock jump.
const JUMP_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between polls of the peers' clocks while no majority agrees on the time.
const POLL_INTERVAL_UNDECIDED: Duration = Duration::from_secs(1);
/// The interval between polls of the peers' clocks while the majority disagrees with this machine's clock.
const POLL_INTERVAL_WRONG: Duration = Duration::from_secs(15);
/// The interval between polls of the peers' clocks while the majority agrees with this machine's clock.
const POLL_INTERVAL_RIGHT: Duration = Duration::from_mins(10);
/// Timeout for one peer's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The task that polls the peers' clocks.
pub(crate) struct ClockWatch {
    pub(in crate::daemon) clock: Arc<MemberClock>,
    pub(in crate::daemon) engine: Engine,
    pub(in crate::daemon) links: Arc<Links>,
    pub(in crate::daemon) tls: Arc<ClientConfig>,
}

impl ClockWatch {
    /// Keeps the member's clock corrected until the engine stops.
    pub(in crate::daemon) async fn run(self) {
        let mut next = self.clock.monotonic();
        loop {
            let has_jumped = matches!(self.clock.time_source(), TimeSource::Jumped { .. });
            let now = self.clock.monotonic();
            if has_jumped || now >= next {
                next = match self.poll_voters().await {
                    Ok(verdict) => now.plus(poll_interval(verdict)),
                    Err(EngineError::Overloaded) => now.plus(POLL_INTERVAL_UNDECIDED),
                    Err(EngineError::Ended) => return,
                };
            }
            pause(JUMP_CHECK_INTERVAL).await;
        }
    }

    async fn poll_voters(&self) -> Result<VoteResult, EngineError> {
        let (me, mut voters) = self
            .engine
            .inspect(|member| (member.identity().member, member.machine().configuration().voters.clone()))
            .await?;
        let known = self.links.known();
        if voters.is_empty() {
            // The member has no Raft configuration yet, so treat every peer with a known address as a voter.
            voters = known.iter().map(|(member, _)| *member).collect();
        }
        let mut asked = JoinSet::new();
        for (member, address) in known.into_iter().filter(|(member, _)| voters.contains(member)) {
            let (clock, tls) = (Arc::clone(&self.clock), Arc::clone(&self.tls));
            asked.spawn(async move {
                let read = read(member, &address, tls, clock.as_ref());
                tokio::time::timeout(RESPONSE_TIMEOUT, read).await.ok().flatten()
            });
        }
        let mut peer_times = Vec::new();
        while let Some(answered) = asked.join_next().await {
            peer_times.extend(answered.ok().flatten());
        }
        Ok(self.clock.apply_vote(voters.len(), voters.contains(&me), &peer_times))
    }
}

const fn poll_interval(verdict: VoteResult) -> Duration {
    match verdict {
        VoteResult::None => POLL_INTERVAL_UNDECIDED,
        VoteResult::Wrong(_) => POLL_INTERVAL_WRONG,
        VoteResult::Right => POLL_INTERVAL_RIGHT,
    }
}

/// Reads one peer's clocks.
async fn read(member: MemberId, address: &str, tls: Arc<ClientConfig>, own: &MemberClock) -> Option<PeerTime> {
    let channel = dial_member(member, address, tls).await.ok()?;
    let asked = own.monotonic();
    let reply = NeighboursClient::new(channel).read_clock(ReadClockRequest {}).await.ok()?.into_inner();
    peer_time(asked, own.monotonic(), &reply)
}

/// Timestamps a peer's clock reply with `now`, or returns `None` if the reply took too long and is stale. The request
/// timeout is not enough: a suspended process can find an old reply when it resumes, without the timeout having fired.
fn peer_time(asked: MonotonicTime, now: MonotonicTime, reply: &ReadClockReply) -> Option<PeerTime> {
    let reading = |wall_us| Reading { at: now, wall: WallTime(wall_us) };
    let peer_time = PeerTime { machine: reading(reply.machine_us), member: reading(reply.member_us) };
    (now.since(asked) <= RESPONSE_TIMEOUT).then_some(peer_time)
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SimClock;

    use super::*;

    #[test]
    fn reply_delayed_by_a_suspended_process_is_dropped() {
        let clock = SimClock::starting_at(WallTime(0));
        let asked = clock.monotonic();
        let reply = ReadClockReply { machine_us: 7, member_us: 8 };
        clock.advance(RESPONSE_TIMEOUT);
        let heard = peer_time(asked, clock.monotonic(), &reply)
            .map(|peer_time| (peer_time.machine.wall, peer_time.member.wall));
        assert_eq!(heard, Some((WallTime(7), WallTime(8))));
        clock.advance(Duration::from_millis(1));
        assert_eq!(peer_time(asked, clock.monotonic(), &reply), None);
    }
}
