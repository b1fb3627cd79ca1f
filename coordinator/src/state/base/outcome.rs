//! The outcome of a command: an answer, or the reason for its rejection.
//!
//! The session table persists both, so variants may only be appended. A rejected command changed nothing and would be
//! rejected again. A client that missed an outcome retrieves it by resending the same session and sequence number.

use serde::{Deserialize, Serialize};

use crate::state::base::rows::Unreadable;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ResourceKind as Thing;

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done(Answer),
    /// The command was rejected, and had no effect.
    Rejected(Refusal),
}

impl Outcome {
    /// The code of the refusal; empty for success.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Done(_) => "",
            Self::Rejected(refusal) => refusal.code(),
        }
    }
}

/// The result of a successful command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Success, without a value.
    Applied,
    /// The source's upload epoch. Writes under an older upload epoch are refused.
    Epoch(u64),
    /// The version of the deny-list that first included the denied certificate or identity.
    DenyVersion(u64),
    /// Whether the committed snapshot is protected. In the answer to `RegisterReceipt`, whether the source's newest
    /// snapshot is protected.
    Protected(bool),
}

/// The kinds of resource to which commands refer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Thing")]
pub enum ResourceKind {
    /// A legal territory.
    Jurisdiction,
    /// A failure domain.
    Region,
    /// A location.
    Site,
    /// A member of the cluster.
    Member,
    /// A join token.
    Token,
    /// A certificate.
    Certificate,
    /// A depot.
    Depot,
    /// An agent.
    Agent,
    /// A source.
    Source,
    /// A run.
    Run,
    /// An upload session.
    Upload,
    /// A snapshot.
    Snapshot,
    /// A pack.
    Pack,
    /// A receipt.
    Receipt,
    /// An operator.
    Operator,
    /// An entry of the deny-list.
    Denial,
    /// A key that signs the audit log.
    AuditKey,
    /// A checkpoint of the audit log.
    Checkpoint,
    /// The cluster's commit rule and preferred leader regions.
    Rules,
    /// A legal hold.
    Hold,
    /// A request for approval.
    Request,
    /// An operator's authenticator for one-time passwords.
    Authenticator,
    /// The signed keyring of a key domain.
    Keyring,
}

