//! The metadata of a request: its sequence number, its sender, the policy decision, and the time it was proposed.

use serde::{Deserialize, Serialize};
use strongroom_core::id::PolicyHash;
use strongroom_core::time::WallTime;

use crate::state::base::text::Subject;

/// Maximum cluster time that one Raft log entry can add. Even if the leader's clock is wrong by years, an entry
/// advances cluster time by only a minute.
pub const ACCRUED_STEP_MS_MAX: u64 = 60_000;

/// A request's sequence number within its session, assigned by the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sequence(pub u64);

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// The cluster itself, such as its scheduler or a watchdog.
    System,
    /// The holder of a certificate for this identity.
    Identity(Subject),
}

impl Actor {
    /// The actor's name in the audit log.
    pub fn as_str(&self) -> &str {
        match self {
            Self::System => "system",
            Self::Identity(subject) => subject.as_str(),
        }
    }
}

/// The result of the leader's evaluation of the access policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The request may take effect.
    Allowed,
    /// The request is denied. It is in the Raft log only to be audited, and every member rejects it.
    Denied,
}

/// The leader's authorisation decision on a request, and a hash of the access policies behind that decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// Whether the request is allowed.
    pub verdict: Verdict,
    /// Hash of the policy set; zeros if no policy was evaluated.
    pub policy_hash: PolicyHash,
}

impl Default for Decision {
    /// Allowed without policy evaluation.
    fn default() -> Self {
        Self { verdict: Verdict::Allowed, policy_hash: PolicyHash([0; PolicyHash::LEN]) }
    }
}

/// When the leader proposed the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Cluster time in milliseconds, in which the state machine measures durations.
    pub accrued_ms: u64,
    /// The leader's wall clock. It can jump, so it is used for display and where a rule needs calendar time.
    pub wall: WallTime,
}

impl Default for Stamp {
    fn default() -> Self {
        Self { accrued_ms: 0, wall: WallTime(0) }
    }
}

impl Stamp {
    /// The state machine's time after it applies a Raft log entry stamped with `given`. Cluster time never decreases,
    /// and advances by at most `ACCRUED_STEP_MS_MAX`.
    #[must_use]
    pub fn advanced(self, given: Self) -> Self {
        let furthest = self.accrued_ms.saturating_add(ACCRUED_STEP_MS_MAX);
        Self { accrued_ms: given.accrued_ms.clamp(self.accrued_ms, furthest), wall: given.wall }
    }
}
