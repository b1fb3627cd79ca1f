//! The rules and record names with which a source is checked.

use std::collections::BTreeMap;

use strongroom_core::graph::rules::ReferenceRules;
use strongroom_core::profile::Profile;

use super::Naming;

/// The reference rules and the record names of one product.
pub struct ProductRules {
    /// References beside the declared ones.
    pub rules: ReferenceRules,
    /// How the records of each class are named in examples.
    pub naming: BTreeMap<String, Naming>,
}

impl ProductRules {
    /// The user's rules if there are any, otherwise the profile's.
    pub fn new(
        given: Option<&ReferenceRules>,
        profile: Option<&Profile>,
        classes: impl Iterator<Item = String>,
    ) -> Self {
        let rules = given.or_else(|| profile.map(|profile| &profile.references)).cloned().unwrap_or_default();
        let naming = classes.filter_map(|class| {
            let facts = profile?.facts(&class);
            Some((class, Naming { label: facts.label.unwrap_or_default(), display: facts.display }))
        });
        Self { rules, naming: naming.collect() }
    }
}
