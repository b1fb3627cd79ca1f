//! The setting for guards: safety checks that refuse some operations that earlier releases accepted.

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;

tables! {
    /// Whether guards (safety checks that earlier releases lacked) are on. A cluster that was upgraded from such a
    /// release has no row until the setting is changed.
    Guards = GUARDS: () => bool;
    /// The generation of the guards that were last turned on. Without a row it is 1.
    #[doc(hidden)]
    GuardGeneration = GUARD_GENERATION: () => u32;
}

/// The guards that the feature level `CONTROLS` adds: every change that is not listed as harmless needs an approval, and
/// output for programs hides secrets.
pub(crate) const SECOND_GENERATION: u32 = 2;

/// The newest generation of guards that is on; 0 if they are off.
pub(crate) fn generation(rows: &impl Lookup) -> Result<u32, Unreadable> {
    Ok(if rows.row::<Guards>(&())? == Some(true) { rows.row::<GuardGeneration>(&())?.unwrap_or(1) } else { 0 })
}

/// Turns guards on or off. Guards are safety checks that refuse some operations that earlier releases accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetGuards {
    /// The new setting.
    pub is_on: bool,
    /// Whether the command only sets the default for a new cluster. If so, the command is ignored when the cluster
    /// already has a source or a guards setting.
    pub is_initial: bool,
}

impl Effect for SetGuards {
    fn audited(&self) -> Option<Audited> {
        let object = if self.is_on { "on" } else { "off" };
        (!self.is_initial || !self.is_on).then(|| Audited { action: "guards.set", object: object.to_owned() })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        if !self.is_initial || (cx.count(Counter::Sources)? == 0 && cx.change.get::<Guards>(&())?.is_none()) {
            cx.put::<Guards>(&(), &self.is_on)?;
            if cx.has_level(FeatureLevel::CONTROLS)? {
                cx.put::<GuardGeneration>(&(), &SECOND_GENERATION)?;
            }
        }
        Ok(Answer::Applied)
    }
}
