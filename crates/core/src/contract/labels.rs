//! The environment, the tags, the owner and the recovery set of a backup policy.

use serde::{Deserialize, Serialize};

use super::{BackupPolicy, Retention, TagRules};
use crate::features::FeatureLevel;

const LABEL_BYTES_MAX: usize = 64;
const OWNER_BYTES_MAX: usize = 200;
/// The reserved tag that marks a source of imported dumps, and its snapshots.
const IMPORTED_TAG: &str = "strongroom:imported";

/// The name of an environment or an agent, or a tag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(try_from = "String")]
pub struct Label(pub(super) String);

/// A text that is not a valid label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use 1 to {LABEL_BYTES_MAX} letters, digits or characters from `-_.:=/`")]
pub struct BadLabel;

impl TryFrom<String> for Label {
    type Error = BadLabel;

    fn try_from(text: String) -> Result<Self, BadLabel> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:=/".contains(&byte);
        if (1..=LABEL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed) {
            Ok(Self(text))
        } else {
            Err(BadLabel)
        }
    }
}

impl Label {
    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A source's place in a recovery set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMembership {
    /// The name of the set. Required.
    pub name: Label,
    /// Members are restored in ascending order of this number. Required.
    pub order: u8,
}

/// The contact for a source: a team, a name or an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(try_from = "String")]
pub struct Owner(String);

/// A text that is not a valid owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use one line of 1 to {OWNER_BYTES_MAX} bytes")]
pub struct BadOwner;

impl TryFrom<String> for Owner {
    type Error = BadOwner;

    fn try_from(text: String) -> Result<Self, BadOwner> {
        let is_valid = (1..=OWNER_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
        if is_valid { Ok(Self(text)) } else { Err(BadOwner) }
    }
}

impl Owner {
    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl BackupPolicy {
    /// The name of the environment.
    pub fn environment(&self) -> &str {
        self.environment.as_ref().map_or("production", Label::as_str)
    }

    /// The tags for a new snapshot: the policy's tags, followed by the tags `given` for this run.
    pub fn tags_with(&self, given: &[String]) -> Vec<String> {
        let own = self.snapshot_tags().map(|tag| tag.0.clone()).filter(|tag| !given.contains(tag));
        own.chain(given.iter().cloned()).collect()
    }

    /// Whether the source holds imported dumps. It then has no schedule, no RPO and no failover.
    pub fn is_imported(&self) -> bool {
        self.tags.iter().any(|tag| tag.0 == IMPORTED_TAG)
    }

    /// Adds the reserved tag that marks the policy's source as holding imported dumps.
    pub fn mark_imported(&mut self) {
        if !self.is_imported() {
            self.tags.insert(0, Label(IMPORTED_TAG.to_owned()));
        }
    }

    /// The lowest cluster feature level that supports all the settings used in this policy.
    pub fn feature_level(&self) -> FeatureLevel {
        let Retention { last, hourly, days_max, .. } = self.retention;
        if !self.tag_rules().is_empty() || self.is_imported() {
            FeatureLevel::GOVERNANCE
        } else if self.is_continuous() {
            FeatureLevel::CONTINUOUS
        } else if !self.forbidden.is_empty() || !self.restore_in.is_empty() || !self.defaults.is_empty() {
            FeatureLevel::RESIDENCY
        } else if last > 0 || hourly > 0 || days_max > 0 || self.full_every_days.is_some() || self.quota_bytes.is_some()
        {
            FeatureLevel::RETENTION
        } else if self.set.is_some() {
            FeatureLevel::RECOVERY_SETS
        } else if self.standby.is_some() {
            FeatureLevel::FAILOVER
        } else if self.owner.is_some() {
            FeatureLevel::RESTORE_AUDIT
        } else if self.environment.is_some() || !self.tags.is_empty() {
            FeatureLevel::POLICY_LABELS
        } else {
            FeatureLevel::BASE
        }
    }

    /// The policy without the fields that a release at this feature level would reject.
    #[must_use]
    pub fn limited_to(mut self, level: FeatureLevel) -> Self {
        if level < FeatureLevel::GOVERNANCE {
            self.set_tag_rules(&TagRules::new());
        }
        if level < FeatureLevel::CONTINUOUS {
            self = self.without_journal();
        }
        if level < FeatureLevel::RESIDENCY {
            (self.forbidden, self.restore_in, self.defaults) = Default::default();
        }
        if level >= FeatureLevel::RETENTION {
            return self;
        }
        let mut retention = Retention { last: 0, hourly: 0, days_max: 0, ..self.retention };
        if retention == Retention::default() {
            // Agents never apply retention, but they reject a policy that keeps nothing.
            retention.daily = 1;
        }
        let policy = Self { retention, full_every_days: None, quota_bytes: None, ..self };
        let policy = if level < FeatureLevel::RECOVERY_SETS { Self { set: None, ..policy } } else { policy };
        match level {
            FeatureLevel::BASE => Self { environment: None, tags: Vec::new(), owner: None, standby: None, ..policy },
            FeatureLevel::POLICY_LABELS => Self { owner: None, standby: None, ..policy },
            FeatureLevel::RESTORE_AUDIT => Self { standby: None, ..policy },
            _ => policy,
        }
    }
}
