//! A no-op command that advances cluster time while the cluster is idle.
//!
//! Each log entry advances cluster time by at most a minute, so an idle cluster would fall behind. The leader proposes
//! this command after half a minute without an entry; only its timestamp matters.

use serde::{Deserialize, Serialize};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult};

/// Advances cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassTime;

impl Effect for PassTime {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}
