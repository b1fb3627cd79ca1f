//! Cluster-wide state that the registry's commands depend on: the feature level, and the version counter that tells
//! depots to fetch new orders.

use serde::{Deserialize, Serialize};
use strongroom_retention::deletions::TRASH_MS_DEFAULT;

use crate::state::base::context::Context;
pub use crate::state::base::features::Features;
use crate::state::base::outcome::Fault;
use crate::state::base::tables::tables;

tables! {
    /// The retention settings of all sources. The row is absent until the first change.
    RetentionSettings = RETENTION_SETTINGS: () => Settings;
}

/// The retention settings that apply to all sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// How long a forgotten snapshot stays in the trash before it can be deleted.
    pub trash_ms: u64,
    /// Increases whenever depots have new orders.
    pub orders_version: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { trash_ms: TRASH_MS_DEFAULT, orders_version: 0 }
    }
}

/// Stores the retention settings and increments `orders_version`, so that depots fetch their orders again.
pub(crate) fn announce(cx: &mut Context<'_>, settings: Settings) -> Result<(), Fault> {
    let orders_version = settings.orders_version.saturating_add(1);
    cx.put::<RetentionSettings>(&(), &Settings { orders_version, ..settings })
}

/// Makes the depots fetch their orders and policies again.
pub(crate) fn wake_depots(cx: &mut Context<'_>) -> Result<(), Fault> {
    let settings = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default();
    announce(cx, settings)
}