macro_rules! refusals {
    ($($(#[doc = $doc:literal])* $name:ident $(($field:ty))? = $code:literal, $text:literal;)*) => {
        /// The reason why a command was rejected, on which the caller can act.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
        pub enum Refusal {
            $($(#[doc = $doc])* #[error($text)] $name $(($field))?,)*
        }

        impl Refusal {
            /// The stable code, at most 16 characters.
            pub const fn code(&self) -> &'static str {
                match self { $(Self::$name { .. } => $code,)* }
            }

            #[cfg(test)]
            pub(crate) const CODES: &'static [&'static str] = &[$($code),*];
        }
    };
}

refusals! {
    /// The request's encoding version is unknown to this release.
    UnknownVersion = "version", "the request has an unsupported version";
    /// The request can't be decoded, or has an invalid field.
    Malformed = "malformed", "the request can't be read";
    /// The Raft log entry's index is not after that of the last applied entry.
    OutOfOrder = "order", "the entry is at or before the last applied entry";
    /// The command is not idempotent, and was sent without a session.
    SessionNeeded = "session-needed", "the command needs a client session";
    /// The session was never opened, or has expired. The outcomes of its earlier requests are unknown.
    NoSession = "no-session", "there is no such client session";
    /// Too many outcomes of the session are not acknowledged.
    SessionFull = "session-full", "the client session has too many unacknowledged outcomes";
    /// Too many sessions are open.
    SessionsFull = "sessions-full", "too many client sessions are open";
    /// The client has already acknowledged this outcome.
    AlreadyAcknowledged = "acknowledged", "the outcome was acknowledged and is no longer stored";
    /// A resource that the command refers to does not exist.
    Missing(ResourceKind) = "missing", "there is no such {0:?}";
    /// The resource that the command would create already exists.
    Exists(ResourceKind) = "exists", "the {0:?} already exists";
    /// The resource that the command would remove or move is in use.
    Referenced(ResourceKind) = "referenced", "the {0:?} is in use";
    /// The resource was retired, and its id is never reused.
    Retired(ResourceKind) = "retired", "the {0:?} is retired";
    /// The command is based on an outdated state of the resource.
    Changed(ResourceKind) = "changed", "the {0:?} was changed by another request";
    /// The command exceeds the limit for resources of this kind.
    TooMany(ResourceKind) = "too-many", "too many objects of type {0:?}";
    /// A jurisdiction that is named after a country must cover only that country.
    CountryMismatch = "country", "a jurisdiction named after a country code can cover only that country";
    /// The reported boot count is not higher than the recorded count: the data directory was rolled back or copied.
    StaleBoot(u64) = "stale-boot", "boot {0} was already recorded: the data directory was rolled back or copied";
    /// The secret, role or location does not match the token.
    TokenMismatch = "token-mismatch", "the token was created for a different purpose";
    /// The token has expired.
    TokenExpired = "token-expired", "the token has expired";
    /// The token was used or revoked.
    TokenClosed = "token-closed", "the token was used or revoked";
    /// The requested lifetime, or a field of the command, is too long.
    TooLong = "too-long", "the lifetime is too long";
    /// The identity or certificate is on the deny-list.
    Denied = "denied", "the identity or certificate is denied";
    /// The backup policy's settings are empty or out of range.
    BadContract = "bad-contract", "the backup policy's settings are out of range";
    /// The home domain determines the keys that encrypt the packs, so it never changes.
    DomainFixed = "domain-fixed", "a source's home domain can't change";
    /// The source is paused.
    Paused = "paused", "the source is paused";
    /// Another run of the source is in progress or queued.
    Busy = "busy", "another run of the source is in progress";
    /// The host group has reached its limit of concurrent runs.
    HostGroupFull = "host-group-full", "the host group has reached its limit of concurrent runs";
    /// The schedule period of this run already has a successful run, or a later period has begun.
    PeriodOver = "period-over", "the period already has a successful run, or has passed";
    /// The state has changed since the planner read it.
    PlanStale = "plan-stale", "the plan is based on outdated state";
    /// This upload was fenced by a newer upload of the source or by an operator.
    Fenced(u64) = "fenced", "fenced by epoch {0}";
    /// The upload was closed.
    UploadClosed = "upload-closed", "the upload is closed";
    /// The manifest head does not directly follow the source's newest manifest head.
    ChainBroken = "chain-broken", "the manifest head does not follow the source's newest one";
    /// The manifest head lists a pack of another source, lists a pack twice, or drops a pack that the previous head did
    /// not list.
    PackListBroken = "packs-broken", "the list of packs does not continue that of the previous manifest head";
    /// The source's backup policy does not allow the depot's location.
    Unlawful = "unlawful", "the depot is outside the jurisdictions of the source's backup policy";
    /// The depot is lost, and is not trusted until it is active again.
    DepotLost = "depot-lost", "the depot is marked as lost";
    /// At least one operator must remain who can operate the cluster.
    LastOperator = "last-operator", "the last operator can't be removed";
    /// An operator must have at least one role.
    NoRole = "no-role", "an operator must have at least one role";
    /// The identity belongs to another operator.
    IdentityTaken = "identity-taken", "the identity belongs to another operator";
    /// The access policy denies the request.
    Forbidden = "forbidden", "policy denies the request";
    /// The source is disabled.
    Disabled = "disabled", "the source is disabled";
    /// An incomplete snapshot does not count as a success.
    Incomplete = "incomplete", "the snapshot is incomplete and does not count as a success";
    /// The text is not a valid identity for a certificate.
    NotAnIdentity = "no-identity", "the name is not a SPIFFE id that a cluster issues certificates for";
    /// The deny-list is full, so the denial was not recorded.
    DenyListFull = "deny-list-full", "the deny-list is full, so the entry was not added: deny the issuer instead";
    /// A member's region can't change, because it is part of the member's identity.
    RegionFixed = "region-fixed", "a member's region can't change: join a new member in that region";
    /// The source is being moved to another agent.
    Moving = "moving", "the source is being moved to another agent";
    /// A hold covers the data that would be deleted.
    Held = "held", "a hold covers it";
    /// The snapshot can't be forgotten: a registered source always keeps its newest snapshot and its newest protected
    /// snapshot.
    Newest = "newest", "the newest snapshot of a source, its newest protected one, and both sides of a suspect change are always kept";
    /// The source's deletions are paused, because the retention guard detected a clock jump or a sudden change in the
    /// source's size.
    DeletionPaused = "deletion-paused", "the source's deletions are paused";
    /// The snapshot's trash period is over.
    Expired = "trash-expired", "the snapshot was forgotten, and its trash period is over";
    /// Only a removed source can be erased.
    NotRemoved = "not-removed", "the source is still registered";
    /// The depot can't release its copy, because the other depots' copies alone don't meet the backup policy.
    CopyNeeded = "copy-needed", "the depot's copy is needed to meet the backup policy";
    /// The source has a policy lock, so its residency rules can only be set to the rules signed in that lock.
    PolicyLocked = "policy-locked", "the source's residency policy is locked";
    /// A new policy lock must be valid, newer than the stored lock, and signed with the same key as the stored lock.
    BadLock = "bad-lock", "the policy lock is invalid, outdated or signed by a different key";
    /// A second person must approve the request with this id.
    ApprovalNeeded(u64) = "approval-needed", "request {0:016x} needs the approval of a second person";
    /// The requester tried to approve their own request.
    OwnRequest = "own-request", "a request can't be approved by its requester";
    /// While approvals are turned on, at least two people must be allowed to approve requests.
    TooFewApprovers = "few-approvers", "approvals need two people with the role operator or security-officer for all sources";
    /// A one-time password is not valid now.
    WrongCode = "totp-wrong", "the one-time password is wrong or has expired";
    /// This one-time password, or a later one, was already accepted.
    UsedCode = "totp-used", "the one-time password was already used";
    /// The caller has no authenticator.
    NotEnrolled = "totp-missing", "you have not enrolled an authenticator";
    /// The role `operator` always applies to the whole cluster, and a scope can't be empty.
    BadScope = "bad-scope", "the role operator can't be limited to sources, and a scope can't be empty";
    /// A keyring must have a valid signature from the authority of the stored keyring.
    BadKeyring = "bad-keyring", "the keyring is invalid, too large or signed by a different authority";
}

/// Why a command ended early: it was rejected, or the state can't be read.
#[derive(Debug)]
pub(crate) enum Fault {
    Refused(Refusal),
    Unreadable(Unreadable),
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Unreadable> for Fault {
    fn from(unreadable: Unreadable) -> Self {
        Self::Unreadable(unreadable)
    }
}

/// The result of applying a command.
pub(crate) type ApplyResult = Result<Answer, Fault>;

/// Rejects the command with `refusal` unless the condition holds.
pub(crate) fn require(holds: bool, refusal: Refusal) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(refusal) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn codes_are_distinct_and_short() {
        let distinct: BTreeSet<_> = Refusal::CODES.iter().collect();
        assert_eq!(distinct.len(), Refusal::CODES.len());
        assert!(Refusal::CODES.iter().all(|code| code.len() <= 16 && !code.is_empty()));
    }
}
