//! The metadata of a request: its sequence number, its sender, the policy decision, and the time it was proposed.

use serde::{Deserialize, Serialize};
use strongroom_core::id::PolicyHash;
use strongroom_core::time::WallTime;

use crate::state::base::text::Subject;

/// The accrued time that one entry may add at most: a leader whose clock is wrong by years moves the group a minute.
pub const ACCRUED_STEP_MS_MAX: u64 = 60_000;

/// A request's number within its session, counted by the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sequence(pub u64);

/// Who asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// The group itself: its scheduler, its watchdogs.
    System,
    /// Whoever holds a certificate of this identity.
    Identity(Subject),
}

impl Actor {
    /// The actor as the audit log names it.
    pub fn as_str(&self) -> &str {
        match self {
            Self::System => "system",
            Self::Identity(subject) => subject.as_str(),
        }
    }
}

/// What policy said to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The request may take effect.
    Allowed,
    /// It may not. Such a request is in the log for the audit's sake, and is rejected by every member.
    Denied,
}

/// How the leader decided upon the request, and by which policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// What they said.
    pub verdict: Verdict,
    /// Hash of the set of policies; zeros where none was asked.
    pub policy_hash: PolicyHash,
}

impl Default for Decision {
    /// Allowed, and no policy was asked.
    fn default() -> Self {
        Self { verdict: Verdict::Allowed, policy_hash: PolicyHash([0; PolicyHash::LEN]) }
    }
}

/// When the leader proposed the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Accrued cluster time in milliseconds. All durations count in it.
    pub accrued_ms: u64,
    /// The leader's wall clock, for people; nothing is decided by it.
    pub wall: WallTime,
}

impl Default for Stamp {
    fn default() -> Self {
        Self { accrued_ms: 0, wall: WallTime(0) }
    }
}

impl Stamp {
    /// The stamp after an entry that was given one: accrued time never goes back, and forward by a bounded step.
    #[must_use]
    pub fn advanced(self, given: Self) -> Self {
        let furthest = self.accrued_ms.saturating_add(ACCRUED_STEP_MS_MAX);
        Self { accrued_ms: given.accrued_ms.clamp(self.accrued_ms, furthest), wall: given.wall }
    }
}
