//! The residency rules of a backup policy, with groups resolved to countries.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_core::contract::{BackupPolicy, Jurisdiction};

/// ISO 3166-1 alpha-2 codes.
pub type Countries = BTreeSet<String>;

/// The jurisdiction of a site. With several countries, the site may be in any of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// A country code, or the name of a group.
    pub jurisdiction: String,
    /// The countries that it covers.
    pub countries: Countries,
}

impl Location {
    /// The location of one country.
    pub fn country(code: &str) -> Self {
        Self { jurisdiction: code.to_owned(), countries: [code.to_owned()].into() }
    }
}

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RuleKind {
    /// Copies may be stored only in its countries.
    Jurisdictions,
    /// No copy may be stored in its countries.
    Forbidden,
    /// Snapshots may be decrypted only in its countries.
    RestoreIn,
}

/// One residency setting of a source, or of a default that applies to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Rule {
    /// What it does.
    pub kind: RuleKind,
    /// Where it is set: `the source`, `environment NAME` or `tag NAME`.
    pub origin: String,
    /// Its jurisdictions, as they were written.
    pub names: Vec<String>,
    /// Their countries.
    pub countries: Countries,
}

impl Rule {
    /// Whether the rule excludes a place that may be in any of these countries.
    pub fn excludes(&self, countries: &Countries) -> bool {
        match self.kind {
            RuleKind::Forbidden => !countries.is_disjoint(&self.countries),
            RuleKind::Jurisdictions | RuleKind::RestoreIn => {
                countries.is_empty() || !countries.is_subset(&self.countries)
            }
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = match self.kind {
            RuleKind::Jurisdictions => "jurisdictions",
            RuleKind::Forbidden => "forbidden",
            RuleKind::RestoreIn => "restore_in",
        };
        write!(f, "`{key} = {}` of {}", self.names.join(", "), self.origin)
    }
}

/// All rules of a source. A place must satisfy each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The rules, those that forbid first.
    pub rules: Vec<Rule>,
}

/// The countries that a change of policy opens and closes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Difference {
    /// Countries in which copies become allowed.
    pub opened: Countries,
    /// Countries in which they are no longer allowed.
    pub closed: Countries,
    /// Countries in which decryption becomes allowed; `*` for everywhere.
    pub opened_for_restore: Countries,
}

impl Difference {
    /// Whether data may be stored or decrypted where it could not before.
    pub fn widens(&self) -> bool {
        !self.opened.is_empty() || !self.opened_for_restore.is_empty()
    }
}

impl Policy {
    /// The rules of a backup policy. `group` looks up the countries of a group; an unknown group allows nothing, and
    /// forbids everything.
    pub fn of<E>(
        contract: &BackupPolicy,
        mut group: impl FnMut(&str) -> Result<Option<Countries>, E>,
    ) -> Result<Self, E> {
        let mut rules = Vec::new();
        let mut add = |mut kind, origin: &str, names: &BTreeSet<Jurisdiction>| {
            let mut countries = Countries::new();
            for name in names {
                let own = || Some([name.to_string()].into());
                match if name.is_group() { group(name.as_str())? } else { own() } {
                    Some(found) => countries.extend(found),
                    None if kind == RuleKind::Forbidden => {
                        (kind, countries) = (RuleKind::Jurisdictions, Countries::new());
                        break;
                    }
                    None => {}
                }
            }
            let names: Vec<String> = names.iter().map(ToString::to_string).collect();
            rules.extend((!names.is_empty()).then(|| Rule { kind, origin: origin.to_owned(), names, countries }));
            Ok(())
        };
        let own = "the source";
        if !contract.inherits_jurisdictions() {
            add(RuleKind::Jurisdictions, own, &contract.jurisdictions)?;
        }
        add(RuleKind::Forbidden, own, &contract.forbidden)?;
        add(RuleKind::RestoreIn, own, &contract.restore_in)?;
        for default in &contract.defaults {
            let origin = default.scope.to_string();
            add(RuleKind::Jurisdictions, &origin, &default.jurisdictions)?;
            add(RuleKind::Forbidden, &origin, &default.forbidden)?;
            add(RuleKind::RestoreIn, &origin, &default.restore_in)?;
        }
        rules.sort_by_key(|rule| rule.kind != RuleKind::Forbidden);
        Ok(Self { rules })
    }

    pub(crate) fn of_kind(&self, kind: RuleKind) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.kind == kind)
    }

    /// The first rule that refuses copies in a place.
    pub fn against_storage(&self, countries: &Countries) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.kind != RuleKind::RestoreIn && rule.excludes(countries))
    }

    /// The first rule that refuses decryption in a place. An unknown place has no countries.
    pub fn against_reading(&self, countries: &Countries) -> Option<&Rule> {
        self.of_kind(RuleKind::RestoreIn).find(|rule| rule.excludes(countries))
    }

    /// The countries that all rules of a kind name; `None` if there is no such rule.
    fn common(&self, kind: RuleKind) -> Option<Countries> {
        self.of_kind(kind).map(|rule| rule.countries.clone()).reduce(|a, b| &a & &b)
    }

    /// The countries in which copies may be stored.
    pub fn storage_countries(&self) -> Countries {
        let allowed = self.common(RuleKind::Jurisdictions).unwrap_or_default();
        self.of_kind(RuleKind::Forbidden).fold(allowed, |left, rule| &left - &rule.countries)
    }

    /// The countries in which snapshots may be decrypted; `None` for everywhere.
    pub fn reading_countries(&self) -> Option<Countries> {
        self.common(RuleKind::RestoreIn)
    }

    /// What a change from this policy to another opens and closes.
    pub fn difference(&self, after: &Self) -> Difference {
        let (old, new) = (self.storage_countries(), after.storage_countries());
        let opened_for_restore = match (self.reading_countries(), after.reading_countries()) {
            (None, _) => Countries::new(),
            (Some(_), None) => ["*".to_owned()].into(),
            (Some(old), Some(new)) => &new - &old,
        };
        Difference { opened: &new - &old, closed: &old - &new, opened_for_restore }
    }
}

/// Countries separated by commas, or `none`.
pub fn listed(countries: &Countries) -> String {
    let codes: Vec<&str> = countries.iter().map(String::as_str).collect();
    if codes.is_empty() { "none".to_owned() } else { codes.join(",") }
}
