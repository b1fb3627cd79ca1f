//! The trait that every command implements: how it is applied, audited and retried, and how many rows it may write.

use crate::state::base::context::Context;
use crate::state::base::outcome::Effected;

/// Whether a command may be sent without a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Applying it twice would do harm: a retry is known by its session and sequence.
    BySession,
    /// It compares before it sets, or says the same again: twice is as good as once.
    ByNature,
}

/// What the audit log says of a command.
pub(crate) struct Audited {
    /// `noun.verb`.
    pub(in crate::state) action: &'static str,
    /// What it was done to: an id or an operator's word.
    pub(in crate::state) object: String,
}

impl Audited {
    /// An action and its object.
    pub(in crate::state) fn new(action: &'static str, object: &impl ToString) -> Self {
        Self { action, object: object.to_string() }
    }
}

/// Rows that a command's effect writes at most, unless it says otherwise: what it is about, what that refers to, and a
/// few counters.
pub(crate) const ROWS_WRITTEN_MAX: usize = 16;

/// What a command does.
pub(crate) trait Effect {
    /// What the audit log says; nothing for commands without privilege.
    fn audited(&self) -> Option<Audited>;

    /// Whether it may be sent without a session.
    fn retry(&self) -> Retry {
        Retry::BySession
    }

    /// Rows that the effect writes at most; those of sessions and the audit log come on top. Tests hold each to it.
    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX
    }

    /// Takes effect, or is rejected; what a rejected command wrote is forgotten.
    fn apply(&self, cx: &mut Context<'_>) -> Effected;
}
