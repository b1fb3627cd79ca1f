//! Gives people who log in to the console identities of their own.
//!
//! Each of them is registered as the operator `web-LOGIN` and enrolled like any other, so the coordinator applies roles,
//! approvals and one-time passwords to the person, and the audit log names them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use strongroom_access::Scope;
use strongroom_access::messages::{AccessDocument, Change};
use strongroom_access::people::{CONSOLE_PREFIX as PREFIX, People, canonical, is_login};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::merkle::labelled_hash;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::Name;
use strongroom_model::registry::OperatorRole;
use strongroom_proto::operators::v1::OperatorRow;

use crate::installation::coordinator::{Coordinator, operators, rows, tokens};
use crate::installation::stored_policy::read_source;
use crate::{Client, Location};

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
    let digest: Vec<u8> =
        labelled_hash(CipherSuite::Fips, "console login", login.as_bytes()).into_iter().take(4).collect();
    format!("{PREFIX}{plain}-{}", hex::encode(digest))
}

/// The operator that a typed name means: `Ann.Lee@example.org` is `ann-lee`, and `web-LOGIN` is the console's operator for
/// that login. Any other text is returned as it is.
pub fn typed_name(text: &str) -> String {
    match text.strip_prefix(PREFIX) {
        _ if Name::new(text).is_ok() => text.to_owned(),
        Some(login) => operator_name(login),
        None if is_login(text) && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_@+'\\".contains(c)) => {
            canonical(text)
        }
        None => text.to_owned(),
    }
}

/// Groups operators as the coordinator does.
pub(crate) fn grouped(operators: &[OperatorRow], access: &AccessDocument) -> People {
    let (mut people, none) = (People::default(), BTreeSet::new());
    for operator in operators {
        people.add(&operator.name, access.logins.get(&operator.name).unwrap_or(&none));
    }
    people
}

/// Under which other names an operator is known.
#[derive(Clone, Default, serde::Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct Aliases {
    /// The logins that are linked to the operator.
    pub logins: BTreeSet<String>,
    /// The other operators of the same person, who can't approve this one's requests.
    pub same_person: Vec<String>,
}

/// The aliases of all operators, by name.
pub fn aliases(coordinator: &mut Coordinator) -> Result<BTreeMap<String, Aliases>, Failure> {
    let (operators, mut access) = (operators::operators(coordinator)?, coordinator.access_document()?);
    let people = grouped(&operators, &access);
    let entry = |OperatorRow { name, .. }| {
        let same_person = people.operators_of(&name).filter(|other| **other != name).cloned().collect();
        let logins = access.logins.remove(&name).unwrap_or_default();
        (name, Aliases { logins, same_person })
    };
    Ok(operators.into_iter().map(entry).collect())
}

/// The names of the operators who may approve a request about a registered source, or else about the whole cluster.
pub fn approvers(coordinator: &mut Coordinator, source: Option<&str>) -> Result<Vec<String>, Failure> {
    let (mut all, scopes) = (operators::operators(coordinator)?, coordinator.access()?.scopes);
    let source = source.map(|name| read_source(coordinator, name)).transpose()?;
    let source = source.map(|(row, policy)| rows::id_of(&row).map(|id| (id, policy.environment))).transpose()?;
    let covers = |scope: &Scope| source.as_ref().is_some_and(|(id, label)| scope.covers(*id, label.as_ref()));
    let may_approve = |role: &String| OperatorRole::named(role).is_some_and(OperatorRole::approves);
    all.retain(|it| it.roles.iter().any(may_approve) && scopes.get(&it.name).is_none_or(covers));
    Ok(all.into_iter().map(|it| it.name).collect())
}

/// A login of the person behind an operator.
#[derive(Clone, Copy, Debug)]
pub struct Link<'a> {
    /// The operator's name.
    pub operator: &'a str,
    /// The login, or another operator's name.
    pub login: &'a str,
    /// False to remove the link.
    pub is_linked: bool,
}

