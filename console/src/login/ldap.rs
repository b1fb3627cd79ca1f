//! Authenticates a person against an LDAP directory: finds their entry and groups, then binds with their password.

use std::sync::Arc;
use std::time::Duration;

use ldap3::{LdapConn, LdapConnSettings, Scope, SearchEntry, ldap_escape};
use strongroom_api::connection::{root_cause, tls_config};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::secret::first_line_of_file;

use super::Authenticated;
use crate::settings::{Ldap, is_loopback};

const TIMEOUT: Duration = Duration::from_secs(10);
const INVALID_CREDENTIALS: u32 = 49;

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
    let found = search(&mut directory, &settings.user_base, &filter, &[attribute, "mail", "memberOf", "entryUUID"])?;
    let [entry] = found.as_slice() else { return Err(wrong()) };
    let values = |name: &str| {
        entry.attrs.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, it)| it.clone()).unwrap_or_default()
    };
    let mut groups = values("memberOf");
    if let Some(base) = &settings.group_base {
        let filter = format!("(|(member={0})(uniqueMember={0}))", ldap_escape(entry.dn.as_str()));
        groups.extend(search(&mut directory, base, &filter, &["1.1"])?.into_iter().map(|group| group.dn));
    }
    let bound = directory.with_timeout(TIMEOUT).simple_bind(&entry.dn, password).map_err(unavailable)?;
    if bound.rc == INVALID_CREDENTIALS {
        return Err(wrong());
    }
    bound.success().map_err(unavailable)?;
    // The directory's own spelling, so that one person has one name.
    let login = values(attribute).into_iter().min().ok_or_else(wrong)?.to_lowercase();
    let subject = values("entryUUID").pop().unwrap_or_else(|| entry.dn.to_lowercase());
    Ok(Authenticated { login, subject, addresses: values("mail"), groups })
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
