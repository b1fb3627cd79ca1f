//! Converts between the state's enum variants and their API names, and parses binary ids.
//!
//! Both directions are defined together, so that any listed value can be sent back in a request.

use strongroom_core::id::{AgentId, CertificateSerial, DepotId, DomainId, HostGroup, RunId, SourceId, TokenId};

use crate::state::enrolment::tokens::{JoinRole, TokenState};
use crate::state::registry::agents::AgentState;
use crate::state::registry::depots::DepotState;
use crate::state::registry::operators::OperatorRole;
use crate::state::registry::sources::Engine;
use crate::state::schedule::runs::{RunCause, RunOutcome, RunState};

/// An id that is encoded as bytes on the wire.
pub(super) trait Id: Sized {
    /// Parses the id. Returns `None` if the length is wrong.
    fn of(bytes: &[u8]) -> Option<Self>;
}

macro_rules! ids {
    ($($name:ident),*) => {
        $(impl Id for $name {
            fn of(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map($name)
            }
        })*
    };
}

ids!(AgentId, CertificateSerial, DepotId, DomainId, HostGroup, RunId, SourceId, TokenId);

macro_rules! words {
    ($($(#[$doc:meta])* $to:ident, $from:ident: $kind:ty { $($variant:path = $word:literal),* $(,)? })*) => {
        $(
            $(#[$doc])*
            pub(super) const fn $to(it: $kind) -> &'static str {
                match it { $($variant { .. } => $word,)* }
            }

            /// Parses the API name.
            pub(super) fn $from(word: &str) -> Option<$kind> {
                match word { $($word => Some($variant),)* _ => None }
            }
        )*
    };
}

words! {
    /// The API name of the role with which a join token's bearer is enrolled.
    join_role_word, join_role: JoinRole {
        JoinRole::Agent = "agent", JoinRole::Depot = "depot", JoinRole::Member = "member",
        JoinRole::Operator = "operator",
    }
    /// The API name of a depot's state, which determines whether it is trusted with copies.
    depot_state_word, depot_state: DepotState {
        DepotState::Active = "active", DepotState::Draining = "draining", DepotState::Lost = "lost",
    }
}

/// The name of an engine in the API.
pub(super) const fn engine_word(engine: Engine) -> &'static str {
    engine.word()
}

/// Parses an engine's name.
pub(super) fn engine(word: &str) -> Option<Engine> {
    Some(Engine::named(word)).filter(|engine| engine.word() == word)
}

/// Parses an operator role's name.
pub(super) fn role(word: &str) -> Option<OperatorRole> {
    OperatorRole::named(word)
}

/// The API name of an agent's state.
pub(super) const fn agent_state_word(state: AgentState) -> &'static str {
    match state {
        AgentState::Active => "active",
        AgentState::Retired => "retired",
    }
}

/// The API name of a token's state at `now_ms`.
pub(super) const fn token_state_word(state: TokenState, expires_ms: u64, now_ms: u64) -> &'static str {
    match state {
        TokenState::Open if expires_ms <= now_ms => "expired",
        TokenState::Open => "open",
        TokenState::Spent { .. } => "spent",
        TokenState::Revoked => "revoked",
    }
}

/// The API name of a run's cause.
pub(super) const fn cause_word(cause: RunCause) -> &'static str {
    match cause {
        RunCause::Schedule => "schedule",
        RunCause::Retry => "retry",
        RunCause::Manual => "manual",
        RunCause::Forced => "forced",
    }
}

/// The API name of a run's state.
pub(super) const fn run_state_word(state: RunState) -> &'static str {
    match state {
        RunState::Queued => "queued",
        RunState::Started => "started",
        RunState::Finished(RunOutcome::Succeeded { .. }) => "succeeded",
        RunState::Finished(RunOutcome::Durable { .. }) => "durable",
        RunState::Finished(RunOutcome::Failed { .. }) => "failed",
        RunState::Finished(RunOutcome::Abandoned) => "abandoned",
    }
}
