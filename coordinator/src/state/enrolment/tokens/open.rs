//! Counts the unspent tokens, and indexes them by expiry time.
//!
//! No Raft log entry is written when a token expires. Instead, minting a token removes a few expired ones from the
//! count, so unused tokens never block new ones.

use strongroom_core::id::TokenId;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;

/// Maximum number of unused join tokens.
pub const TOKENS_OPEN_MAX: u64 = 4_096;
/// Maximum number of expired join tokens that each `MintToken` removes from the count of open tokens. It is more than
/// one, so that a backlog of expired tokens shrinks.
const SWEPT_PER_MINT_MAX: usize = 4;

tables! {
    /// Open tokens by their expiry in cluster time.
    TokenEnds = TOKEN_ENDS: (u64, TokenId) => ();
}

/// Adds a new join token to the count of open tokens. Refuses if `TOKENS_OPEN_MAX` tokens are already open.
pub(super) fn opened(cx: &mut Context<'_>, expires_ms: u64, token: TokenId) -> Result<(), Fault> {
    let now_ms = cx.now_ms;
    let oldest = cx.change.list_before::<TokenEnds>(&[], None, SWEPT_PER_MINT_MAX)?;
    for (end, ()) in oldest.into_iter().filter(|((ended_ms, _), ())| *ended_ms <= now_ms) {
        cx.change.remove::<TokenEnds>(&end);
        cx.count_down(Counter::TokensOpen)?;
    }
    require(cx.count(Counter::TokensOpen)? < TOKENS_OPEN_MAX, Refusal::TooMany(ResourceKind::Token))?;
    cx.count_up(Counter::TokensOpen)?;
    cx.put::<TokenEnds>(&(expires_ms, token), &())
}

/// Removes a token from the count of open tokens when it is spent or revoked before it expires.
pub(super) fn closed(cx: &mut Context<'_>, expires_ms: u64, token: TokenId) -> Result<(), Fault> {
    cx.change.remove::<TokenEnds>(&(expires_ms, token));
    Ok(cx.count_down(Counter::TokensOpen)?)
}
