//! Stores two settings of the cluster in one row: the commit rule, and the regions preferred for the leader.
//!
//! The *commit rule* says which voters must have a write before it is committed. By default, the write must reach at
//! least two regions if the voters span several. The leader enforces both settings.
//!
//! Most commands need a client session to be retried safely. But opening a session is itself a write, which the default
//! rule can block while a region is down. So `SetCommitRule` and `PreferRegions` need no session. Instead, each carries
//! the version of the setting that its caller saw. Each setting has its own version, so an uncommitted change to one
//! never blocks a change to the other.
//!
//! The result of `SetCommitRule` depends on no state except the current rule and its version
//! ([`CommitRuleRow::after`]). So [`crate::state::pending_rule`] can predict that result before the command is
//! committed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::Name;
use crate::state::registry::places::Regions;

/// Maximum number of preferred regions. The leader checks each of them on every tick.
pub const PREFERRED_MAX: usize = 16;

tables! {
    /// The single row with the cluster's commit rule and preferred leader regions.
    GroupRules = GROUP_RULES: () => RulesRow;
}

/// The cluster's commit rule and preferred leader regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesRow {
    /// The rule for when a write is committed.
    pub commit: CommitRuleRow,
    /// The version of `preferred`, incremented with each change.
    pub preferred_version: u64,
    /// The preferred leader regions, most preferred first; empty for no preference.
    pub preferred: Vec<Name>,
}

/// The current commit rule and its version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CommitRuleRow {
    /// The version, incremented with each change.
    pub version: u64,
    /// The rule.
    pub rule: CommitRule,
}

impl CommitRuleRow {
    /// The commit rule and its version after applying `order`; `None` if `order` is rejected because its caller saw an
    /// outdated version. Setting the rule that is already in force always succeeds and changes nothing.
    #[must_use]
    pub fn after(self, order: SetCommitRule) -> Option<Self> {
        if self.rule == order.rule {
            return Some(self);
        }
        (self.version == order.seen).then(|| Self { version: order.seen.saturating_add(1), rule: order.rule })
    }
}

/// The rule for when a write is committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CommitRule {
    /// A write is committed once a majority of the voters has it. If the voters span several regions, members in at
    /// least two regions must have the write.
    #[default]
    AcrossRegions,
    /// A write is committed once a majority of the voters has it, regardless of their regions.
    AnyMajority,
}

impl CommitRule {
    /// The rule's name.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AcrossRegions => "across-regions",
            Self::AnyMajority => "any-majority",
        }
    }

    /// Parses a rule's name.
    pub fn of(name: &str) -> Option<Self> {
        [Self::AcrossRegions, Self::AnyMajority].into_iter().find(|rule| rule.as_str() == name)
    }
}

/// Sets the commit rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetCommitRule {
    /// The version of the rule that the caller saw.
    pub seen: u64,
    /// The new rule.
    pub rule: CommitRule,
}

/// Sets the preferred leader regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferRegions {
    /// The version of the preference that the caller saw.
    pub seen: u64,
    /// The regions, most preferred first; empty for no preference.
    pub regions: Vec<Name>,
}

impl Effect for SetCommitRule {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("group.commit", &self.rule.as_str()))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = rules_before(cx)?;
        let commit = row.commit.after(*self).ok_or(Refusal::Changed(ResourceKind::Rules))?;
        if commit != row.commit {
            cx.put::<GroupRules>(&(), &RulesRow { commit, ..row })?;
        }
        Ok(Answer::Applied)
    }
}

impl Effect for PreferRegions {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("group.prefer", &self.regions.first().map_or("any", Name::as_str)))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let distinct: BTreeSet<&Name> = self.regions.iter().collect();
        let is_order = distinct.len() == self.regions.len() && distinct.len() <= PREFERRED_MAX;
        require(is_order, Refusal::TooMany(ResourceKind::Region))?;
        for region in &self.regions {
            cx.need::<Regions>(region, ResourceKind::Region)?;
        }
        let row = rules_before(cx)?;
        if row.preferred == self.regions {
            return Ok(Answer::Applied);
        }
        require(row.preferred_version == self.seen, Refusal::Changed(ResourceKind::Rules))?;
        let preferred_version = self.seen.saturating_add(1);
        cx.put::<GroupRules>(&(), &RulesRow { preferred_version, preferred: self.regions.clone(), ..row })?;
        Ok(Answer::Applied)
    }
}

fn rules_before(cx: &Context<'_>) -> Result<RulesRow, Fault> {
    Ok(cx.change.get::<GroupRules>(&())?.unwrap_or_default())
}

/// Reads the cluster's commit rule and preferred leader regions.
pub fn rules(rows: &Rows) -> Result<RulesRow, Unreadable> {
    Ok(rows.get::<GroupRules>(&())?.unwrap_or_default())
}
