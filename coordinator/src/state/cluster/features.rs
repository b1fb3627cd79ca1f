//! The feature level that the cluster has enabled. It never decreases.

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::identity::absence;
pub(in crate::state) use crate::state::registry::settings::Features;

/// Raises the feature level. The leader proposes it only after every member has reported that it supports the level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnableFeatures {
    /// The new level.
    pub level: FeatureLevel,
}

impl Effect for EnableFeatures {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        if self.level > cx.change.get::<Features>(&())?.unwrap_or_default() {
            cx.put::<Features>(&(), &self.level)?;
            if self.level >= FeatureLevel::LONG_ABSENCE {
                absence::enable(cx)?;
            }
        }
        Ok(Answer::Applied)
    }
}

/// The feature level that the cluster has enabled.
pub fn enabled(rows: &Rows) -> Result<FeatureLevel, Unreadable> {
    Ok(rows.get::<Features>(&())?.unwrap_or_default())
}
