//! The settings of a console that people reach over a network.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_platform::text_file;
use url::{Host, Url};

const ROLES: [&str; 6] = ["viewer", "auditor", "backup-operator", "restore-operator", "security-officer", "operator"];

/// The file that `--settings` names. Relative paths start at its directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    /// The address to listen on. Any but a loopback address needs a login. Default: `127.0.0.1:7480`.
    pub(crate) listen: Option<String>,
    /// The `https://` address under which browsers reach the console. Default: the one it listens on.
    pub(crate) url: Option<String>,
    /// The certificate chain, in PEM. It is reloaded when it changes. Required for a login.
    pub(crate) tls_certificate: Option<PathBuf>,
    /// The certificate's private key, in PEM. Required for a login.
    pub(crate) tls_key: Option<PathBuf>,
    /// Where the identities and safety copies of the console's users are kept. Required for a login.
    pub(crate) directory: Option<PathBuf>,
    /// The directory of the console's operator identity, unless `--identity` is given. Default: the room's.
    pub(crate) identity: Option<PathBuf>,
    /// The key file or key provider that decrypts records, unless `--key` is given. Default: the room's.
    pub(crate) key: Option<PathBuf>,
    /// Whether a login also takes a one-time password. Default: true.
    pub(crate) totp: Option<bool>,
    /// A directory of scenarios, whose simulation results the console shows.
    pub(crate) simulations: Option<PathBuf>,
    /// Log in with OIDC.
    pub(crate) oidc: Option<Oidc>,
    /// Log in with an LDAP directory.
    pub(crate) ldap: Option<Ldap>,
    /// The roles of each group, by its name or DN in any case. A person without a role can't log in.
    pub(crate) roles: BTreeMap<String, Vec<String>>,
    /// The databases into which records are restored, by source. Default: the source, if its agent is on this host.
    pub(crate) targets: BTreeMap<String, Target>,
    /// Further databases into which whole snapshots may be restored, by a name of your choice.
    pub(crate) restore_targets: BTreeMap<String, RestoreTarget>,
}

/// A database into which whole snapshots may be restored.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoreTarget {
    /// Its URL, with a login that may create it. Required.
    pub(crate) url: String,
    /// A file whose first line is its password, or its URL in Vault.
    pub(crate) password_file: Option<PathBuf>,
    /// The sources that may be restored into it. Required.
    pub(crate) sources: Vec<String>,
    /// Its environment, such as `staging`. Sources of another one are refused, as with `restore --target-environment`.
    pub(crate) environment: Option<String>,
}

/// An OIDC provider.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Oidc {
    /// The provider's issuer URL. Required.
    pub(crate) issuer: String,
    /// The console's client id. Required.
    pub(crate) client_id: String,
    /// A file whose first line is the client secret, or its URL in Vault.
    pub(crate) client_secret_file: Option<PathBuf>,
    /// Instead of a secret: a PEM file with the client's certificate and its unencrypted RSA key.
    pub(crate) client_certificate_file: Option<PathBuf>,
    /// The scopes to request. Default: `openid profile email`, and `groups` unless the provider lists its scopes without it.
    pub(crate) scopes: Option<String>,
    /// The claim with the user name. Default: `preferred_username`.
    pub(crate) username_claim: Option<String>,
    /// The claim with the list of groups. Default: `groups`; for Entra ID, also the app roles in `roles`.
    pub(crate) groups_claim: Option<String>,
    /// The certificate of the provider's CA, in PEM. Default: the system's.
    pub(crate) ca_file: Option<PathBuf>,
}

/// An LDAP directory.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ldap {
    /// The server. An `ldap://` URL uses `StartTLS`, except on a loopback address. Required.
    pub(crate) url: String,
    /// The DN below which people are searched. Required.
    pub(crate) user_base: String,
    /// The attribute with the user name. Default: `uid`.
    pub(crate) user_attribute: Option<String>,
    /// The DN below which groups are searched by `member`. Default: a person's `memberOf`; in Active Directory, the whole domain.
    pub(crate) group_base: Option<String>,
    /// The account that searches. Default: an anonymous search.
    pub(crate) bind_dn: Option<String>,
    /// A file whose first line is that account's password, or its URL in Vault.
    pub(crate) bind_password_file: Option<PathBuf>,
    /// The certificate of the server's CA, in PEM. Default: the system's.
    pub(crate) ca_file: Option<PathBuf>,
}

/// The database into which a source's records are restored.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    /// Its URL, with a login that may write. Required.
    pub url: String,
    /// A file whose first line is its password, or its URL in Vault.
    pub(crate) password_file: Option<PathBuf>,
}

/// Whether a URL's traffic stays on this host.
pub(crate) fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => {
            name == "localhost" || name.parse::<std::net::IpAddr>().is_ok_and(|it| it.is_loopback())
        }
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

/// Whether a URL is protected by TLS, or needs no protection.
pub(crate) fn is_private(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url)))
}

