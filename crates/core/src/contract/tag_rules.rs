//! Retention rules that keep the snapshots with a given tag for a number of days.
//!
//! A rule is stored among the tags in [`BackupPolicy::tags`], as a string such as `keep audit 30d`. A separate field
//! would break callers' struct literals. Real tags contain no spaces, so a rule can't be mistaken for a tag. For the
//! same reason, a release that predates these rules rejects a policy that has one.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};

use super::{BackupPolicy, Label};

/// Maps a tag to the number of days for which snapshots with that tag are kept.
pub type TagRules = BTreeMap<Label, u32>;

fn rule(entry: &str) -> Option<(Label, u32)> {
    let (tag, days) = entry.strip_prefix("keep ")?.strip_suffix('d')?.split_once(' ')?;
    Some((Label::try_from(tag.to_owned()).ok()?, days.parse().ok()?))
}

pub(super) fn tags_and_rules<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Label>, D::Error> {
    let entry = |text: String| if rule(&text).is_some() { Ok(Label(text)) } else { Label::try_from(text) };
    Vec::<String>::deserialize(deserializer)?.into_iter().map(|text| entry(text).map_err(D::Error::custom)).collect()
}

impl BackupPolicy {
    /// The tags that every snapshot gets.
    pub fn snapshot_tags(&self) -> impl Iterator<Item = &Label> {
        self.tags.iter().filter(|entry| rule(entry.as_str()).is_none())
    }

    /// The retention rules for tags.
    pub fn tag_rules(&self) -> TagRules {
        self.tags.iter().filter_map(|entry| rule(entry.as_str())).collect()
    }

    /// Replaces the retention rules for tags.
    pub fn set_tag_rules(&mut self, rules: &TagRules) {
        let entries = rules.iter().map(|(tag, days)| Label(format!("keep {} {days}d", tag.as_str())));
        self.tags = self.snapshot_tags().cloned().chain(entries).collect();
    }

    /// Whether this policy removes or shortens any of the per-tag retention rules in the policy `before`.
    pub fn shortens_tag_rules(&self, before: &Self) -> bool {
        let rules = self.tag_rules();
        before.tag_rules().iter().any(|(tag, days)| rules.get(tag).is_none_or(|now| now < days))
    }
}
