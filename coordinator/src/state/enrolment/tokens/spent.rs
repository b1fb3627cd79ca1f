//! Limits the retries of an enrolment whose token is already spent.
//!
//! ```text
//!   spent ─► certificate recorded ─► handed out
//!     │           ▲
//!     └─ retry with the same key within 15 minutes: the response or the certificate was lost
//! ```
//!
//! A token is spent before its certificate is recorded, and the signing member may crash or the leader be lost in
//! between. The bearer may therefore retry a bounded number of times, at any member, but only with the same key and
//! identity. The retry window starts when the token is spent and ignores its expiry, so a token spent in its last
//! second does not leave an identity without a certificate. The window closes at once if the identity is removed or
//! enrols again with another token.

use serde::{Deserialize, Serialize};
use strongroom_core::id::TokenId;

use super::{JoinRole, KeyDigest, TokenRow, TokenState, Tokens};
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, Thing, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::identity::holders::{CERTIFICATES_PER_DAY_MAX, turned_over_at};
use crate::state::identity::subject as spiffe;

/// How often the same bearer may spend a token. Members that know that it is spent don't ask for it, so that this is only
/// used up where one that asks is behind.
pub const SPENT_TIMES_MAX: u8 = 16;
/// Certificates that one token is answered with: each of them may have been lost on its way. Half of what a name gets in a
/// day, so that the next one in time is to be had.
pub const CERTIFICATES_OF_A_TOKEN_MAX: u8 = 4;

const _: () = assert!(CERTIFICATES_OF_A_TOKEN_MAX as usize * 2 <= CERTIFICATES_PER_DAY_MAX);

/// For how long after it was spent a token is answered again, in accrued time: enough to carry a host to another member, or
/// to start it anew, and short for whoever finds key and token in a folder that was left behind.
pub const ANSWERED_MS: u64 = 15 * 60 * 1_000;

/// BLAKE3 over the key and the id with which a token was spent: what a retry is known by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BearerDigest([u8; 32]);

/// How a token was spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// The place in the log of the entry that let somebody in.
    pub log_index: u64,
    /// Accrued time of that entry.
    pub at_ms: u64,
    /// With which key, and as whom.
    pub by: BearerDigest,
    /// How often.
    pub times: u8,
    /// Certificates that rest on it.
    pub certificates: u8,
}

impl BearerDigest {
    /// Of a key, and of an identity in bytes that no two of one role share.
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

    /// Of a key and the name that a certificate bears; nothing for a name that can't join.
    fn of_name(key: &KeyDigest, subject: &Subject) -> Option<Self> {
        let role = super::role(subject)?;
        Some(match spiffe::member(subject) {
            Some(member) => Self::new(key, role, &member.number().to_be_bytes()),
            None => Self::new(key, role, subject.as_str().as_bytes()),
        })
    }
}

impl Spent {
    /// Why whoever spent the token is not answered any more at an accrued time, as far as the token itself says.
    const fn end(&self, now_ms: u64) -> Option<Refusal> {
        if now_ms.saturating_sub(self.at_ms) >= ANSWERED_MS { Some(Refusal::TokenExpired) } else { None }
    }

    /// The same, spent once more.
    pub(super) fn again(self, cx: &Context<'_>, by: BearerDigest, subject: Option<&Subject>) -> Result<Self, Fault> {
        require(self.by == by && self.times < SPENT_TIMES_MAX, Refusal::TokenClosed)?;
        self.end(cx.now_ms).map_or(Ok(()), Err)?;
        if let Some(subject) = subject {
            require(turned_over_at(&cx.change, subject)? <= self.log_index, Refusal::TokenClosed)?;
        }
        Ok(Self { times: self.times.saturating_add(1), ..self })
    }
}

/// Counts a certificate for whoever spent a token with this key, under this name.
pub(crate) fn answer_once_more(
    cx: &mut Context<'_>,
    token: TokenId,
    key: &KeyDigest,
    subject: &Subject,
) -> Result<(), Fault> {
    let row = cx.need::<Tokens>(&token, Thing::Token)?;
    let TokenState::Spent(spent) = row.state else { return Err(Refusal::TokenClosed.into()) };
    require(BearerDigest::of_name(key, subject) == Some(spent.by), Refusal::TokenMismatch)?;
    spent.end(cx.now_ms).map_or(Ok(()), Err)?;
    require(turned_over_at(&cx.change, subject)? <= spent.log_index, Refusal::TokenClosed)?;
    require(spent.certificates < CERTIFICATES_OF_A_TOKEN_MAX, Refusal::TooMany(Thing::Certificate))?;
    let state = TokenState::Spent(Spent { certificates: spent.certificates.saturating_add(1), ..spent });
    cx.put::<Tokens>(&token, &TokenRow { state, ..row })
}

/// Why a token is worth nothing at an accrued time, as far as these rows know: for whoever asks before anything is
/// proposed. What is over stays over: rows that are behind may say that it is not, and never that it is.
pub fn worthless(rows: &Rows, row: &TokenRow, now_ms: u64) -> Result<Option<Refusal>, Unreadable> {
    Ok(match &row.state {
        TokenState::Revoked => Some(Refusal::TokenClosed),
        TokenState::Open if row.terms.expires_ms <= now_ms => Some(Refusal::TokenExpired),
        TokenState::Open if !row.names_the_same(rows)? => Some(Refusal::TokenClosed),
        TokenState::Open => None,
        TokenState::Spent(spent) => spent.end(now_ms),
    })
}

/// Why whoever bears a spent token is not answered with another certificate under this name, as far as these rows know.
pub fn unanswerable(
    rows: &Rows,
    spent: &Spent,
    by: &BearerDigest,
    subject: &Subject,
) -> Result<Option<Refusal>, Unreadable> {
    if spent.by != *by || turned_over_at(rows, subject)? > spent.log_index {
        return Ok(Some(Refusal::TokenClosed));
    }
    let is_used_up = spent.certificates >= CERTIFICATES_OF_A_TOKEN_MAX;
    Ok(is_used_up.then_some(Refusal::TooMany(Thing::Certificate)))
}