impl Link<'_> {
    /// Stores the link or its removal.
    pub fn apply(self, coordinator: &mut Coordinator) -> Result<(), Failure> {
        let Self { operator, login, is_linked } = self;
        if !is_login(login) {
            return Err(Failure::new(Code::Usage, format!("{login:?} is not a login"))
                .advise("Give a user name or a mail address of at most 254 bytes, such as ann.lee@example.org."));
        }
        if !is_linked && !coordinator.access_document()?.logins.get(operator).is_some_and(|it| it.contains(login)) {
            return Err(Failure::new(Code::NotFound, format!("{login} is not linked to {operator}"))
                .advise("List the links: strongroom operator ls"));
        }
        let what = format!("the logins of {operator} were not changed");
        let change = Change::Link { operator: operator.to_owned(), login: login.to_owned(), is_linked };
        coordinator.change_access(&change, &what)
    }
}

/// Links a console user's login to their operator. If the cluster refuses, as during an upgrade, it compares the names.
fn record_login(coordinator: &mut Coordinator, registrar: &Client, operator: &str, login: &str) -> Result<(), Failure> {
    if !is_login(login) || coordinator.access_document()?.logins.get(operator).is_some_and(|it| it.contains(login)) {
        return Ok(());
    }
    let link = Link { operator, login, is_linked: true };
    match link.apply(coordinator) {
        Err(failure) if failure.code() == Code::GroupRefused => {
            registrar.warn(failure.chain().join(": "));
            Ok(())
        }
        linked => linked,
    }
}

/// Registers a person with the account's roles, enrols them if necessary, and returns a client that acts as them.
///
/// `registrar` must be able to manage operators. `directory` keeps the identities.
pub fn admit(registrar: &Client, directory: &Path, account: &Account) -> Result<Client, Failure> {
    let endpoints = Some(registrar.installation().addresses.clone()).filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::new(Code::Usage, "roles can't be enforced in a room that is not `up`").advise("Start `strongroom up`.")
    })?;
    let (own_name, what) = (operator_name(&account.login), || "can't keep the identities of the console's users");
    // The account is the person, and its user name only a label. An earlier release may have bound several to it.
    let known = names_of(directory, &account.subject);
    let name = known.first().filter(|_| !known.contains(&own_name)).cloned().unwrap_or(own_name);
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
    for login in known.iter().filter(|it| **it != name).chain([&account.login]) {
        record_login(&mut coordinator, registrar, &name, login)?;
    }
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

/// The operators that are bound to an account's permanent id, sorted.
fn names_of(directory: &Path, subject: &str) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let name = |entry: std::fs::DirEntry| {
        let name = entry.file_name().to_str()?.strip_suffix(".subject")?.to_owned();
        (std::fs::read_to_string(entry.path()).ok()? == subject).then_some(name)
    };
    entries.filter_map(name).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Removes the operators of an account that no longer has a role, and returns their names. One that can't be removed, such
/// as the last approver, causes a warning.
#[doc(hidden)]
pub fn dismiss(registrar: &Client, directory: &Path, subject: &str) -> Vec<String> {
    let names = names_of(directory, subject);
    for name in &names {
        let removed = Coordinator::open(registrar).and_then(|mut it| operators::remove(&mut it, name));
        if let Some(failure) = removed.err().filter(|it| it.code() != Code::NotFound) {
            registrar
                .warn(format!("{name} has lost all roles at the identity provider: {}", failure.chain().join(": ")));
        }
    }
    names
}

/// Binds a user name to the account's permanent id, if it is bound to the id by which the account was known before.
pub fn rebind(directory: &Path, account: &Account, former_subject: &str) -> Result<(), Failure> {
    let what = || "can't keep the identities of the console's users";
    let (people, bound) =
        (Home::create(directory).attempt(what)?, format!("{}.subject", operator_name(&account.login)));
    if people.read_if_there(&bound).attempt(what)?.is_some_and(|subject| subject == former_subject) {
        people.write(&bound, &account.subject).attempt(what)?;
    }
    Ok(())
}

/// Whether a person's identity still belongs to an operator. The cluster answers a removed one nothing.
pub fn is_registered(registrar: &Client, person: &Client) -> Result<bool, Failure> {
    let (transport, _) = crate::installation::connection::transport(person.identity().as_deref(), person)?;
    let own = transport.own.current().id().to_string();
    Ok(operators::operators(&mut Coordinator::look(registrar)?)?.iter().any(|it| it.identity == own))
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
