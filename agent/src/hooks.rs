//! Hooks: an operator's programs that run around a snapshot.
//!
//! This module decides when each hook runs. The `freeze` hook pauses an application while the agent opens a consistent
//! view of its database, and `thaw` resumes the application. A marker file records each freeze, which guarantees the
//! thaw even after a crash. The order of the hooks and the backup's own steps:
//!
//! ```text
//! before ─► freeze ─► open the view ─► thaw ─► read the rows … ─► after, or failure ─► finally
//!             │                         ▲
//!             └─ marker written first ──┴─ always runs, in this process or the next
//! ```
//!
//! A hook is a program and its arguments; no shell is involved. Each hook receives a JSON description of the event on
//! its standard input.

mod freeze;
mod program;
mod restore;
mod table;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_platform::disk::{Disk, DiskError};

pub use freeze::{FrozenSource, thaw_what_is_left};
pub use program::HookError;
pub use restore::{AfterRestoreHook, RestoreHooks};
pub use table::HookTable;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::SnapshotHooks as Around;

/// Programs that run around the snapshots of a source. Each is a list of the program and its arguments; an empty list
/// disables the hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Hooks {
    /// Command to run first. If it fails, no snapshot is taken. Default: none.
    pub before: Vec<String>,
    /// Command that pauses the application's writes just before the consistent view is established. If it fails, no
    /// snapshot is taken. Requires `thaw`. Default: none.
    pub freeze: Vec<String>,
    /// Command that resumes the application as soon as the consistent view is established. It always runs once `freeze`
    /// has started. Requires `freeze`. Default: none.
    pub thaw: Vec<String>,
    /// Command to run after a successful snapshot. Default: none.
    pub after: Vec<String>,
    /// Command to run after a failed snapshot. Default: none.
    pub failure: Vec<String>,
    /// Command to run last, after success or failure. Default: none.
    pub finally: Vec<String>,
    /// Timeout of each hook, in seconds. Default: 60.
    #[serde(deserialize_with = "strongroom_core::input::seconds")]
    pub timeout_s: u32,
    /// Maximum time that the application stays frozen, in seconds. If the consistent view is not established by then,
    /// `thaw` runs and no snapshot is taken. Default: 30.
    #[serde(deserialize_with = "strongroom_core::input::seconds")]
    pub frozen_s_max: u32,
}

impl Default for Hooks {
    fn default() -> Self {
        let none = Vec::new;
        Self {
            before: none(),
            freeze: none(),
            thaw: none(),
            after: none(),
            failure: none(),
            finally: none(),
            timeout_s: 60,
            frozen_s_max: 30,
        }
    }
}

impl Hooks {
    /// Describes the problem if the hooks are invalid.
    pub fn fault(&self) -> Option<&'static str> {
        if self.freeze.is_empty() != self.thaw.is_empty() {
            return Some("`freeze` and `thaw` must be set together");
        }
        (self.timeout_s == 0 || self.frozen_s_max == 0)
            .then_some("`timeout_s` and `frozen_s_max` must be greater than 0")
    }

    const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_s as u64)
    }
}

/// Runs one source's hooks around one snapshot.
pub struct SnapshotHooks {
    hooks: Hooks,
    source: SourceId,
    name: String,
    disk: Arc<dyn Disk>,
}

/// The JSON document on a hook's standard input.
#[derive(Serialize)]
struct HookInput<'a> {
    schema: &'static str,
    schema_version: u32,
    event: &'a str,
    source: &'a str,
    id: SourceId,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot: Option<SnapshotId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
}

impl SnapshotHooks {
    /// Wraps a source's hooks. `disk` stores the marker file that lets the next process thaw a frozen application after
    /// a crash.
    pub const fn new(hooks: Hooks, source: SourceId, name: String, disk: Arc<dyn Disk>) -> Self {
        Self { hooks, source, name, disk }
    }

    fn input_json(&self, event: &str, snapshot: Option<SnapshotId>, code: Option<Code>) -> Vec<u8> {
        let (source, id, code) = (self.name.as_str(), self.source, code.map(|code| code.to_string()));
        let input = HookInput { schema: "strongroom-hook", schema_version: 1, event, source, id, snapshot, code };
        // Serialising strings and numbers can't fail.
        serde_json::to_vec(&input).unwrap_or_default()
    }

    /// Runs the `before` hook.
    pub fn begin(&self) -> Result<(), HookError> {
        program::run(&self.hooks.before, &self.input_json("before", None, None), self.hooks.timeout())
    }

    /// Runs the `after` or `failure` hook, and then `finally`. Their failures are only logged.
    pub fn end(&self, ended: Result<SnapshotId, Code>) {
        let (event, command) = match ended {
            Ok(_) => ("after", &self.hooks.after),
            Err(_) => ("failure", &self.hooks.failure),
        };
        for (event, command) in [(event, command), ("finally", &self.hooks.finally)] {
            let input = self.input_json(event, ended.ok(), ended.err());
            if let Err(error) = program::run(command, &input, self.hooks.timeout()) {
                tracing::warn!(source = %self.source, event, error = strongroom_host::chain_of(&error), "a hook has failed");
            }
        }
    }
}

impl From<DiskError> for HookError {
    fn from(error: DiskError) -> Self {
        Self::Unnoted(error)
    }
}

#[cfg(test)]
mod tests;
