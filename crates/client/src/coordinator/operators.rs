//! Registers operators and their roles, and enrols them.
//!
//! An operator creates a token for a registered colleague, who turns it into a key and a certificate on their own machine.
//! Roles come from the registration alone.

use std::path::Path;

use strongroom_coordinator::daemon::Machine;
use strongroom_core::error::Code;
use strongroom_host::enrol::{Enrolling, Newcomer, enrol as enrol_with};
use strongroom_host::joining::read_token;
use strongroom_platform::tls::{Role, SpiffeId, SubjectId};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{AddOperator, Listing, OperatorRow, RemoveOperator, SetOperatorRoles};

use super::Coordinator;
use super::tokens::{Wanted, region_of};
use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::room::bootstrap;

/// Lists the operators.
pub fn operators(coordinator: &mut Coordinator) -> Result<Vec<OperatorRow>, Failure> {
    let rows = coordinator.list(Listing::Operators, "can't list the operators")?;
    let operator = |row| match row {
        Row::Operator(it) => Some(it),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(operator).collect())
}

/// A name for somebody new, in the caller's own trust domain and region.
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

/// Removes an operator.
pub fn remove(coordinator: &mut Coordinator, name: &str) -> Result<(), Failure> {
    let remove = Command::RemoveOperator(RemoveOperator { name: name.to_owned() });
    change(coordinator, name, remove, &format!("{name} was not removed"))
}

fn change(coordinator: &mut Coordinator, name: &str, command: Command, what: &str) -> Result<(), Failure> {
    if coordinator.is_room() && bootstrap::is_owner(name) {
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
    let what = || "the operator was not enrolled";
    let endpoints = client.addresses().ok_or_else(|| {
        Failure::new(Code::Usage, "no cluster endpoint was given")
            .advise("Give --endpoint HOST:PORT, or set STRONGROOM_ENDPOINT.")
    })?;
    let token = read_token(token_file).attempt(what)?;
    let machine = Machine { clock: client.clock.clone(), entropy: client.entropy.clone() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let enrolling = Enrolling { token, endpoints, newcomer: Newcomer::Operator };
    let own = runtime.block_on(enrol_with(folder, enrolling, &machine)).attempt(what)?;
    Ok(own.id().to_string())
}
