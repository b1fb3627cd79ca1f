//! The built-in groups of countries.
//!
//! A cluster stores a group's list of countries when it first uses the group. Upgrading to a release with different
//! built-in lists therefore never moves data by itself.

/// The date as of which the built-in groups of countries are correct.
pub const GROUPS_AS_OF: &str = "2026-01-01";

/// The member states of the European Union.
const EU: [&str; 27] = [
    "AT", "BE", "BG", "CY", "CZ", "DE", "DK", "EE", "ES", "FI", "FR", "GR", "HR", "HU", "IE", "IT", "LT", "LU", "LV",
    "MT", "NL", "PL", "PT", "RO", "SE", "SI", "SK",
];
/// The states of the European Economic Area that are not in the Union.
const EEA_OUTSIDE_EU: [&str; 3] = ["IS", "LI", "NO"];

/// The countries of `eu` or `eea`, in alphabetical order.
pub fn built_in_group(name: &str) -> Option<Vec<&'static str>> {
    let mut countries = match name {
        "eu" => EU.to_vec(),
        "eea" => [EU.as_slice(), &EEA_OUTSIDE_EU].concat(),
        _ => return None,
    };
    countries.sort_unstable();
    Some(countries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::Jurisdiction;

    #[test]
    fn the_groups_hold_assigned_country_codes() {
        let eea = built_in_group("eea").unwrap();
        assert!(eea.iter().all(|code| code.parse::<Jurisdiction>().is_ok_and(|it| !it.is_group())));
        assert!(eea.contains(&"NO") && !eea.contains(&"CH") && !eea.contains(&"GB"));
        assert!(!built_in_group("eu").unwrap().contains(&"NO"));
    }
}
