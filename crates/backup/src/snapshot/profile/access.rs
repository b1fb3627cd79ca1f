//! The `[[access]]` rules of a profile: where an application keeps its LDAP, SAML and OIDC settings.
//!
//! Only `source inspect` uses them, so they are not part of the profile that snapshots store.

mod coverage;
mod settings;

use serde::{Deserialize, Serialize};

pub use coverage::{CapturedFile, Coverage, Inventory};
pub use settings::{decode_text, without_comments};

/// Settings that logins depend on. One of `classes` or one of `files` must be backed up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRule {
    /// What they are, such as `SAML settings`.
    pub name: String,
    /// Names or patterns of the classes that hold them.
    #[serde(default)]
    pub classes: Vec<String>,
    /// Names or patterns of the configuration file, without its directory.
    #[serde(default)]
    pub files: Vec<String>,
    /// Optional further files that may hold them.
    #[serde(default)]
    pub includes: Vec<String>,
    /// Their names or patterns in these files.
    #[serde(default)]
    pub settings: Vec<String>,
    /// Settings whose values are the paths of keys, certificates or metadata, which must be backed up too.
    #[serde(default)]
    pub paths: Vec<String>,
}

impl AccessRule {
    /// Why the rule can't be used.
    pub(super) fn fault(&self) -> Option<String> {
        let lists = [&self.classes, &self.files, &self.includes, &self.settings, &self.paths];
        let problem = if lists.into_iter().flatten().chain([&self.name]).any(|it| it.trim().is_empty()) {
            "has an empty name"
        } else if self.classes.is_empty() && self.files.is_empty() {
            "needs `files` or `classes`"
        } else if self.files.is_empty() && lists.into_iter().skip(2).any(|list| !list.is_empty()) {
            "needs `files` for its `includes`, `settings` or `paths`"
        } else if self.files.iter().chain(&self.includes).any(|file| file.contains('/')) {
            "must name its files without a directory"
        } else {
            return None;
        };
        Some(format!("the rule {:?} {problem}", self.name))
    }

    /// Whether the file at this path may hold the settings.
    pub fn reads(&self, path: &str) -> bool {
        settings::has_name(&self.files, path) || settings::has_name(&self.includes, path)
    }
}
