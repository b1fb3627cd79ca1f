//! Functions of earlier releases that the coordinator no longer uses.

use std::collections::BTreeSet;

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::query;
use crate::state::registry::contracts::EnforcedTerms;
use crate::state::registry::depots::DepotRow;
use crate::state::registry::residency::location;

/// Whether a depot is within the jurisdictions that a policy allows. Unlike `residency::is_compliant`, this function
/// ignores forbidden jurisdictions and policy locks.
pub fn is_lawful(rows: &Rows, terms: &EnforcedTerms, depot: &DepotRow) -> Result<bool, Unreadable> {
    let mut allowed = BTreeSet::new();
    for name in &terms.jurisdictions {
        let codes = query::jurisdiction(rows, name)?.into_iter().flat_map(|jurisdiction| jurisdiction.codes);
        allowed.extend(codes.map(|code| code.to_string()));
    }
    Ok(location(rows, &depot.site)?.is_some_and(|at| at.countries.is_subset(&allowed)))
}
