//! Gives people who log in to the console identities of their own.
//!
//! Each of them is registered as the operator `web-LOGIN` and enrolled like any other, so the coordinator applies roles,
//! approvals and one-time passwords to the person, and the audit log names them.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::coordinator::{Coordinator, operators, tokens};
use crate::{Client, Location};

/// Keeps these names apart from those of other operators, whom a directory account must not be able to take over.
pub(super) const PREFIX: &str = "web-";
const LOGIN_CHARS_MAX: usize = 48;
const TOKEN_MINUTES: u64 = 5;
/// Within the grace period of seven days, a renewal is certain. After it, the person is enrolled again.
const RENEWABLE: Duration = Duration::from_hours(6 * 24);

/// A person whom an identity provider has authenticated.
#[derive(Clone, Debug)]
pub struct Account {
    /// The user name.
    pub login: String,
    /// The provider's permanent id of the person.
    pub subject: String,
    /// The roles that the person's groups have.
    pub roles: BTreeSet<String>,
}

/// The operator's name for a user name. A digest keeps apart user names that differ only in other characters.
pub fn operator_name(login: &str) -> String {
    let plain = login.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' });
    let plain: String = plain.take(LOGIN_CHARS_MAX).collect();
    if plain == login && plain.ends_with(|c| c != '-') {
        return format!("{PREFIX}{plain}");
    }
    let digest: Vec<u8> = labelled_hash(Profile::Fips, "console login", login.as_bytes()).into_iter().take(4).collect();
    format!("{PREFIX}{plain}-{}", hex::encode(digest))
}

/// Registers a person with the account's roles, enrols them if necessary, and returns a client that acts as them.
///
/// `registrar` must be able to manage operators. `directory` keeps the identities.
pub fn admit(registrar: &Client, directory: &Path, account: &Account) -> Result<Client, Failure> {
    let endpoints = Some(registrar.installation().addresses.clone()).filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::new(Code::Usage, "roles can't be enforced in a room that is not `up`").advise("Start `strongroom up`.")
    })?;
    let (name, what) = (operator_name(&account.login), || "can't keep the identities of the console's users");
    let (people, folder, bound) =
        (Home::create(directory).attempt(what)?, directory.join(&name), format!("{name}.subject"));
    match people.read_if_there(&bound).attempt(what)? {
        Some(subject) if subject != account.subject => {
            return Err(Failure::new(Code::LoginFailed, format!("the user name {} has belonged to another account", account.login))
                .advise(format!("An administrator can release it: run `strongroom operator rm {name}`, and remove {bound} from the console's directory.")));
        }
        Some(_) => {}
        None => people.write(&bound, &account.subject).attempt(what)?,
    }
    let mut coordinator = Coordinator::open(registrar)?;
    let identity = register(&mut coordinator, registrar, &name, &account.roles)?;
    let is_usable = Home::open(&folder).and_then(|home| home.identity("")).is_ok_and(|own| {
        let expired = own.certificate().validity.since_end(registrar.clock.wall());
        own.id().to_string() == identity && expired.is_none_or(|since| since < RENEWABLE)
    });
    if !is_usable {
        enrol(&mut coordinator, registrar, &name, &folder)?;
    }
    let mut client = registrar.clone();
    // With endpoints, the client never falls back to acting as the owner of a room that has stopped.
    client.location = Location {
        endpoints,
        identity: Some(folder),
        key: registrar.key_path(),
        agent: registrar.agent_folder()?.map(|agent| agent.path().to_owned()),
        totp: None,
        ..registrar.location.clone()
    };
    Ok(client)
}

/// Returns the operator's identity.
fn register(
    coordinator: &mut Coordinator,
    registrar: &Client,
    name: &str,
    roles: &BTreeSet<String>,
) -> Result<String, Failure> {
    let wanted: Vec<String> = roles.iter().cloned().collect();
    let Some(known) = operators::operators(coordinator)?.into_iter().find(|it| it.name == name) else {
        let identity = operators::new_identity(coordinator, registrar)?;
        return operators::add(coordinator, name, &identity, &wanted).map(|()| identity);
    };
    if known.roles.iter().cloned().collect::<BTreeSet<_>>() != *roles {
        operators::set_roles(coordinator, name, &wanted)?;
    }
    Ok(known.identity)
}

/// Enrols beside the old identity and then replaces it, so that the safety copies in its directory remain.
fn enrol(coordinator: &mut Coordinator, registrar: &Client, name: &str, folder: &Path) -> Result<(), Failure> {
    let what = || format!("can't store the identity of {name}");
    let (terms, token) =
        (operators::token_terms(coordinator, name, TOKEN_MINUTES)?, tokens::generate(coordinator, registrar)?);
    tokens::register(coordinator, &token, &terms)?;
    Home::create(folder).attempt(what)?;
    let staging = tempfile::tempdir_in(folder).attempt(what)?;
    let new = staging.path().join("identity");
    operators::enrol_with_token(registrar, &new, token)?;
    for entry in std::fs::read_dir(&new).attempt(what)? {
        let entry = entry.attempt(what)?;
        std::fs::rename(entry.path(), folder.join(entry.file_name())).attempt(what)?;
    }
    Ok(())
}

/// The caller's name and roles, as the coordinator has them now.
pub fn whoami(client: &Client) -> Result<(String, Vec<String>), Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let own = coordinator.own().to_string();
    let found = operators::operators(&mut coordinator)?.into_iter().find(|it| it.identity == own);
    Ok(found.map_or((own, Vec::new()), |it| (it.name, it.roles)))
}

#[cfg(test)]
mod tests {
    use strongroom_model::names::Name;

    use super::*;

    #[test]
    fn different_user_names_get_different_valid_names() {
        let logins =
            ["ann-lee", "ann.lee", "Ann-Lee", "ann_lee", "local", "-", "", "ännä", &"a".repeat(200), &"a".repeat(201)];
        let names: BTreeSet<String> = logins.iter().map(|login| operator_name(login)).collect();
        assert_eq!(names.len(), logins.len());
        assert!(names.contains("web-ann-lee") && !names.contains("local"));
        assert!(names.iter().all(|name| Name::new(name).is_ok()), "{names:?}");
    }
}
