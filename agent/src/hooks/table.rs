//! The table `[hooks.SOURCE]` of a configuration file.

use serde::{Deserialize, Serialize};

use super::Hooks;

/// The [`Hooks`] around a source's snapshots, and the hook after its restores.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HookTable {
    /// Command to run first. If it fails, no snapshot is taken. Default: none.
    before: Vec<String>,
    /// Command that pauses the application's writes just before the consistent view is established. If it fails, no
    /// snapshot is taken. Requires `thaw`. Default: none.
    freeze: Vec<String>,
    /// Command that resumes the application as soon as the consistent view is established. It always runs once `freeze`
    /// has started. Requires `freeze`. Default: none.
    thaw: Vec<String>,
    /// Command to run after a successful snapshot. Default: none.
    after: Vec<String>,
    /// Command to run after a failed snapshot. Default: none.
    failure: Vec<String>,
    /// Command to run last, after success or failure. Default: none.
    finally: Vec<String>,
    /// Command to run after a restore or an undo that wrote into the source's database. If it fails, the restore exits
    /// with 3. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    after_restore: Vec<String>,
    /// Timeout of each hook, in seconds. Default: 60.
    #[serde(deserialize_with = "strongroom_core::input::seconds")]
    timeout_s: u32,
    /// Maximum time that the application stays frozen, in seconds. If the consistent view is not established by then,
    /// `thaw` runs and no snapshot is taken. Default: 30.
    #[serde(deserialize_with = "strongroom_core::input::seconds")]
    frozen_s_max: u32,
}

impl Default for HookTable {
    fn default() -> Self {
        Self::new(Hooks::default(), Vec::new())
    }
}

impl HookTable {
    pub(crate) fn new(hooks: Hooks, after_restore: Vec<String>) -> Self {
        let Hooks { before, freeze, thaw, after, failure, finally, timeout_s, frozen_s_max } = hooks;
        Self { before, freeze, thaw, after, failure, finally, after_restore, timeout_s, frozen_s_max }
    }

    /// Splits the table into the hooks that run around snapshots, and the `after_restore` command.
    pub(crate) fn split(self) -> (Hooks, Vec<String>) {
        let Self { before, freeze, thaw, after, failure, finally, after_restore, timeout_s, frozen_s_max } = self;
        (Hooks { before, freeze, thaw, after, failure, finally, timeout_s, frozen_s_max }, after_restore)
    }
}
