//! Detects whether this member's state is too stale to decide which peers may connect.
//!
//! The state includes the deny-list of revoked identities and certificates. On a partitioned member, that list may be
//! stale for days. So every second, a member tries to confirm *contact* with the leader, in three steps:
//!
//! 1. It requests the leader's Raft commit index.
//! 2. It checks that it has applied the Raft log up to that index.
//! 3. It refreshes its in-memory copy of the deny-list.
//!
//! A confirmed contact is dated at step 1, using only the monotonic clock. After half a minute without contact, the
//! member disconnects and refuses all peers except other members. Members are exempt because they could never reconnect
//! if they shut each other out. Raft ignores removed members anyway.
//!
//! A leader uses its own commit index. That is safe because a leader without a quorum steps down within two election
//! timeouts. A leader may also be unable to commit while it waits for an unreachable region. That is safe too, because
//! a revocation that is not committed has not been acknowledged.
//!
//! The longest time for which a revoked peer stays connected is therefore the sum of half a minute, two election
//! timeouts and one deny-list refresh. That is less than the minute that Strongroom guarantees.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::peers::v1::GetAgreedRequest;
use strongroom_proto::peers::v1::get_agreed_reply::Result as Agreed;
use strongroom_proto::peers::v1::peers_client::PeersClient;
use tonic::transport::Channel;

use super::engine::{Engine, EngineError};
use super::peers::Links;
use crate::id::{LogIndex, MemberId};
use crate::raft::{RaftStatus, Role};

/// How long a member may keep serving clients without confirming that it is up to date with the leader. An election, a
/// restart or a slow disk causes a shorter gap.
pub(super) const CUT_OFF_AFTER: Duration = Duration::from_secs(30);
/// Timeout for the leader to report its commit index.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Tracks when this member was last known to have applied all committed entries.
pub(super) struct Contact {
    /// The oldest commit index reported by the leader that this member has yet to apply, with the time at which this
    /// member requested it.
    pending: Option<(MonotonicTime, LogIndex)>,
    as_of: Option<MonotonicTime>,
    lost_after: Duration,
}

impl Contact {
    /// Creates a tracker that initially treats the member as out of date, because log entries may have been committed
    /// while the process was down.
    pub(super) const fn new(lost_after: Duration) -> Self {
        Self { pending: None, as_of: None, lost_after }
    }

    /// Records the commit index with which the leader answered a request sent at `asked`.
    pub(super) const fn record_commit_index(&mut self, asked: MonotonicTime, commit_index: LogIndex) {
        if self.pending.is_none() {
            self.pending = Some((asked, commit_index));
        }
    }

    /// Records a refresh of the deny-list. `applied` is the member's applied log index when the refresh began.
    pub(super) fn record_refresh(&mut self, applied: LogIndex) {
        if let Some((asked, commit_index)) = self.pending
            && commit_index <= applied
        {
            (self.as_of, self.pending) = (Some(asked), None);
        }
    }

    /// Whether this member was last known to be up to date with the leader too long ago. Its deny-list is then too
    /// stale to decide which peers may stay connected.
    pub(super) fn is_lost(&self, now: MonotonicTime) -> bool {
        self.as_of.is_none_or(|as_of| now.since(as_of) >= self.lost_after)
    }
}

/// This member's applied index and the leader's commit index, both read just before a refresh of the deny-list.
pub(super) struct LogProgress {
    /// The index applied on this member.
    pub(super) applied: LogIndex,
    /// The leader's commit index, if it responded.
    pub(super) commit_index: Option<LogIndex>,
}

/// A client that asks the current leader for its commit index.
pub(super) struct Leader {
    engine: Engine,
    links: Arc<Links>,
    open: Option<(MemberId, Channel)>,
}

impl Leader {
    pub(super) const fn new(engine: Engine, links: Arc<Links>) -> Self {
        Self { engine, links, open: None }
    }

    /// Fetches the leader's commit index, then this member's applied index.
    pub(super) async fn poll(&mut self) -> Result<LogProgress, EngineError> {
        let (standing, _) = self.local_status().await?;
        let commit_index = self.commit_index(standing).await;
        let (_, applied) = self.local_status().await?;
        Ok(LogProgress { applied, commit_index })
    }

    /// This member's Raft status and applied index.
    async fn local_status(&self) -> Result<(RaftStatus, LogIndex), EngineError> {
        self.engine.inspect(|member| (member.standing(), member.machine().position().index)).await
    }

    /// The leader's commit index, if there is a leader and it responds.
    async fn commit_index(&mut self, local_status: RaftStatus) -> Option<LogIndex> {
        if local_status.role == Role::Leader {
            return Some(local_status.committed);
        }
        let leader = local_status.leader?;
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, self.ask(leader)).await.ok().flatten();
        if answer.is_none() {
            self.open = None;
        }
        answer
    }

    async fn ask(&mut self, leader: MemberId) -> Option<LogIndex> {
        let known = self.open.as_ref().filter(|(member, _)| *member == leader).map(|(_, channel)| channel.clone());
        let channel = if let Some(channel) = known {
            channel
        } else {
            let channel = self.links.channel_to(leader).await?.ok()?;
            self.open.insert((leader, channel)).1.clone()
        };
        let reply = PeersClient::new(channel).get_agreed(GetAgreedRequest {}).await.ok()?;
        match reply.into_inner().result? {
            Agreed::Index(index) => Some(LogIndex(index)),
            Agreed::NotLeader(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::ORIGIN.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn a_member_has_no_contact_until_the_leader_responds() {
        let mut contact = Contact::new(CUT_OFF_AFTER);
        assert!(contact.is_lost(at(0)));
        contact.record_refresh(LogIndex(9));
        assert!(contact.is_lost(at(0)), "the local state may be stale");
    }

    #[test]
    fn contact_dates_from_the_request_and_counts_once_the_commit_index_is_applied() {
        let mut contact = Contact::new(CUT_OFF_AFTER);
        contact.record_commit_index(at(1), LogIndex(10));
        contact.record_refresh(LogIndex(9));
        assert!(contact.is_lost(at(2)), "an entry is missing, and may deny somebody");
        contact.record_refresh(LogIndex(10));
        assert!(!contact.is_lost(at(30)));
        assert!(contact.is_lost(at(31)));
    }

    #[test]
    fn a_lagging_member_keeps_contact_and_a_stalled_member_loses_it() {
        let mut contact = Contact::new(CUT_OFF_AFTER);
        for second in 0..100 {
            contact.record_commit_index(at(second), LogIndex(10 * second));
            contact.record_refresh(LogIndex((10 * second).saturating_sub(15)));
            assert!(second < 2 || !contact.is_lost(at(second)), "{second}");
        }
        for second in 100..140 {
            contact.record_commit_index(at(second), LogIndex(10 * second));
            contact.record_refresh(LogIndex(975));
        }
        assert!(contact.is_lost(at(140)), "the leader responds, but no entry is applied");
    }
}
