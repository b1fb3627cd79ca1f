//! The outcome of a command: an answer, or the reason for its rejection.
//!
//! The session table persists both, so variants may only be appended. A rejected command changed nothing and would be
//! rejected again. A client that missed an outcome retrieves it by resending the same session and sequence number.

use serde::{Deserialize, Serialize};

use crate::state::base::rows::Unreadable;

/// What a command came to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It took effect.
    Done(Answer),
    /// It did not, and left nothing but this.
    Rejected(Refusal),
}

impl Outcome {
    /// The code of the refusal; nothing for success.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Done(_) => "",
            Self::Rejected(refusal) => refusal.code(),
        }
    }
}

/// What a command that took effect gives back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Nothing but that it is done.
    Applied,
    /// The fencing epoch under which writes are taken.
    Epoch(u64),
    /// The version of the deny-list from which the denial holds.
    DenyVersion(u64),
    /// Whether the snapshot, or those that a receipt bears upon, are protected now.
    Protected(bool),
}

/// Things that commands speak of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Thing {
    /// A legal territory.
    Jurisdiction,
    /// A failure domain.
    Region,
    /// A location.
    Site,
    /// A member of the group.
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
    /// A denial.
    Denial,
    /// A key that signs the audit log.
    AuditKey,
    /// A checkpoint of the audit log.
    Checkpoint,
    /// The rules of the group.
    Rules,
    /// A legal hold.
    Hold,
    /// A request for approval.
    Request,
    /// The source of an operator's one-time passwords.
    Authenticator,
    /// The signed keyring of a key domain.
    Keyring,
}

