//! Validates a peer's message before it is passed to Raft.
//!
//! The `raft` crate panics on several malformed or stale messages, and mistakes others for local ones (for example, a
//! message without a term). A rejected message is dropped with a warning. A message showing that this member has lost
//! acknowledged entries yields [`Verdict::Amnesia`], which quarantines the member.

use raft::Raft;
use raft::eraftpb::{Message, MessageType};

use super::frame::NUMBER_MAX;
use super::log_cache::LogCache;
use crate::id::LogIndex;

/// Maximum size of a message's context, which is a campaign type or a read token.
const CONTEXT_BYTES_MAX: usize = 64;
/// Maximum number of entries in a message. The leader sends batches of about one MiB, and entries are rarely below 64
/// bytes.
const ENTRIES_MAX: usize = 65_536;

/// Why a message is not passed to Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Verdict {
    /// The message violates the protocol.
    #[error("invalid Raft message: {what}")]
    Malformed {
        /// The invalid part.
        what: &'static str,
    },
    /// This member has lost log entries that it acknowledged, and that the leader relies on.
    #[error("the leader expects entries up to {known} on this member, but the log ends at {last}")]
    Amnesia {
        /// The index that this member is known to have acknowledged.
        known: LogIndex,
        /// The last index in this member's log.
        last: LogIndex,
    },
}

/// Checks a message against this member's Raft state, and removes any part that is unsafe to pass to `RawNode::step`.
pub(super) fn check(message: &mut Message, raft: &Raft<LogCache>) -> Result<(), Verdict> {
    let refuse = |what| Err(Verdict::Malformed { what });
    if message.term == 0 {
        return refuse("no term");
    }
    let numbers =
        [message.term, message.log_term, message.index, message.commit, message.commit_term, message.reject_hint];
    if numbers.iter().any(|number| *number > NUMBER_MAX) {
        return refuse("a number is out of range");
    }
    if message.context.len() > CONTEXT_BYTES_MAX {
        return refuse("the context is too long");
    }
    if message.request_snapshot != 0 {
        return refuse("a request for a snapshot");
    }
    let kind = message.get_msg_type();
    if !message.entries.is_empty() && kind != MessageType::MsgAppend {
        return refuse("unexpected entries for this message type");
    }
    if message.has_snapshot() != (kind == MessageType::MsgSnapshot) {
        return refuse("an unexpected or missing snapshot");
    }
    match kind {
        MessageType::MsgAppend => check_append(message),
        MessageType::MsgHeartbeat => check_heartbeat(message, raft),
        MessageType::MsgAppendResponse => check_append_response(message, raft),
        MessageType::MsgSnapshot => check_snapshot(message),
        MessageType::MsgTimeoutNow if message.from != raft.leader_id || message.term != raft.term => {
            refuse("a request to campaign from a non-leader")
        }
        _ => Ok(()),
    }
}

fn check_append(message: &Message) -> Result<(), Verdict> {
    let refuse = |what| Err(Verdict::Malformed { what });
    if message.entries.len() > ENTRIES_MAX {
        return refuse("too many entries");
    }
    if message.log_term > message.term || (message.log_term == 0) != (message.index == 0) {
        return refuse("an invalid term before the entries");
    }
    let mut before = message.log_term.max(1);
    for (entry, number) in message.entries.iter().zip(1_u64..) {
        if entry.index != message.index.saturating_add(number) {
            return refuse("entries with a gap");
        }
        if entry.term < before || entry.term > message.term {
            return refuse("entries with decreasing or future terms");
        }
        before = entry.term;
    }
    Ok(())
}

/// Checks whether a heartbeat shows that this member has lost log entries. A heartbeat's commit index never exceeds
/// what this member has acknowledged, so a commit index beyond the end of the log proves a loss.
///
/// The loss is reported only if this member already knows the sender as its leader. Otherwise the heartbeat is accepted
/// with a lowered commit index, so that it only announces the leader. The next heartbeat then reveals the loss. The
/// first one can't simply be dropped: an idle leader sends nothing else from which a restarted member could learn who
/// leads.
fn check_heartbeat(message: &mut Message, raft: &Raft<LogCache>) -> Result<(), Verdict> {
    let last = raft.raft_log.last_index();
    if message.commit <= last || message.term < raft.term {
        return Ok(());
    }
    if message.term == raft.term && message.from == raft.leader_id {
        return Err(Verdict::Amnesia { known: LogIndex(message.commit), last: LogIndex(last) });
    }
    message.commit = raft.raft_log.committed;
    Ok(())
}

fn check_append_response(message: &Message, raft: &Raft<LogCache>) -> Result<(), Verdict> {
    if message.term != raft.term {
        return Ok(());
    }
    if !message.reject && message.index > raft.raft_log.last_index() {
        return Err(Verdict::Malformed { what: "an acknowledgement of entries that do not exist" });
    }
    if message.reject && message.reject_hint > message.index {
        return Err(Verdict::Malformed { what: "a hint after the rejected index" });
    }
    Ok(())
}

fn check_snapshot(message: &Message) -> Result<(), Verdict> {
    let refuse = |what| Err(Verdict::Malformed { what });
    let metadata = message.get_snapshot().get_metadata();
    if metadata.index == 0 || metadata.index > NUMBER_MAX || metadata.term == 0 || metadata.term > message.term {
        return refuse("a snapshot with an invalid log position");
    }
    if !super::wire::configuration(metadata.get_conf_state()).is_sound() {
        return refuse("a snapshot with an invalid configuration");
    }
    Ok(())
}
