//! Registers operators and their roles, and enrols them.
//!
//! An operator creates a token for a registered colleague, who turns it into a key and a certificate on their own machine.
//! Roles come from the registration alone.

use std::collections::BTreeMap;
use std::path::Path;

use strongroom_access::Scope;
use strongroom_core::contract::Label;
use strongroom_core::error::Code;
use strongroom_host::Machine;
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol as enrol_with};
use strongroom_host::joining::read_token;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::tls::{JoinToken, Role, SpiffeId, SubjectId};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{
    AddOperator, GrantRoles, Listing, OperatorRow, RemoveOperator, SetOperatorRoles,
};

use super::tokens::{Wanted, region_of};
use super::{Coordinator, rows};
use crate::Client;
use crate::installation::bad_value::BadValue;

/// Lists the operators.
pub fn operators(coordinator: &mut Coordinator) -> Result<Vec<OperatorRow>, Failure> {
    let rows = coordinator.list(Listing::Operators, "can't list the operators")?;
    let operator = |row| match row {
        Row::Operator(it) => Some(it),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(operator).collect())
}

/// An identity for a new operator, in the caller's own trust domain and region.
pub fn new_identity(coordinator: &Coordinator, client: &Client) -> Result<String, Failure> {
    let subject = SubjectId::mint(client.entropy.as_ref()).attempt(|| "can't generate a random identity")?;
    Ok(SpiffeId { role: Role::Operator, subject, ..coordinator.own().clone() }.to_string())
}

/// Registers an operator.
pub fn add(coordinator: &mut Coordinator, name: &str, identity: &str, roles: &[String]) -> Result<(), Failure> {
    let add = AddOperator { name: name.to_owned(), identity: identity.to_owned(), roles: roles.to_vec() };
    coordinator.execute(Command::AddOperator(add), &format!("{name} was not registered"))
}

/// Replaces an operator's roles.
pub fn set_roles(coordinator: &mut Coordinator, name: &str, roles: &[String]) -> Result<(), Failure> {
    let set = SetOperatorRoles { name: name.to_owned(), roles: roles.to_vec() };
    change(coordinator, name, Command::SetOperatorRoles(set), &format!("the roles of {name} were not changed"))
}

/// The sources for which roles hold: these, and those in these environments. With neither, the whole cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits<'a> {
    /// The names of sources.
    pub sources: &'a [String],
    /// The environments.
    pub environments: &'a [String],
}

/// Roles with their scope, for a new or a registered operator.
pub struct Grant(GrantRoles);

impl Grant {
    /// Resolves the limits. `identity` is that of a new operator.
    pub fn plan(
        coordinator: &mut Coordinator,
        name: &str,
        identity: Option<&str>,
        roles: &[String],
        limits: Limits<'_>,
    ) -> Result<Self, Failure> {
        let known = coordinator.sources()?;
        let source = |name: &String| {
            let row = known.get(name).ok_or_else(|| rows::unknown(name, &known.keys().cloned().collect::<Vec<_>>()))?;
            rows::id_of(row)
        };
        let label = |text: &String| {
            Label::try_from(text.clone()).map_err(|error| BadValue::new("only-environment", text, error))
        };
        let scope = Scope {
            sources: limits.sources.iter().map(source).collect::<Result<_, _>>()?,
            environments: limits.environments.iter().map(label).collect::<Result<_, _>>()?,
        };
        let scope = Some(scope).filter(|scope| *scope != Scope::default());
        if scope.is_some() && roles.iter().any(|role| role == "operator") {
            return Err(Failure::new(Code::Usage, "the role operator can't be limited to sources or environments")
                .advise("Choose backup-operator, restore-operator, security-officer or viewer."));
        }
        let scope = serde_json::to_vec(&scope).attempt(|| "the scope can't be written")?;
        Ok(Self(GrantRoles {
            name: name.to_owned(),
            identity: identity.unwrap_or_default().to_owned(),
            roles: roles.to_vec(),
            scope,
        }))
    }

