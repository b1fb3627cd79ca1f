//! The cluster's commit rule and its preferred leader regions.
//!
//! One row holds the operators' settings; the leader enforces them according to where the voters are. By default, a
//! commit must span regions whenever the voters do.
//!
//! Both commands carry the version that their caller saw, so they can be retried without a session. This is required:
//! while a region is down, a cluster that commits across regions can't open a session either. Each setting has its own
//! version, so a pending change to one never blocks a change to the other. The result of a change to the commit rule
//! depends only on that rule ([`CommitRuleRow::after`]), so it can be predicted while it is pending
//! ([`crate::state::pending_rule`]).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, Effected, Fault, Refusal, Thing, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::Name;
use crate::state::registry::places::Regions;

/// Most regions that an order of preference names: each one is looked at on every tick of a leader.
pub const PREFERRED_MAX: usize = 16;

tables! {
    /// The one row of rules.
    GroupRules = GROUP_RULES: () => RulesRow;
}

/// The rules of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesRow {
    /// When a write counts as agreed on.
    pub commit: CommitRuleRow,
    /// Counts the changes of the preference.
    pub preferred_version: u64,
    /// Where the leader is to be: the most preferred region first; empty if it is all the same.
    pub preferred: Vec<Name>,
}

/// The commit rule as it stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CommitRuleRow {
    /// Counts its changes.
    pub version: u64,
    /// What it says.
    pub rule: CommitRule,
}

impl CommitRuleRow {
    /// What an order makes of it; nothing if the order is rejected, since its caller did not see the last change. What is
    /// so already stays as it is, whoever made it so.
    #[must_use]
    pub fn after(self, order: SetCommitRule) -> Option<Self> {
        if self.rule == order.rule {
            return Some(self);
        }
        (self.version == order.seen).then(|| Self { version: order.seen.saturating_add(1), rule: order.rule })
    }
}

/// When a write counts as agreed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CommitRule {
    /// A majority has it, and with it members of two regions, as long as the voters lie in two or more.
    #[default]
    AcrossRegions,
    /// A majority has it, wherever its members lie.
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

    /// The rule of a name.
    pub fn of(name: &str) -> Option<Self> {
        [Self::AcrossRegions, Self::AnyMajority].into_iter().find(|rule| rule.as_str() == name)
    }
}

/// Says when a write counts as agreed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetCommitRule {
    /// The version of the rule that the caller saw.
    pub seen: u64,
    /// The rule from here on.
    pub rule: CommitRule,
}

/// Says in which regions the leader is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferRegions {
    /// The version of the preference that the caller saw.
    pub seen: u64,
    /// The most preferred region first; empty if it is all the same.
    pub regions: Vec<Name>,
}

impl Effect for SetCommitRule {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("group.commit", &self.rule.as_str()))
    }

    fn retry(&self) -> Retry {
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        let row = rules_before(cx)?;
        let commit = row.commit.after(*self).ok_or(Refusal::Changed(Thing::Rules))?;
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
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        let distinct: BTreeSet<&Name> = self.regions.iter().collect();
        let is_order = distinct.len() == self.regions.len() && distinct.len() <= PREFERRED_MAX;
        require(is_order, Refusal::TooMany(Thing::Region))?;
        for region in &self.regions {
            cx.need::<Regions>(region, Thing::Region)?;
        }
        let row = rules_before(cx)?;
        if row.preferred == self.regions {
            return Ok(Answer::Applied);
        }
        require(row.preferred_version == self.seen, Refusal::Changed(Thing::Rules))?;
        let preferred_version = self.seen.saturating_add(1);
        cx.put::<GroupRules>(&(), &RulesRow { preferred_version, preferred: self.regions.clone(), ..row })?;
        Ok(Answer::Applied)
    }
}

fn rules_before(cx: &Context<'_>) -> Result<RulesRow, Fault> {
    Ok(cx.change.get::<GroupRules>(&())?.unwrap_or_default())
}

/// The rules of the group.
pub fn rules(rows: &Rows) -> Result<RulesRow, Unreadable> {
    Ok(rows.get::<GroupRules>(&())?.unwrap_or_default())
}
