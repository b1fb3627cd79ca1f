//! Default residency settings for all sources of an environment or a tag.
//!
//! Each backup policy holds a copy of the defaults that apply to it. The policy alone therefore decides where its
//! source may be stored, and those rules change atomically.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{BackupPolicy, Jurisdiction, Label};

/// The sources that a default applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DefaultScope {
    /// Those with this tag.
    Tag(Label),
    /// Those in this environment.
    Environment(Label),
}

impl fmt::Display for DefaultScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(tag) => write!(f, "tag {}", tag.as_str()),
            Self::Environment(name) => write!(f, "environment {}", name.as_str()),
        }
    }
}

/// Residency settings for all sources of an environment or a tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResidencyDefault {
    /// The sources that it applies to. Required.
    pub scope: DefaultScope,
    /// Where copies may be stored, for sources without their own `jurisdictions`. Default: no setting.
    #[serde(default)]
    pub jurisdictions: BTreeSet<Jurisdiction>,
    /// Where no copy may be stored, whatever a source allows. Default: nowhere.
    #[serde(default)]
    pub forbidden: BTreeSet<Jurisdiction>,
    /// Where snapshots may be decrypted, for sources without their own `restore_in`. Default: no setting.
    #[serde(default)]
    pub restore_in: BTreeSet<Jurisdiction>,
}

impl ResidencyDefault {
    /// All jurisdictions that this default names.
    pub fn named(&self) -> impl Iterator<Item = &Jurisdiction> {
        self.jurisdictions.iter().chain(&self.forbidden).chain(&self.restore_in)
    }
}

impl BackupPolicy {
    /// Whether the policy's allowed jurisdictions are inherited from a residency default.
    pub fn inherits_jurisdictions(&self) -> bool {
        let first = self.defaults.iter().find(|default| !default.jurisdictions.is_empty());
        first.is_some_and(|default| default.jurisdictions == self.jurisdictions)
    }

    /// All jurisdictions that the policy names, in any of its settings.
    pub fn named_jurisdictions(&self) -> BTreeSet<&Jurisdiction> {
        let own = self.jurisdictions.iter().chain(&self.forbidden).chain(&self.restore_in);
        own.chain(self.defaults.iter().flat_map(ResidencyDefault::named)).collect()
    }

    /// Applies the residency defaults in `all` that match this policy's environment or tags. The policy keeps its own
    /// allowed jurisdictions, unless `inherits` is set and a matching default lists allowed jurisdictions.
    #[must_use]
    pub fn with_defaults(mut self, all: &[ResidencyDefault], inherits: bool) -> Self {
        let applies = |default: &&ResidencyDefault| match &default.scope {
            DefaultScope::Tag(tag) => self.tags.contains(tag),
            DefaultScope::Environment(name) => name.as_str() == self.environment(),
        };
        let mut defaults: Vec<ResidencyDefault> = all.iter().filter(applies).cloned().collect();
        for default in &mut defaults {
            default.jurisdictions.retain(|_| inherits);
            default.restore_in.retain(|_| self.restore_in.is_empty());
        }
        defaults.retain(|default| default.named().next().is_some());
        defaults.sort_by(|a, b| a.scope.cmp(&b.scope));
        if let Some(first) = defaults.iter().find(|default| !default.jurisdictions.is_empty()) {
            self.jurisdictions.clone_from(&first.jurisdictions);
        }
        Self { defaults, ..self }
    }
}
