//! The audit log is append-only. Every Merkle tree head (size and root) that a member has ever had must match a prefix
//! of the final log, because an audit checkpoint could have signed that head (RFC 6962, section 2.1.2; C2SP
//! `tlog-checkpoint`).

use std::collections::BTreeMap;

use strongroom_coordinator::id::LogIndex;
use strongroom_coordinator::member::Member;
use strongroom_coordinator::state::audit::{AuditEvents, head};
use strongroom_coordinator::state::{Rows, Unreadable};
use strongroom_core::audit::{Frontier, TreeHead, leaf_hash};

use super::InvariantViolation;

/// The number of Raft log entries between samples of a member's audit log size and root. A sample costs as much as
/// applying several entries.
const SAMPLE_INTERVAL: u64 = 16;
/// Number of audit events read per page.
const EVENTS_PER_PAGE: usize = 4_096;

#[derive(Default)]
pub(super) struct Audit {
    heads: BTreeMap<u64, TreeHead>,
    /// The Raft log index at which each host's audit log root was last sampled.
    last_sampled: BTreeMap<usize, LogIndex>,
}

impl Audit {
    pub(super) fn observe(&mut self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        let at = member.machine().position().index;
        if !at.0.is_multiple_of(SAMPLE_INTERVAL) || self.last_sampled.insert(host, at) == Some(at) {
            return Ok(());
        }
        let now =
            head(member.machine().rows()).map_err(|error| InvariantViolation::new("audit", format!("{error:?}")))?;
        let first = *self.heads.entry(now.size.0).or_insert(now);
        if first == now {
            Ok(())
        } else {
            Err(InvariantViolation::new("audit", format!("host {host} has {now:?}, others {first:?}")))
        }
    }

    /// Rebuilds the audit log's Merkle tree from the final events, and compares it with every root that was sampled
    /// during the run.
    pub(super) fn check_final(&self, rows: &Rows) -> Result<(), InvariantViolation> {
        let differing = self.differing(rows).map_err(|error| InvariantViolation::new("audit", format!("{error:?}")))?;
        match differing {
            None => Ok(()),
            Some(head) => Err(InvariantViolation::new("audit", format!("{head:?} is that of no beginning of the log"))),
        }
    }

    fn differing(&self, rows: &Rows) -> Result<Option<TreeHead>, Unreadable> {
        let (mut tree, mut after) = (Frontier::new(), None);
        let mut seen = self.heads.values().copied().peekable();
        loop {
            let events = rows.list::<AuditEvents>(&[], after.as_ref(), EVENTS_PER_PAGE)?;
            for (_, event) in &events {
                while let Some(head) = seen.next_if(|head| head.size.0 <= tree.size().0) {
                    if head != tree.head() {
                        return Ok(Some(head));
                    }
                }
                // Appending fails only at 2^63 events, which no run reaches.
                if tree.append(leaf_hash(event)).is_err() {
                    return Ok(None);
                }
            }
            match events.last() {
                Some((last, _)) => after = Some(*last),
                None => return Ok(seen.find(|head| *head != tree.head())),
            }
        }
    }
}
