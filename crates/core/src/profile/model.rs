//! The data model of a profile. Unknown keys are rejected when the document is parsed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::entity::{ChangeRule, EntityRule};
use super::masking::Masking;
use super::pattern::names_class;
use super::records::RecordRule;
use super::span::Span;
use crate::graph::rules::ReferenceRules;

/// Describes the data of one product: an application whose database is backed up, such as `NetBox`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// The profile's name on the command line.
    pub name: String,
    /// The product's display name.
    pub product: String,
    /// A description of the profile, in a sentence or two.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The product versions that the profile was written for, as free text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub covers: String,
    /// How to detect that a source's database belongs to this product. If unset, the user must select the profile by
    /// name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recognise: Option<Recognition>,
    /// Where the versions of the application and its components are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<VersionTable>,
    /// Rules by class name or pattern.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, ClassRule>,
    /// References in addition to those that the source declares.
    #[serde(default)]
    pub references: ReferenceRules,
    /// Integrations with other systems, which are recorded with every snapshot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integrations: Vec<Integration>,
    /// Secrets that the application keeps outside its database, so they are not backed up. A restored copy does not
    /// work without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub external_secrets: Vec<ExternalSecret>,
    /// The steps to take after a full restore, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after_restore: Vec<RestoreStep>,
    /// The steps to take after a partial restore, in order. Each step applies only if the restore wrote certain
    /// classes. Snapshots store the steps separately from the profile, because release 0.1.0 rejects a stored profile
    /// with unknown keys.
    #[serde(default, skip_serializing)]
    pub after_partial_restore: Vec<RebuildStep>,
    /// The groups of records that users think of as one thing. The first rule that matches a class applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entities: Vec<EntityRule>,
    /// The classes in which the product records its changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ChangeRule>,
    /// Masking settings beyond the personal and secret columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masking: Option<Masking>,
    /// Rules for how the application treats its records. Snapshots store these rules separately from the profile,
    /// because release 0.1.0 rejects a stored profile with unknown keys.
    #[serde(default, skip_serializing)]
    pub records: Vec<RecordRule>,
}

impl Profile {
    /// A copy of the profile without the settings that release 0.1.0 would reject when it reads the profile from a
    /// snapshot.
    #[must_use]
    pub fn for_first_release(&self) -> Self {
        let mut profile = Self { entities: Vec::new(), changes: Vec::new(), masking: None, ..self.clone() };
        profile.references.keep_first_release();
        profile
    }
}

/// The classes whose presence or absence shows that a source's database belongs to the profile's product.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recognition {
    /// Classes that must all exist in one schema.
    pub classes: Vec<String>,
    /// Classes that must not exist. They distinguish products that share the required classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub absent: Vec<String>,
}

/// A class whose records hold software versions, such as Django's migrations. The last record for each application or
/// plugin gives its version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionTable {
    /// The class.
    pub class: String,
    /// The column with the name of the application or plugin. Empty if the table holds only the version of the database
    /// schema.
    #[serde(default)]
    pub name: String,
    /// The column with the version. The special form `PREFIX*` means that the version is in the `name` column instead,
    /// as the rest of each value that starts with `PREFIX`.
    pub version: String,
    /// The column whose highest value marks the last record. Empty if versions have no order, as with hashes.
    #[serde(default)]
    pub order: String,
}

impl VersionTable {
    /// The name under which a version is recorded if the table has no name column.
    pub const UNNAMED: &'static str = "schema";

    /// Whether `class` names this version table. Case is ignored, because engines fold unquoted names differently.
    pub fn is_class(&self, class: &str) -> bool {
        [class, super::pattern::unqualified(class)].iter().any(|name| name.eq_ignore_ascii_case(&self.class))
    }

    /// The `PREFIX`, if `version` has the form `PREFIX*` instead of naming a column.
    pub fn prefix(&self) -> Option<&str> {
        self.version.strip_suffix('*').filter(|_| !self.name.is_empty())
    }
}

/// How early a class is needed after a disaster: 1 first, 3 last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub enum Tier {
    /// Data without which nothing works.
    First,
    /// Data that depends on the first tier.
    Second,
    /// Notes, user settings and history.
    Third,
}

/// An invalid tier number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no tier {0}: use 1, 2 or 3")]
pub struct NoTier(u8);

impl TryFrom<u8> for Tier {
    type Error = NoTier;

    fn try_from(number: u8) -> Result<Self, NoTier> {
        match number {
            1 => Ok(Self::First),
            2 => Ok(Self::Second),
            3 => Ok(Self::Third),
            other => Err(NoTier(other)),
        }
    }
}

impl From<Tier> for u8 {
    fn from(tier: Tier) -> Self {
        match tier {
            Tier::First => 1,
            Tier::Second => 2,
            Tier::Third => 3,
        }
    }
}

/// Where the records of a class come from, which determines whether they can be recreated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Entered by people: irreplaceable.
    #[default]
    Curated,
    /// Collected automatically, so the records can be collected again.
    Discovered,
    /// Past events: append-only, and may refer to deleted records.
    History,
    /// Short-lived data: excluded from snapshots.
    Transient,
    /// Computed from other classes: excluded from snapshots and rebuilt.
    Derived,
}

impl Role {
    /// The role's name in profile documents.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Curated => "curated",
            Self::Discovered => "discovered",
            Self::History => "history",
            Self::Transient => "transient",
            Self::Derived => "derived",
        }
    }

    /// Whether classes of this role are left out of snapshots.
    pub const fn is_left_out(self) -> bool {
        matches!(self, Self::Transient | Self::Derived)
    }
}

/// Settings for a class, or for all classes that match a pattern. Unset keys are taken from the next most specific
/// matching rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClassRule {
    /// How early the class is needed after a disaster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<Tier>,
    /// Where the class's records come from, which determines whether they can be recreated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// How a derived class is rebuilt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<String>,
    /// The user-facing name for a record of the class, such as `device`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The columns that identify a record to users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub display: Option<Vec<String>>,
    /// Sets of columns that identify a record, other than its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub natural_keys: Option<Vec<Vec<String>>>,
    /// Columns with personal data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub personal: Option<Vec<String>>,
    /// Columns with credentials and the like.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<Vec<String>>,
    /// The column with the time of a record's last change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updated: Option<String>,
    /// The class is reported as stale if none of its records has changed for this long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale_after: Option<Span>,
    /// The percentage by which the class's record count may fall between two snapshots before the drop is reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shrink_percent_max: Option<u8>,
    /// The product versions that have the class, as free text, if not all versions have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_in: Option<String>,
}

/// An integration with other systems.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Integration {
    /// The name of the integration, for example `webhooks`.
    pub name: String,
    /// The class that stores the integration.
    pub class: String,
    /// The columns whose distinct values are recorded.
    pub columns: Vec<String>,
}

/// A secret outside the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalSecret {
    /// Its name in the system that stores it.
    pub name: String,
    /// What does not work without it.
    pub why: String,
}

/// A step after a partial restore that rebuilds the application's derived data. It is needed only if the restore wrote
/// certain classes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebuildStep {
    /// Names or patterns of the classes whose change makes the step necessary.
    pub classes: Vec<String>,
    /// What to do.
    pub step: String,
    /// The step's purpose.
    pub why: String,
}

impl RebuildStep {
    /// Whether writing records of a class makes the step necessary.
    pub fn applies_to(&self, class: &str) -> bool {
        self.classes.iter().any(|pattern| names_class(pattern, class))
    }
}

/// A step after a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreStep {
    /// What to do.
    pub step: String,
    /// The step's purpose.
    pub why: String,
}
