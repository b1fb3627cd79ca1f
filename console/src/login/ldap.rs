//! Authenticates a person against an LDAP directory: finds their entry and groups, then binds with their password.

use std::sync::Arc;
use std::time::Duration;

use ldap3::{LdapConn, LdapConnSettings, Scope, SearchEntry, ldap_escape};
use strongroom_api::connection::{root_cause, tls_config};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::secret::first_line_of_file;

use super::Authenticated;
use crate::settings::{Ldap, is_loopback};

const TIMEOUT: Duration = Duration::from_secs(10);
const INVALID_CREDENTIALS: u32 = 49;
/// Active Directory's matching rule that follows nested groups.
const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";
/// Why Active Directory refuses a correct password, by the code in its message.
const ACCOUNT_STATES: [(&str, &str); 6] = [
    ("data 530,", "the account may not log in at this time"),
    ("data 531,", "the account may not log in from this host"),
    ("data 532,", "the password has expired"),
    ("data 533,", "the account is disabled"),
    ("data 701,", "the account has expired"),
    ("data 773,", "the password must be changed first"),
];

fn wrong() -> Failure {
    Failure::new(Code::LoginFailed, "the user name or the password is wrong").advise("Check both, and try again.")
}

fn unavailable(error: impl std::error::Error + 'static) -> Failure {
    Failure::because(Code::LoginFailed, "the directory can't be used", root_cause(&error))
        .advise("Try again later. An administrator can check [ldap] in the console's settings.")
}

pub(super) fn authenticate(settings: &Ldap, user: &str, password: &str) -> Result<Authenticated, Failure> {
    // A bind without a password is anonymous, and succeeds.
    if user.is_empty() || password.is_empty() {
        return Err(wrong());
    }
    let mut directory = connect(settings)?;
    let attribute = settings.user_attribute.as_deref().unwrap_or("uid");
    let filter = format!("({attribute}={})", ldap_escape(user));
    let found = search(
        &mut directory,
        &settings.user_base,
        &filter,
        &[attribute, "mail", "memberOf", "entryUUID", "objectGUID"],
    )?;
    let [entry] = found.as_slice() else { return Err(wrong()) };
    let values = |name: &str| {
        entry.attrs.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or_default(|(_, it)| it.clone())
    };
    let mut groups = values("memberOf");
    let (guid, dn) = (object_guid(entry), ldap_escape(entry.dn.as_str()));
    let nested = guid.as_ref().map(|_| format!("(member:{IN_CHAIN}:={dn})"));
    if let Some(base) = settings.group_base.as_deref().or_else(|| nested.as_ref().and(domain(&settings.user_base))) {
        let filter = format!("(|(member={dn})(uniqueMember={dn}){})", nested.unwrap_or_default());
        match search(&mut directory, base, &filter, &["1.1"]) {
            // The account may be limited to the people's subtree.
            Err(failure) if settings.group_base.is_none() => {
                tracing::warn!(error = failure.chain().join(": "), "only direct groups count: set `group_base`");
            }
            found => groups.extend(found?.into_iter().map(|group| group.dn)),
        }
    }
    groups.sort();
    groups.dedup();
    let bound = directory.with_timeout(TIMEOUT).simple_bind(&entry.dn, password).map_err(unavailable)?;
    if bound.rc == INVALID_CREDENTIALS {
        let state = ACCOUNT_STATES.iter().find(|(code, _)| bound.text.contains(code));
        return Err(state.map_or_else(wrong, |(_, why)| {
            Failure::because(Code::LoginFailed, "the directory refused the login", *why)
                .advise("Correct that in the directory, or ask its administrator.")
        }));
    }
    bound.success().map_err(unavailable)?;
    // The directory's own spelling, so that one person has one name.
    let login = values(attribute).into_iter().min().ok_or_else(wrong)?.to_lowercase();
    let (subject, former_subject) = match (values("entryUUID").pop(), guid) {
        (None, Some(guid)) => (guid, Some(entry.dn.to_lowercase())),
        (uuid, _) => (uuid.unwrap_or_else(|| entry.dn.to_lowercase()), None),
    };
    Ok(Authenticated { login, subject, former_subject, addresses: values("mail"), groups, groups_advice: None })
}

/// Active Directory's permanent id of an entry. The library reports one that happens to be valid UTF-8 as text.
fn object_guid(entry: &SearchEntry) -> Option<String> {
    let binary = entry.bin_attrs.get("objectGUID").and_then(|it| it.first()).map(hex::encode);
    binary.or_else(|| entry.attrs.get("objectGUID")?.first().map(hex::encode))
}

/// The `DC` components at the end of a DN.
fn domain(dn: &str) -> Option<&str> {
    let mut suffixes = std::iter::successors(Some(dn), |rest| Some(rest.split_once(',')?.1.trim_start()));
    suffixes.find(|it| it.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("dc=")))
}

fn connect(settings: &Ldap) -> Result<LdapConn, Failure> {
    let starttls = url::Url::parse(&settings.url).is_ok_and(|url| url.scheme() == "ldap" && !is_loopback(&url));
    let mut options = LdapConnSettings::new().set_conn_timeout(TIMEOUT).set_starttls(starttls);
    if let Some(path) = &settings.ca_file {
        let config = tls_config(path).map_err(|_| {
            Failure::new(Code::LoginFailed, "the directory's `ca_file` holds no certificate")
                .advise("An administrator must correct [ldap] in the console's settings.")
        })?;
        options = options.set_config(Arc::new(config));
    }
    let mut directory = LdapConn::with_settings(options, &settings.url).map_err(unavailable)?;
    if let Some((dn, file)) = settings.bind_dn.as_ref().zip(settings.bind_password_file.as_ref()) {
        let password = first_line_of_file(file)?;
        directory
            .with_timeout(TIMEOUT)
            .simple_bind(dn, &password)
            .and_then(ldap3::LdapResult::success)
            .map_err(unavailable)?;
    }
    Ok(directory)
}

fn search(
    directory: &mut LdapConn,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<SearchEntry>, Failure> {
    let found = directory.with_timeout(TIMEOUT).search(base, Scope::Subtree, filter, attributes);
    let (entries, _) = found.and_then(ldap3::SearchResult::success).map_err(unavailable)?;
    Ok(entries.into_iter().filter(|entry| !entry.is_ref()).map(SearchEntry::construct).collect())
}
