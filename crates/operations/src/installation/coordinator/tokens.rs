//! Creates join tokens. The secret is generated here and returned once; the coordinator stores only its hash.

use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::tls::{JoinToken, SpiffeId};
use strongroom_proto::operators::v1::MintToken;
use strongroom_proto::operators::v1::execute_request::Command;

use super::Coordinator;
use super::agents::agents;
use super::depots::depots;
use crate::Client;

/// Who may join with a token.
#[derive(Default)]
#[expect(missing_docs, reason = "named after the fields of `MintToken`")]
pub struct Wanted {
    /// agent, depot, member, operator
    pub role: &'static str,
    pub region: String,
    pub site: String,
    /// The name that it must have; empty for any.
    pub name: String,
    /// The identity of an agent or a depot that comes back.
    pub renews: String,
    /// In minutes.
    pub life: u64,
}

/// The region to use in the identity.
pub(crate) fn region_of(identity: &str) -> Result<String, Failure> {
    let id = identity.parse::<SpiffeId>().map_err(|error| {
        Failure::because(Code::GroupRefused, format!("{identity} is not a valid certificate name"), error)
    });
    id.map(|id| id.region.to_string())
}

/// The agent or depot whose identity is renewed.
pub fn renewed(coordinator: &mut Coordinator, role: &str, name: &str) -> Result<Wanted, Failure> {
    let found = match role {
        "agent" => {
            let agents = agents(coordinator)?.into_iter().filter(|it| it.state == "active");
            agents.map(|it| (it.name, it.site, it.identity)).find(|(known, ..)| known == name)
        }
        "depot" => depots(coordinator)?.into_iter().map(|it| (it.name, it.site, it.identity)).find(|it| it.0 == name),
        _ => {
            let failure = Failure::new(Code::Usage, "a member can't rejoin under its old id");
            return Err(failure.advise("Remove the member, empty its directory, and join again with a new token."));
        }
    };
    let (name, site, renews) = found.ok_or_else(|| {
        Failure::new(Code::NotFound, format!("{name} is not registered")).advise("List the agents: strongroom agent ls")
    })?;
    Ok(Wanted { region: region_of(&renews)?, site, name, renews, ..Wanted::default() })
}

/// Generates a token. It is not valid until it is registered.
pub fn generate(coordinator: &Coordinator, client: &Client) -> Result<JoinToken, Failure> {
    JoinToken::draw(&coordinator.root()?, client.entropy.as_ref()).attempt(|| "can't generate a token")
}

/// Makes a token valid for one use.
pub fn register(coordinator: &mut Coordinator, token: &JoinToken, wanted: &Wanted) -> Result<(), Failure> {
    coordinator.execute(command(token, wanted), "can't create the token")
}

pub(crate) fn command(token: &JoinToken, wanted: &Wanted) -> Command {
    Command::MintToken(MintToken {
        token: token.id().0.to_vec(),
        secret_sha256: token.secret_hash().to_vec(),
        role: wanted.role.to_owned(),
        region: wanted.region.clone(),
        site: wanted.site.clone(),
        name_hint: wanted.name.clone(),
        life_ms: text::ms(Duration::from_secs(wanted.life * 60)),
        renews: wanted.renews.clone(),
    })
}