macro_rules! refusals {
    ($($(#[doc = $doc:literal])* $name:ident $(($field:ty))? = $code:literal, $text:literal;)*) => {
        /// Why a command was rejected: a fact that the caller can act on.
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
    /// The request is of a version that this program does not know.
    UnknownVersion = "version", "the request has an unsupported version";
    /// The request's bytes are those of none.
    Malformed = "malformed", "the request can't be read";
    /// The entry does not follow the last one.
    OutOfOrder = "order", "the entry is at or before the last applied entry";
    /// The command is not idempotent, and named no session.
    SessionNeeded = "session-needed", "the command needs a client session";
    /// The session was never opened, or expired; what its earlier requests came to is unknown.
    NoSession = "no-session", "there is no such client session";
    /// Too many outcomes of the session are not acknowledged.
    SessionFull = "session-full", "the client session has too many unacknowledged outcomes";
    /// Too many sessions are open.
    SessionsFull = "sessions-full", "too many client sessions are open";
    /// The client said that it needs this outcome no more.
    AlreadyAcknowledged = "acknowledged", "the outcome was acknowledged and is no longer stored";
    /// What the command names is not there.
    Missing(Thing) = "missing", "there is no such {0:?}";
    /// What the command would make is there already.
    Exists(Thing) = "exists", "the {0:?} already exists";
    /// What the command would remove or move is in use.
    Referenced(Thing) = "referenced", "the {0:?} is in use";
    /// What the command names was retired, and its id is never used again.
    Retired(Thing) = "retired", "the {0:?} is retired";
    /// The command rests on a state of the thing that is no longer so.
    Changed(Thing) = "changed", "the {0:?} was changed by another request";
    /// The command says more of the thing than is allowed.
    TooMany(Thing) = "too-many", "too many objects of type {0:?}";
    /// A country covers itself, and nothing else.
    CountryMismatch = "country", "a jurisdiction named after a country code can cover only that country";
    /// The boot number is not above the last one: the data folder was rolled back or copied.
    StaleBoot(u64) = "stale-boot", "boot {0} was already recorded: the data directory was rolled back or copied";
    /// The secret, role or place is not that of the token.
    TokenMismatch = "token-mismatch", "the token was created for a different purpose";
    /// The token's time is over.
    TokenExpired = "token-expired", "the token has expired";
    /// The token was used or revoked.
    TokenClosed = "token-closed", "the token was used or revoked";
    /// The lifetime asked for is too long.
    TooLong = "too-long", "the lifetime is too long";
    /// The identity or certificate is on the deny-list.
    Denied = "denied", "the identity or certificate is denied";
    /// The terms of the contract are empty, or beyond what can be promised.
    BadContract = "bad-contract", "the backup policy's settings are out of range";
    /// The home domain says whose keys seal the packs, and never changes.
    DomainFixed = "domain-fixed", "a source's home domain can't change";
    /// The source is paused.
    Paused = "paused", "the source is paused";
    /// Another run of the source is under way, or waits.
    Busy = "busy", "another run of the source is in progress";
    /// As many runs as the host group allows are under way.
    HostGroupFull = "host-group-full", "the host group has reached its limit of concurrent runs";
    /// The period has its success, or a later one began.
    PeriodOver = "period-over", "the period already has a successful run, or has passed";
    /// The planner saw another state than there is.
    PlanStale = "plan-stale", "the plan is based on outdated state";
    /// A newer upload of the source, or an operator, fenced this one.
    Fenced(u64) = "fenced", "fenced by epoch {0}";
    /// The upload was closed.
    UploadClosed = "upload-closed", "the upload is closed";
    /// The head does not continue the source's newest one.
    ChainBroken = "chain-broken", "the manifest head does not follow the source's newest one";
    /// The head lists packs that another source owns, lists one twice, or drops one that was not listed.
    PackListBroken = "packs-broken", "the list of packs does not continue that of the previous manifest head";
    /// The depot lies where the source's contract does not allow.
    Unlawful = "unlawful", "the depot is outside the jurisdictions of the source's backup policy";
    /// The depot is lost, and is not trusted until it is active again.
    DepotLost = "depot-lost", "the depot is marked as lost";
    /// Somebody must be left who can operate the installation.
    LastOperator = "last-operator", "the last operator can't be removed";
    /// Whoever is an operator has a role.
    NoRole = "no-role", "an operator must have at least one role";
    /// The identity is another operator's.
    IdentityTaken = "identity-taken", "the identity belongs to another operator";
    /// Policy denies what was asked.
    Forbidden = "forbidden", "policy denies the request";
    /// The source is disabled.
    Disabled = "disabled", "the source is disabled";
    /// A snapshot that lacks something is no success.
    Incomplete = "incomplete", "the snapshot is incomplete and does not count as a success";
    /// The text is no name that a certificate could bear.
    NotAnIdentity = "no-identity", "the name is not a SPIFFE id that a cluster issues certificates for";
    /// The deny-list has no room; what was to be denied is not denied.
    DenyListFull = "deny-list-full", "the deny-list is full, so the entry was not added: deny the issuer instead";
    /// A member's name bears its region.
    RegionFixed = "region-fixed", "a member's region can't change: join a new member in that region";
    /// The source is between two agents.
    Moving = "moving", "the source is being moved to another agent";
    /// A hold covers what was to be deleted.
    Held = "held", "a hold covers it";
    /// A registered source keeps its newest snapshot and its newest protected one.
    Newest = "newest", "the newest snapshot of a source, its newest protected one, and both sides of a suspect change are always kept";
    /// A guard has paused the source's deletions.
    DeletionPaused = "deletion-paused", "the source's deletions are paused";
    /// The snapshot has left the trash.
    Expired = "trash-expired", "the snapshot was forgotten, and its trash period is over";
    /// Only a removed source can be erased.
    NotRemoved = "not-removed", "the source is still registered";
    /// The other depots do not provide all required copies.
    CopyNeeded = "copy-needed", "the depot's copy is needed to meet the backup policy";
    /// The residency rules of a locked source can only change to the signed ones.
    PolicyLocked = "policy-locked", "the source's residency policy is locked";
    /// A lock must be valid, newer than the stored one, and signed by its key.
    BadLock = "bad-lock", "the policy lock is invalid, outdated or signed by a different key";
    /// A second person must approve the request with this id.
    ApprovalNeeded(u64) = "approval-needed", "request {0:016x} needs the approval of a second person";
    /// The requester tried to approve.
    OwnRequest = "own-request", "a request can't be approved by its requester";
    /// Approvals need two people who may give them.
    TooFewApprovers = "few-approvers", "approvals need two people with the role operator or security-officer for all sources";
    /// A one-time password is not valid now.
    WrongCode = "totp-wrong", "the one-time password is wrong or has expired";
    /// A one-time password, or a later one, was accepted before.
    UsedCode = "totp-used", "the one-time password was already used";
    /// The caller has no authenticator.
    NotEnrolled = "totp-missing", "you have not enrolled an authenticator";
    /// The role `operator` always holds for the whole cluster.
    BadScope = "bad-scope", "the role operator can't be limited to sources, and a scope can't be empty";
    /// A keyring must be validly signed, by the authority of the stored one.
    BadKeyring = "bad-keyring", "the keyring is invalid, too large or signed by a different authority";
}

/// Why a command ended early: rejected, or the state can't be read.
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

/// What a command's effect gives.
pub(crate) type Effected = Result<Answer, Fault>;

/// Rejects for a reason unless a condition holds.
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
