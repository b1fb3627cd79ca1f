//! Runs a source's hooks around a restore.
//!
//! A freeze has no time limit and no automatic thaw after a crash: a half-restored application should stay frozen.

use std::time::Duration;

use strongroom_core::id::SourceId;

use super::{HookError, Hooks, program};

/// The hooks of one source.
#[derive(Clone, Debug)]
pub struct RestoreHooks {
    hooks: Hooks,
    source: SourceId,
    name: String,
}

impl RestoreHooks {
    /// The hooks of a source; `None` if it has no freeze hook.
    pub fn new(hooks: Hooks, source: SourceId, name: String) -> Option<Self> {
        (!hooks.freeze.is_empty()).then_some(Self { hooks, source, name })
    }

    /// The source's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The command that resumes the application.
    pub fn thaw_command(&self) -> &[String] {
        &self.hooks.thaw
    }

    /// Suspends the application's changes.
    pub fn freeze(&self) -> Result<(), HookError> {
        self.run(&self.hooks.freeze, "freeze")
    }

    /// Resumes the application's changes.
    pub fn thaw(&self) -> Result<(), HookError> {
        self.run(&self.hooks.thaw, "thaw")
    }

    fn run(&self, command: &[String], event: &str) -> Result<(), HookError> {
        let input = serde_json::json!({
            "schema": "strongroom-hook",
            "schema_version": 1,
            "event": event,
            "operation": "restore",
            "source": self.name,
            "id": self.source,
        });
        program::run(command, input.to_string().as_bytes(), self.hooks.timeout())
    }
}

/// The `after_restore` hook of one source.
#[derive(Clone, Debug)]
pub struct AfterRestoreHook {
    command: Vec<String>,
    timeout: Duration,
}

impl AfterRestoreHook {
    /// Creates a hook that runs `command` with the same timeout as the source's other `hooks`.
    pub(crate) const fn new(command: Vec<String>, hooks: &Hooks) -> Self {
        Self { command, timeout: hooks.timeout() }
    }

    /// The program and its arguments.
    pub fn command(&self) -> &[String] {
        &self.command
    }

    /// Runs the hook with this standard input.
    pub fn run(&self, input: &[u8]) -> Result<(), HookError> {
        program::run(&self.command, input, self.timeout)
    }
}
