//! The context in which a command is applied: rows, log position, time, actor and configuration.
//!
//! Also has the row helpers that all commands share. They access nothing but rows.

use strongroom_core::features::FeatureLevel;
use strongroom_core::time::WallTime;

use crate::id::Position;
use crate::state::base::actor::Actor;
use crate::state::base::configuration::Configuration;
use crate::state::base::features::Features;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind};
use crate::state::base::rows::{Change, Table};

/// The context in which a command is applied.
pub(crate) struct Context<'a> {
    /// The state rows, including this command's uncommitted writes.
    pub(in crate::state) change: Change<'a>,
    /// The position of the Raft log entry that is being applied.
    pub(in crate::state) at: Position,
    /// The cluster time of the Raft log entry that is being applied.
    pub(in crate::state) now_ms: u64,
    /// The leader's wall clock when it proposed the entry.
    pub(in crate::state) wall: WallTime,
    /// The sender of the request.
    pub(in crate::state) actor: &'a Actor,
    /// The current voters and learners.
    pub(in crate::state) configuration: &'a Configuration,
    /// The (action, object) pairs of the audit events for the command's side effects. If the command succeeds, these
    /// events are appended after the command's own audit event.
    pub(in crate::state) consequences: Vec<(&'static str, String)>,
}

impl Context<'_> {
    /// Adds an audit event for a side effect of the command.
    pub(in crate::state) fn audit(&mut self, event: (&'static str, String)) {
        self.consequences.push(event);
    }

    /// Whether the cluster has enabled a feature level.
    pub(in crate::state) fn has_level(&self, level: FeatureLevel) -> Result<bool, Fault> {
        Ok(self.change.get::<Features>(&())?.unwrap_or_default() >= level)
    }

    /// Reads a row, and refuses the command if the row is missing.
    pub(in crate::state) fn need<T: Table>(&self, key: &T::Key, thing: ResourceKind) -> Result<T::Value, Fault> {
        Ok(self.change.get::<T>(key)?.ok_or(Refusal::Missing(thing))?)
    }

    /// Refuses the command if the row exists.
    pub(in crate::state) fn need_none<T: Table>(&self, key: &T::Key, thing: ResourceKind) -> Result<(), Fault> {
        match self.change.get::<T>(key)? {
            Some(_) => Err(Refusal::Exists(thing).into()),
            None => Ok(()),
        }
    }

    /// Sets a row.
    pub(in crate::state) fn put<T: Table>(&mut self, key: &T::Key, value: &T::Value) -> Result<(), Fault> {
        Ok(self.change.put::<T>(key, value)?)
    }
}
