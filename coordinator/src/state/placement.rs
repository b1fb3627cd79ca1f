//! Read-only placement queries: which depots a source uses, which hold its data, and whether that is compliant.

mod choice;
mod conditions;
mod keepers;
mod protection;
mod receipted;

use std::collections::BTreeSet;

pub use choice::{Placement, depots_for, holders_of};
pub use conditions::DepotConditions;
pub use keepers::keepers;
pub use protection::{
    BaseState, base_state, confirmed_by, confirming, forbidden_holders, is_protected, is_protected_now,
    snapshot_holders, unconfirmed,
};
pub use receipted::{lacks_receipts, signers_of, unsigned};

pub use crate::state::catalog::copies::{CopyRow, PACK_COPIES_MAX, PackCopies};
use crate::state::registry::contracts::ContractTerms;
use crate::state::registry::depots::DepotRow;
use crate::state::{Rows, Unreadable, query};

/// Whether a contract allows copies in a depot. One that can't be judged is not allowed.
pub fn is_lawful(rows: &Rows, terms: &ContractTerms, depot: &DepotRow) -> Result<bool, Unreadable> {
    let Some(site) = query::site(rows, &depot.site)? else { return Ok(false) };
    let Some(region) = query::region(rows, &site.region)? else { return Ok(false) };
    let Some(law) = query::jurisdiction(rows, &region.jurisdiction)? else { return Ok(false) };
    let mut allowed = BTreeSet::new();
    for name in &terms.jurisdictions {
        allowed.extend(query::jurisdiction(rows, name)?.into_iter().flat_map(|named| named.codes));
    }
    Ok(law.codes.is_subset(&allowed))
}
