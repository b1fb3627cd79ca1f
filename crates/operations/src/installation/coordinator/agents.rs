//! Lists and removes agents, and revokes agents and join tokens.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{AgentRow, Deny, Listing, RetireAgent, RevokeToken, TokenRow, deny};

use super::{Coordinator, rows};

/// Something that can be revoked.
pub enum Revocable {
    /// An agent's identity.
    Agent(AgentRow),
    /// A join token.
    Token(TokenRow),
}

/// Finds an agent by id or name, or a token by id.
pub fn find(coordinator: &mut Coordinator, what: &str) -> Result<Revocable, Failure> {
    let agents = agents(coordinator)?;
    if let Some(agent) = one_of(agents, what)? {
        if coordinator.embedded_site() == Some(&agent.name) {
            let failure = Failure::new(Code::Usage, "a room can't revoke its own agent, which takes its backups");
            return Err(failure.advise("Remove its sources instead: strongroom source rm NAME."));
        }
        return Ok(Revocable::Agent(agent));
    }
    let rows = coordinator.list(Listing::Tokens, "can't list the tokens")?;
    let token = rows.into_iter().find_map(|row| match row {
        Row::Token(it) if it.token == what => Some(it),
        _ => None,
    });
    token.map(Revocable::Token).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the cluster has no agent or token {what}"))
            .advise("List the agents: strongroom agent ls")
    })
}

/// The agent of an id, or the only one of a name.
fn one_of(agents: Vec<AgentRow>, what: &str) -> Result<Option<AgentRow>, Failure> {
    if let Some(agent) = agents.iter().find(|it| it.agent == what) {
        return Ok(Some(agent.clone()));
    }
    let mut named: Vec<AgentRow> = agents.into_iter().filter(|it| it.name == what).collect();
    if named.len() > 1 {
        let ids: Vec<_> = named.iter().map(|it| format!("{} at {} ({})", it.agent, it.site, it.state)).collect();
        let failure = Failure::new(Code::Ambiguous, format!("more than one agent is called {what}"));
        return Err(failure.advise(format!("Give one of these ids: {}.", ids.join(", "))));
    }
    Ok(named.pop())
}

/// Lists the agents.
pub fn agents(coordinator: &mut Coordinator) -> Result<Vec<AgentRow>, Failure> {
    let rows = coordinator.list(Listing::Agents, "can't list the agents")?;
    let agent = |row| match row {
        Row::Agent(it) => Some(it),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(agent).collect())
}

/// The active agent with a name, if it may be removed.
pub fn plan_removal(coordinator: &mut Coordinator, name: &str) -> Result<AgentRow, Failure> {
    let found = agents(coordinator)?.into_iter().find(|it| it.name == name && it.state == "active");
    let agent = found.ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the cluster has no agent {name}"))
            .advise("List the agents: strongroom agent ls")
    })?;
    if agent.sources > 0 {
        return Err(Failure::new(Code::GroupRefused, format!("the agent {name} still has sources"))
            .advise("Move them with `strongroom source move` or `strongroom failover run`, or remove them."));
    }
    if coordinator.embedded_site() == Some(&agent.name) {
        return Err(Failure::new(Code::Usage, "a room can't remove its own agent").advise("Name another agent."));
    }
    Ok(agent)
}

/// Retires an agent: its certificates are revoked, its name is free, and its region no longer waits for it.
pub fn remove(coordinator: &mut Coordinator, agent: &AgentRow) -> Result<(), Failure> {
    let retire = RetireAgent { agent: rows::bytes(&agent.agent)? };
    coordinator.execute(Command::RetireAgent(retire), &format!("the agent {} was not removed", agent.name))
}

/// Revokes an agent or a token permanently. `name` is how the user named it.
pub fn revoke(coordinator: &mut Coordinator, found: Revocable, name: &str) -> Result<(), Failure> {
    let command = match found {
        Revocable::Agent(it) => Command::Deny(Deny { denied: Some(deny::Denied::Identity(it.identity)) }),
        Revocable::Token(it) => {
            let odd = |_| Failure::new(Code::GroupRefused, "the cluster returned an invalid token id");
            Command::RevokeToken(RevokeToken { token: hex::decode(&it.token).map_err(odd)? })
        }
    };
    coordinator.execute(command, &format!("{name} was not revoked"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(number: u8, name: &str) -> AgentRow {
        AgentRow { agent: format!("{number:032x}"), name: name.into(), site: "berlin".into(), ..AgentRow::default() }
    }

    #[test]
    fn of_two_agents_of_one_name_none_is_taken() {
        let agents = vec![agent(1, "db"), agent(2, "db"), agent(3, "web")];
        let refused = one_of(agents.clone(), "db").unwrap_err();
        assert_eq!(refused.code(), Code::Ambiguous);
        assert!(refused.next().contains(&format!("{:032x}", 2)), "{}", refused.next());
        assert_eq!(one_of(agents.clone(), &agents[1].agent).unwrap().unwrap(), agents[1]);
        assert_eq!(one_of(agents.clone(), "web").unwrap().unwrap(), agents[2]);
        assert!(one_of(agents, "mail").unwrap().is_none());
    }
}
