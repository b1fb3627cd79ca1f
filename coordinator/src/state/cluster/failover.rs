//! The settings of automatic storage failover.

use serde::{Deserialize, Serialize};
use strongroom_failover::placement::Settings;

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;

tables! {
    /// The storage failover settings. The row is absent until the defaults are changed.
    FailoverSettings = FAILOVER_SETTINGS: () => Settings;
}

/// Replaces the storage failover settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFailover {
    /// The new settings.
    pub settings: Settings,
}

impl Effect for SetFailover {
    fn audited(&self) -> Option<Audited> {
        let Settings { is_automatic, repair_delay_s, repair_bytes_per_s } = self.settings;
        let object =
            format!("automatic={is_automatic} repair_delay_s={repair_delay_s} repair_bytes_per_s={repair_bytes_per_s}");
        Some(Audited { action: "failover.set", object })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.put::<FailoverSettings>(&(), &self.settings)?;
        Ok(Answer::Applied)
    }
}

/// The current storage failover settings.
pub fn settings(rows: &Rows) -> Result<Settings, Unreadable> {
    Ok(rows.get::<FailoverSettings>(&())?.unwrap_or_default())
}
