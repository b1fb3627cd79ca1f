//! Asks the other voters what their clocks say.
//!
//! Owns when they are asked: at the start, soon after a leap, more often while this machine's clock is wrong, and now and
//! then. The one question for which a certificate may be over or not good yet, since this end can't tell; its chain, its
//! name and the deny-list count as ever.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_platform::clock::{Clock, MonotonicTime, WallTime, pause};
use strongroom_proto::peers::v1::neighbours_client::NeighboursClient;
use strongroom_proto::peers::v1::{ReadClockReply, ReadClockRequest};
use tokio::task::JoinSet;

use super::vote::{Reading, Verdict, Word};
use super::{Course, MemberClock};
use crate::id::MemberId;
use crate::server::dial::dial_member;
use crate::server::peers::Links;
use crate::server::{Engine, EngineError};

/// How often it is looked whether the clock has leapt.
const LOOK: Duration = Duration::from_millis(250);
/// How soon the others are asked again when they did not decide.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How soon they are asked again while this machine's clock is wrong.
const WRONG_AGAIN_AFTER: Duration = Duration::from_secs(15);
/// How soon they are asked again when nothing is wrong.
const RIGHT_AGAIN_AFTER: Duration = Duration::from_mins(10);
/// How long one may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// What asking takes.
pub(crate) struct ClockWatch {
    pub(in crate::daemon) clock: Arc<MemberClock>,
    pub(in crate::daemon) engine: Engine,
    pub(in crate::daemon) links: Arc<Links>,
    pub(in crate::daemon) tls: Arc<ClientConfig>,
}

impl ClockWatch {
    /// Keeps the member's clock right for as long as the engine lasts.
    pub(in crate::daemon) async fn keep(self) {
        let mut next = self.clock.monotonic();
        loop {
            let has_leapt = matches!(self.clock.course(), Course::Leapt { .. });
            let now = self.clock.monotonic();
            if has_leapt || now >= next {
                next = match self.ask().await {
                    Ok(verdict) => now.plus(again_after(verdict)),
                    Err(EngineError::Overloaded) => now.plus(AGAIN_AFTER),
                    Err(EngineError::Ended) => return,
                };
            }
            pause(LOOK).await;
        }
    }

    async fn ask(&self) -> Result<Verdict, EngineError> {
        let (me, mut voters) = self
            .engine
            .inspect(|member| (member.identity().member, member.machine().configuration().voters.clone()))
            .await?;
        let known = self.links.known();
        if voters.is_empty() {
            // It has not heard of the group yet, but of where its members are.
            voters = known.iter().map(|(member, _)| *member).collect();
        }
        let mut asked = JoinSet::new();
        for (member, address) in known.into_iter().filter(|(member, _)| voters.contains(member)) {
            let (clock, tls) = (Arc::clone(&self.clock), Arc::clone(&self.tls));
            asked.spawn(async move {
                let read = read(member, &address, tls, clock.as_ref());
                tokio::time::timeout(ANSWER_TIME_MAX, read).await.ok().flatten()
            });
        }
        let mut words = Vec::new();
        while let Some(answered) = asked.join_next().await {
            words.extend(answered.ok().flatten());
        }
        Ok(self.clock.weigh(voters.len(), voters.contains(&me), &words))
    }
}

const fn again_after(verdict: Verdict) -> Duration {
    match verdict {
        Verdict::None => AGAIN_AFTER,
        Verdict::Wrong(_) => WRONG_AGAIN_AFTER,
        Verdict::Right => RIGHT_AGAIN_AFTER,
    }
}

/// What one member says of the time.
async fn read(member: MemberId, address: &str, tls: Arc<ClientConfig>, own: &MemberClock) -> Option<Word> {
    let channel = dial_member(member, address, tls).await.ok()?;
    let asked = own.monotonic();
    let reply = NeighboursClient::new(channel).read_clock(ReadClockRequest {}).await.ok()?.into_inner();
    word(asked, own.monotonic(), &reply)
}

/// An answer that came at some moment. One that was long on its way tells an earlier time: a process that stood still finds
/// it when it goes on, and no time limit has struck meanwhile.
fn word(asked: MonotonicTime, now: MonotonicTime, reply: &ReadClockReply) -> Option<Word> {
    let reading = |wall_us| Reading { at: now, wall: WallTime(wall_us) };
    let word = Word { machine: reading(reply.machine_us), member: reading(reply.member_us) };
    (now.since(asked) <= ANSWER_TIME_MAX).then_some(word)
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SimClock;

    use super::*;

    #[test]
    fn an_answer_that_waited_for_a_process_that_stood_still_is_dropped() {
        let clock = SimClock::starting_at(WallTime(0));
        let asked = clock.monotonic();
        let reply = ReadClockReply { machine_us: 7, member_us: 8 };
        clock.advance(ANSWER_TIME_MAX);
        let heard = word(asked, clock.monotonic(), &reply).map(|word| (word.machine.wall, word.member.wall));
        assert_eq!(heard, Some((WallTime(7), WallTime(8))));
        clock.advance(Duration::from_millis(1));
        assert_eq!(word(asked, clock.monotonic(), &reply), None);
    }
}
