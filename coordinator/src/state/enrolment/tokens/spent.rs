//! Lets a host or operator retry an enrolment that failed after its single-use join token was spent.
//!
//! The token is spent first, and the new certificate is recorded afterwards. In between, the member that signs the
//! certificate may crash, or the cluster may lose its leader. The steps of an enrolment:
//!
//! ```text
//!   spent ─► certificate recorded ─► handed out
//!     │           ▲
//!     └─ retry with the same key within 15 minutes: the response or the certificate was lost
//! ```
//!
//! Retries may go to any member, within these limits:
//!
//! - Their number is bounded, and they must use the same key and identity as the first attempt.
//! - They must arrive within 15 minutes of spending the token. The token's expiry is ignored, so that a token spent in
//!   its last second still yields a certificate.
//! - They are refused as soon as the identity is removed, or enrols again with another token.

use serde::{Deserialize, Serialize};
use strongroom_core::id::TokenId;

use super::{JoinRole, KeyDigest, TokenRow, TokenState, Tokens};
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::identity::holders::{CERTIFICATES_PER_DAY_MAX, all_revoked_at};
use crate::state::identity::subject as spiffe;

/// Maximum number of `SpendToken` commands accepted for one token, including retries by the same party. A member that
/// already knows the token is spent does not propose the command again, so only lagging members use up this limit.
pub const SPENT_TIMES_MAX: u8 = 16;
/// Maximum number of certificates issued for one join token. More than one is allowed, because a certificate may be
/// lost in transit. This is half of an identity's daily certificate limit, which leaves room for regular renewals.
pub const CERTIFICATES_OF_A_TOKEN_MAX: u8 = 4;

const _: () = assert!(CERTIFICATES_OF_A_TOKEN_MAX as usize * 2 <= CERTIFICATES_PER_DAY_MAX);

/// The retry window after a token is spent, in cluster time.
///
/// It is long enough to restart the host or to try another member, and short enough to limit the use of a key and token
/// that are found in an abandoned directory.
pub const ANSWERED_MS: u64 = 15 * 60 * 1_000;

/// BLAKE3 hash of the key and identity with which a token was spent, by which a retry is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BearerDigest([u8; 32]);

/// How a token was spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// The index of the Raft log entry that first spent the token.
    pub log_index: u64,
    /// The cluster time at which the token was first spent.
    pub at_ms: u64,
    /// The digest of the key and identity of the party that spent the token.
    pub by: BearerDigest,
    /// Number of times that the token was spent, including retries.
    pub times: u8,
    /// Number of certificates issued for the token.
    pub certificates: u8,
}

impl BearerDigest {
    /// The digest of a key and an identity. The identity's bytes must be unique within its role.
    pub(super) fn new(key: &KeyDigest, role: JoinRole, identity: &[u8]) -> Self {
        let role = match role {
            JoinRole::Agent => 0,
            JoinRole::Depot => 1,
            JoinRole::Member => 2,
            JoinRole::Operator => 3,
        };
        let mut hasher = blake3::Hasher::new_derive_key("strongroom v1 bearer of a join token");
        hasher.update(&key.0).update(&[role]).update(identity);
        Self(*hasher.finalize().as_bytes())
    }

    /// The digest of a key and a certificate's subject; `None` for a subject that can't enrol.
    fn of_subject(key: &KeyDigest, subject: &Subject) -> Option<Self> {
        let role = super::role(subject)?;
        Some(match spiffe::member(subject) {
            Some(member) => Self::new(key, role, &member.number().to_be_bytes()),
            None => Self::new(key, role, subject.as_str().as_bytes()),
        })
    }
}

impl Spent {
    /// The refusal for a retry at cluster time `now_ms`, if the retry window has closed.
    const fn retry_refusal(&self, now_ms: u64) -> Option<Refusal> {
        if now_ms.saturating_sub(self.at_ms) >= ANSWERED_MS { Some(Refusal::TokenExpired) } else { None }
    }

    /// Checks that another use of a spent token is a permitted retry by the same party, and returns the updated record.
    pub(super) fn retried(self, cx: &Context<'_>, by: BearerDigest, subject: Option<&Subject>) -> Result<Self, Fault> {
        require(self.by == by && self.times < SPENT_TIMES_MAX, Refusal::TokenClosed)?;
        self.retry_refusal(cx.now_ms).map_or(Ok(()), Err)?;
        if let Some(subject) = subject {
            require(all_revoked_at(&cx.change, subject)? <= self.log_index, Refusal::TokenClosed)?;
        }
        Ok(Self { times: self.times.saturating_add(1), ..self })
    }
}

/// Counts another certificate for a spent token, which must have been spent with this key and subject.
pub(crate) fn count_token_certificate(
    cx: &mut Context<'_>,
    token: TokenId,
    key: &KeyDigest,
    subject: &Subject,
) -> Result<(), Fault> {
    let row = cx.need::<Tokens>(&token, ResourceKind::Token)?;
    let TokenState::Spent(spent) = row.state else { return Err(Refusal::TokenClosed.into()) };
    require(BearerDigest::of_subject(key, subject) == Some(spent.by), Refusal::TokenMismatch)?;
    spent.retry_refusal(cx.now_ms).map_or(Ok(()), Err)?;
    require(all_revoked_at(&cx.change, subject)? <= spent.log_index, Refusal::TokenClosed)?;
    require(spent.certificates < CERTIFICATES_OF_A_TOKEN_MAX, Refusal::TooMany(ResourceKind::Certificate))?;
    let state = TokenState::Spent(Spent { certificates: spent.certificates.saturating_add(1), ..spent });
    cx.put::<Tokens>(&token, &TokenRow { state, ..row })
}

/// The reason why a token is unusable at cluster time `now_ms`, if any. Callers check this before they propose
/// `SpendToken`.
///
/// A token never becomes usable again, so a lagging member may miss a refusal but never refuses wrongly.
pub fn worthless(rows: &Rows, row: &TokenRow, now_ms: u64) -> Result<Option<Refusal>, Unreadable> {
    Ok(match &row.state {
        TokenState::Revoked => Some(Refusal::TokenClosed),
        TokenState::Open if row.terms.expires_ms <= now_ms => Some(Refusal::TokenExpired),
        TokenState::Open if !row.is_operator_unchanged(rows)? => Some(Refusal::TokenClosed),
        TokenState::Open => None,
        TokenState::Spent(spent) => spent.retry_refusal(now_ms),
    })
}

/// The reason why the party that spent a token can't get another certificate for `subject`. Returns `None` if this
/// member's state shows no such reason.
pub fn unanswerable(
    rows: &Rows,
    spent: &Spent,
    by: &BearerDigest,
    subject: &Subject,
) -> Result<Option<Refusal>, Unreadable> {
    if spent.by != *by || all_revoked_at(rows, subject)? > spent.log_index {
        return Ok(Some(Refusal::TokenClosed));
    }
    let is_used_up = spent.certificates >= CERTIFICATES_OF_A_TOKEN_MAX;
    Ok(is_used_up.then_some(Refusal::TooMany(ResourceKind::Certificate)))
}
