//! The tables `[[ldap_bind]]` and `[[saml]]` of a playbook.

use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_connector_ldap::BindTarget;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use url::Url;

/// A login at the restored directory, or at the directory that the restored application uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LdapBindCheck {
    /// What it checks. Required.
    pub name: String,
    /// The member of the recovery set that it checks. Required for a set.
    pub source: Option<String>,
    /// The server, such as `ldaps://HOST`, with the parameters `starttls`, `ca_file` and `timeout`. Default: the target
    /// into which the drill restored the source, which must be an LDAP source.
    pub url: Option<String>,
    /// The account's DN, or `USER@DOMAIN` for Active Directory. Required.
    pub dn: String,
    /// A file whose first line is its password. Required.
    pub password_file: PathBuf,
    /// Restored files, relative to the source's directory, that together must contain this DN and password.
    #[serde(default)]
    pub files: Vec<PathBuf>,
}

/// A comparison of restored SAML settings with a provider's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SamlCheck {
    /// What it checks. Required.
    pub name: String,
    /// The member of the recovery set that holds the settings. Required for a set.
    pub source: Option<String>,
    /// The restored settings, certificates and metadata, relative to the source's directory. Either this or `sql` is required.
    #[serde(default)]
    pub files: Vec<PathBuf>,
    /// A query that returns the restored settings as one value.
    pub sql: Option<String>,
    /// The URL or file of the provider's current metadata. Required.
    pub metadata: String,
    /// The provider's entity id. Required if the metadata describes several.
    pub entity_id: Option<String>,
    /// The entity id under which the application is registered at the provider. Default: it is not checked.
    pub sp_entity_id: Option<String>,
    /// The certificates to trust for the metadata's URL. Default: the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// How long the download or the query may take. Default: `1m`.
    pub timeout: Option<String>,
}

pub(super) fn invalid(name: &str, problem: &str, next: &str) -> Failure {
    Failure::new(Code::Usage, format!("the check {name:?} {problem}")).advise(next)
}

fn require_relative(name: &str, files: &[PathBuf]) -> Result<(), Failure> {
    let is_inside = |path: &Path| path.components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir));
    files.iter().find(|file| !is_inside(file)).map_or(Ok(()), |file| {
        let problem = format!("names {}, which is not a path within the source", file.display());
        Err(invalid(name, &problem, "Write `files` relative to the source's directory, such as \"configuration.py\"."))
    })
}

impl LdapBindCheck {
    /// Makes the path in its URL absolute.
    pub(crate) fn resolve(&mut self, base: &Path) {
        let Some(mut url) = self.url.as_deref().and_then(|url| Url::parse(url).ok()) else { return };
        let mut pairs: Vec<(String, String)> = url.query_pairs().into_owned().collect();
        if let Some((_, path)) = pairs.iter_mut().find(|(key, _)| key == "ca_file") {
            *path = base.join(&path).display().to_string();
            url.query_pairs_mut().clear().extend_pairs(pairs);
            self.url = Some(url.into());
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Failure> {
        if self.dn.trim().is_empty() {
            return Err(invalid(&self.name, "has an empty `dn`", "Give the DN of the account that logs in."));
        }
        let target = self.url.as_deref().map(BindTarget::parse).transpose();
        target.attempt(|| format!("the check {:?} has an invalid `url`", self.name))?;
        require_relative(&self.name, &self.files)
    }
}

impl SamlCheck {
    /// Makes the path of its metadata absolute.
    pub(crate) fn resolve(&mut self, base: &Path) {
        if !self.metadata.contains("://") {
            self.metadata = base.join(&self.metadata).display().to_string();
        }
    }

    /// The URL of the metadata, unless it is a file.
    pub(super) fn url(&self) -> Option<Url> {
        Url::parse(&self.metadata).ok().filter(|url| ["http", "https"].contains(&url.scheme()))
    }

    pub(crate) fn validate(&self) -> Result<(), Failure> {
        let (problem, next) = if self.files.is_empty() == self.sql.is_none() {
            ("needs either `files` or `sql`", "Name the restored settings, as in files = [\"configuration.py\"].")
        } else if self.metadata.contains("://") && self.url().is_none() {
            ("has an invalid URL in `metadata`", "Give an https:// or http:// URL, or the path of a file.")
        } else if self.ca_file.is_some() && self.url().is_none_or(|url| url.scheme() != "https") {
            ("has a `ca_file` but no https:// URL", "Remove `ca_file`, or give the metadata's https:// URL.")
        } else if self.entity_id.iter().chain(&self.sp_entity_id).any(|id| id.trim().is_empty()) {
            ("has an empty entity id", "Give the entity id, or remove the key.")
        } else {
            return require_relative(&self.name, &self.files);
        };
        Err(invalid(&self.name, problem, next))
    }
}