impl Settings {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let invalid = |why: String| {
            Failure::because(Code::Usage, format!("the console's settings in {} can't be used", path.display()), why)
                .advise("Correct the file; docs/guides/console.md has an example.")
        };
        let text = text_file::read(path, text_file::SETTINGS_BYTES_MAX).map_err(|error| {
            invalid(error.to_string())
                .advise(text_file::advice(&error, "Check the path, and that this user may read the file."))
        })?;
        let mut settings: Self = toml::from_str(&text).map_err(|error| {
            let line = error.span().and_then(|span| text.get(..span.start)).map_or(0, |it| it.matches('\n').count());
            invalid(format!("line {}: {}", line + 1, error.message()))
        })?;
        settings.resolve_paths(path.parent().unwrap_or(Path::new("")));
        settings.problem().map_or(Ok(settings), |why| Err(invalid(why)))
    }

    fn resolve_paths(&mut self, base: &Path) {
        let mut paths = vec![&mut self.tls_certificate, &mut self.tls_key, &mut self.directory, &mut self.simulations];
        paths.extend(self.ldap.iter_mut().flat_map(|it| [&mut it.bind_password_file, &mut it.ca_file]));
        paths.extend(self.targets.values_mut().map(|it| &mut it.password_file));
        paths.extend(self.restore_targets.values_mut().map(|it| &mut it.password_file));
        paths.extend([&mut self.identity, &mut self.key]);
        if let Some(oidc) = &mut self.oidc {
            paths.extend([&mut oidc.client_secret_file, &mut oidc.client_certificate_file, &mut oidc.ca_file]);
        }
        for path in paths.into_iter().flatten() {
            // A secret in Vault is named by a URL.
            if !path.to_string_lossy().contains("://") {
                *path = base.join(&path);
            }
        }
    }

    fn problem(&self) -> Option<String> {
        if let Some(role) = self.roles.values().flatten().find(|role| !ROLES.contains(&role.as_str())) {
            return Some(format!("{role:?} is not a role; the roles are {}", ROLES.join(", ")));
        }
        let is_origin = |url: &String| Url::parse(url).is_ok_and(|it| it.scheme() == "https" && it.path() == "/");
        let is_ldap = |it: &Ldap| Url::parse(&it.url).is_ok_and(|url| ["ldap", "ldaps"].contains(&url.scheme()));
        let has_tls = self.tls_certificate.is_some() && self.tls_key.is_some();
        let problems = [
            (self.oidc.is_some() && self.ldap.is_some(), "it has both [oidc] and [ldap]"),
            (self.tls_certificate.is_some() != self.tls_key.is_some(), "`tls_certificate` and `tls_key` go together"),
            (
                self.restore_targets.iter().any(|(name, it)| it.sources.contains(name)),
                "a restore target has the name of one of its sources",
            ),
            (self.has_login() && !has_tls, "a login needs `tls_certificate` and `tls_key`"),
            (self.has_login() && self.directory.is_none(), "a login needs `directory`"),
            (self.has_login() && self.roles.is_empty(), "nobody could log in: [roles] names no group"),
            (
                !self.has_login() && (!self.roles.is_empty() || self.totp.is_some() || self.directory.is_some()),
                "[roles], `totp` and `directory` need [oidc] or [ldap]",
            ),
            (self.url.as_ref().is_some_and(|url| !is_origin(url)), "`url` must be https://HOST[:PORT], without a path"),
            (
                self.oidc
                    .as_ref()
                    .is_some_and(|it| it.client_secret_file.is_some() == it.client_certificate_file.is_some()),
                "[oidc] needs either `client_secret_file` or `client_certificate_file`",
            ),
            (self.oidc.as_ref().is_some_and(|it| !is_private(&it.issuer)), "the issuer must be an https:// URL"),
            (
                self.ldap.as_ref().is_some_and(|it| !is_ldap(it)),
                "the directory's `url` must start with ldaps:// or ldap://",
            ),
            (
                self.ldap.as_ref().is_some_and(|it| it.bind_dn.is_some() != it.bind_password_file.is_some()),
                "`bind_dn` and `bind_password_file` go together",
            ),
        ];
        problems.into_iter().find(|(is_so, _)| *is_so).map(|(_, problem)| problem.to_owned())
    }

    /// Whether people log in with accounts of their own, instead of a one-time link.
    pub(crate) const fn has_login(&self) -> bool {
        self.oidc.is_some() || self.ldap.is_some()
    }

    pub(crate) fn roles_of(&self, groups: &[String]) -> BTreeSet<String> {
        let is_member = |group: &String| groups.iter().any(|own| own.eq_ignore_ascii_case(group));
        self.roles.iter().filter(|(group, _)| is_member(group)).flat_map(|(_, roles)| roles.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_without_tls_or_with_an_unprotected_issuer_is_refused() {
        let problem = |top: &str, issuer: &str| {
            let oidc = format!("[oidc]\nissuer = '{issuer}'\nclient_id = 'a'\nclient_secret_file = 's'");
            let text = format!("directory = 'd'\n{top}\n{oidc}\n[roles]\nstaff = ['viewer']");
            toml::from_str::<Settings>(&text).unwrap().problem().unwrap_or_default()
        };
        let tls = "tls_certificate = 'c'\ntls_key = 'k'";
        assert_eq!(problem(tls, "https://id.example"), "");
        assert!(problem("", "https://id.example").contains("tls_certificate"));
        assert!(problem(tls, "http://id.example").contains("https://"));
    }
}