    /// Grants them.
    pub fn apply(self, coordinator: &mut Coordinator) -> Result<(), Failure> {
        let name = self.0.name.clone();
        change(coordinator, &name, Command::GrantRoles(self.0), &format!("the roles of {name} were not granted"))
    }
}

/// What the registry knows about an operator beside the roles.
#[derive(Clone, Default, serde::Serialize, schemars::JsonSchema)]
pub struct OperatorAccess {
    /// The sources to which the roles are limited, by name. If this and `environments` are empty, there is no limit.
    pub sources: Vec<String>,
    /// The environments to which they are limited.
    pub environments: Vec<String>,
    /// Whether the operator has an authenticator.
    pub totp: bool,
}

/// The scopes and authenticators, by the names of the operators who have any.
pub fn access(coordinator: &mut Coordinator) -> Result<BTreeMap<String, OperatorAccess>, Failure> {
    let (state, mut all) = (coordinator.access()?, BTreeMap::<_, OperatorAccess>::new());
    let names: BTreeMap<_, _> = coordinator.sources()?.into_iter().map(|(name, row)| (row.source, name)).collect();
    for (operator, scope) in state.scopes {
        let sources =
            scope.sources.iter().map(ToString::to_string).map(|id| names.get(&id).cloned().unwrap_or(id)).collect();
        let environments = scope.environments.iter().map(|label| label.as_str().to_owned()).collect();
        all.insert(operator, OperatorAccess { sources, environments, totp: false });
    }
    state.enrolled.into_iter().for_each(|operator| all.entry(operator).or_default().totp = true);
    Ok(all)
}

/// Removes an operator.
pub fn remove(coordinator: &mut Coordinator, name: &str) -> Result<(), Failure> {
    let remove = Command::RemoveOperator(RemoveOperator { name: name.to_owned() });
    change(coordinator, name, remove, &format!("{name} was not removed"))
}

fn change(coordinator: &mut Coordinator, name: &str, command: Command, what: &str) -> Result<(), Failure> {
    if !coordinator.has_scheduler() && name == strongroom_model::constants::LOCAL {
        let failure = Failure::new(Code::Usage, format!("{what}: a room must keep its owner"));
        return Err(failure.advise("Register additional operators with `strongroom operator add`."));
    }
    coordinator.execute(command, what)
}

/// The terms of a token for a registered operator, valid for `life` minutes.
pub fn token_terms(coordinator: &mut Coordinator, name: &str, life: u64) -> Result<Wanted, Failure> {
    let found = operators(coordinator)?.into_iter().find(|it| it.name == name);
    let found = found.ok_or_else(|| {
        Failure::new(Code::NotFound, format!("{name} is not registered"))
            .advise("Register the operator first: strongroom operator add NAME --role ROLE")
    })?;
    let region = region_of(&found.identity)?;
    Ok(Wanted { role: "operator", region, name: found.name, life, ..Wanted::default() })
}

/// Turns a token into an identity in a new directory, and returns the identity's name.
pub fn enrol(client: &Client, folder: &Path, token_file: &Path) -> Result<String, Failure> {
    endpoints(client)?;
    enrol_with_token(client, folder, read_token(token_file).attempt(|| "the operator was not enrolled")?)
}

fn endpoints(client: &Client) -> Result<Vec<String>, Failure> {
    Some(client.installation().addresses.clone()).filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::new(Code::Usage, "no cluster endpoint was given")
            .advise("Give --endpoint HOST:PORT, or set STRONGROOM_ENDPOINT.")
    })
}

pub(crate) fn enrol_with_token(client: &Client, folder: &Path, token: JoinToken) -> Result<String, Failure> {
    let (what, endpoints) = (|| "the operator was not enrolled", endpoints(client)?);
    let machine = Machine { clock: client.clock.clone(), entropy: client.entropy.clone() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let enrolling = Enrolling { token, endpoints, newcomer: EnrollingParty::Operator };
    let own = runtime.block_on(enrol_with(folder, enrolling, &machine)).attempt(what)?;
    Ok(own.id().to_string())
}
