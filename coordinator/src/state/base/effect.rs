//! The trait that every command implements: how it is applied, audited and retried, and how many rows it may write.

use crate::state::base::context::Context;
use crate::state::base::outcome::ApplyResult;

/// Whether a command may be sent without a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The command is not idempotent. A retry is recognised by its session and sequence number.
    NeedsSession,
    /// The command is idempotent: it is a compare-and-set, or writes the same value again.
    Idempotent,
}

/// The audit event of a command.
pub(crate) struct Audited {
    /// The action, as `noun.verb`.
    pub(in crate::state) action: &'static str,
    /// The object of the action: an id, or a name that an operator chose.
    pub(in crate::state) object: String,
}

impl Audited {
    /// Creates the event from an action and its object.
    pub(in crate::state) fn new(action: &'static str, object: &impl ToString) -> Self {
        Self { action, object: object.to_string() }
    }
}

/// Default limit on the state rows that one command writes. Enough for the changed resource's row, the rows that it
/// refers to, and a few counters.
pub(crate) const ROWS_WRITTEN_MAX: usize = 16;

/// The behaviour of a command.
pub(crate) trait Effect {
    /// The audit event; `None` for unprivileged commands.
    fn audited(&self) -> Option<Audited>;

    /// Whether the command may be sent without a session.
    fn retry(&self) -> Retry {
        Retry::NeedsSession
    }

    /// Maximum number of rows that the command writes, excluding session and audit rows. Tests enforce it.
    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX
    }

    /// Applies or rejects the command. The writes of a rejected command are discarded.
    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult;
}
