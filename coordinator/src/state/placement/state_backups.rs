//! Chooses the depots that store backups of the cluster's own state.
//!
//! A few depots are enough, and the leader has to copy its database for each of them. The state holds no record
//! contents and no names from inside a source, so any depot may store it.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::DepotId;
use strongroom_core::merkle::labelled_hash;
use strongroom_failover::placement::{Purpose, Settings, Spread, choose};

use super::choice::candidates;
use crate::state::{Rows, Unreadable};

/// Number of depots that store backups of the coordinator's state.
const STATE_BACKUP_COPIES: usize = 3;

/// The depots assigned to store backups of the coordinator's state, spread over as many regions as possible. The choice
/// is deterministic.
pub fn keepers(rows: &Rows) -> Result<Vec<DepotId>, Unreadable> {
    let mut candidates = candidates(rows)?;
    for it in &mut candidates {
        it.tie_breaker = labelled_hash(CipherSuite::Blake3, "keep", it.depot.0.as_bytes());
    }
    let required = Spread { copies: STATE_BACKUP_COPIES, regions: STATE_BACKUP_COPIES };
    Ok(choose(&candidates, required, Settings::default(), Purpose::Capability).iter().map(|it| it.depot.0).collect())
}
