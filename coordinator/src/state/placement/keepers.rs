//! Chooses the depots that store backups of the cluster's own state.
//!
//! A few are enough, and each costs the leader one copy of its database. The state holds no record contents and no
//! names from inside a source, so any depot may store it.

use std::collections::BTreeMap;

use strongroom_core::digest::Profile;
use strongroom_core::id::DepotId;
use strongroom_core::merkle::labelled_hash;

use super::choice::{candidates, choose};
use crate::state::{Rows, Unreadable};

/// Depots that keep the state.
const KEEPERS: usize = 3;

/// The depots that are to keep the state, in as many regions as there are. The same state gives the same answer.
pub fn keepers(rows: &Rows) -> Result<Vec<DepotId>, Unreadable> {
    let lot = |depot: DepotId| labelled_hash(Profile::Blake3, "keep", depot.as_bytes());
    let candidates = candidates(rows, &BTreeMap::new(), lot, |_| Ok(true))?;
    Ok(choose(candidates, KEEPERS, KEEPERS).into_iter().map(|(depot, _)| depot).collect())
}
