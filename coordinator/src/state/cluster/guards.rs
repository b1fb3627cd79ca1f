//! The setting for guards: checks that refuse what earlier releases accepted.

use serde::{Deserialize, Serialize};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, Effected};
use crate::state::base::tables::tables;

tables! {
    /// Whether guards are on. An upgraded installation has no row.
    Guards = GUARDS: () => bool;
}

/// Turns guards on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetGuards {
    /// The new setting.
    pub is_on: bool,
    /// Whether it is the default of a new installation, which has no effect once there is a source or a setting.
    pub is_initial: bool,
}

impl Effect for SetGuards {
    fn audited(&self) -> Option<Audited> {
        let object = if self.is_on { "on" } else { "off" };
        (!self.is_initial || !self.is_on).then(|| Audited { action: "guards.set", object: object.to_owned() })
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        if !self.is_initial || (cx.count(Counter::Sources)? == 0 && cx.change.get::<Guards>(&())?.is_none()) {
            cx.put::<Guards>(&(), &self.is_on)?;
        }
        Ok(Answer::Applied)
    }
}
