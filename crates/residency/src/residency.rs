//! Evaluates a source's rules together with its lock, and names the rule that decides.

use std::fmt;

use strongroom_core::id::DepotId;

use crate::lock::Lock;
use crate::rules::{Countries, Location, Policy, Rule, RuleKind};

/// What limits a source. A place must satisfy both the policy and the lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Residency {
    /// The rules of its backup policy.
    pub policy: Policy,
    /// The signed rules, if it is locked.
    pub lock: Option<Lock>,
}

/// A decision, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ruling<'a> {
    /// Allowed by this rule, or because no rule applies.
    Allowed(Option<&'a Rule>),
    /// Refused by a rule of the backup policy.
    Refused(&'a Rule),
    /// Refused by a rule in this version of the lock.
    RefusedByLock(&'a Rule, u64),
    /// The depot is not listed in this version of the lock.
    Unlisted(u64),
}

impl Ruling<'_> {
    /// Whether it allows.
    pub const fn is_allowed(self) -> bool {
        matches!(self, Self::Allowed(_))
    }
}

impl fmt::Display for Ruling<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allowed(Some(rule)) => write!(f, "allowed by {rule}"),
            Self::Allowed(None) => f.write_str("allowed, because no rule applies"),
            Self::Refused(rule) => write!(f, "refused by {rule}"),
            Self::RefusedByLock(rule, version) => {
                write!(f, "refused by {rule}, in version {version} of the policy lock")
            }
            Self::Unlisted(version) => {
                write!(f, "refused, because version {version} of the policy lock does not list it")
            }
        }
    }
}

impl Residency {
    fn rule(&self, kind: RuleKind, against: impl Fn(&Policy) -> Option<&Rule>) -> Ruling<'_> {
        let of_lock =
            || self.lock.as_ref().and_then(|it| Some(Ruling::RefusedByLock(against(&it.policy)?, it.version)));
        let refusal = against(&self.policy).map(Ruling::Refused).or_else(of_lock);
        refusal.unwrap_or_else(|| Ruling::Allowed(self.policy.of_kind(kind).next()))
    }

    /// Whether a host in a location, such as an agent, may have the source's data.
    pub fn site(&self, location: &Location) -> Ruling<'_> {
        self.rule(RuleKind::Jurisdictions, |policy| policy.against_storage(&location.countries))
    }

    /// Whether a depot may store copies. Under a lock, the signed location counts as well as the one that is claimed.
    pub fn depot(&self, depot: DepotId, claimed: Option<&Location>) -> Ruling<'_> {
        let ruling = claimed.map_or(Ruling::Allowed(None), |location| self.site(location));
        let Some(lock) = self.lock.as_ref().filter(|_| ruling.is_allowed()) else { return ruling };
        lock.depots.get(&depot).map_or(Ruling::Unlisted(lock.version), |signed| self.site(&signed.location))
    }

    /// Whether a reader in these countries may decrypt snapshots. One that declares no place has no countries.
    pub fn reader(&self, countries: &Countries) -> Ruling<'_> {
        self.rule(RuleKind::RestoreIn, |policy| policy.against_reading(countries))
    }
}
