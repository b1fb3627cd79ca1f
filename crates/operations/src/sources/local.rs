//! Reads the connection details that this host's agent stores for a registered source.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::SourceRow;

use crate::installation::coordinator::rows;

/// The name that a source's file has while the source is being removed.
pub const RETIRED_FILE: &str = "retired";

/// The details of a listed source; `None` if it belongs to another agent.
pub fn of_row(agent: &AgentFolder, row: &SourceRow) -> Result<Option<RegisteredSource>, Failure> {
    let is_own = row.facts.as_ref().is_some_and(|facts| facts.agent == agent.agent().0);
    is_own.then(|| read(agent, rows::name(row), rows::id_of(row)?)).transpose()
}

/// The details of one of the agent's own sources, under the name that the coordinator has for it.
pub fn read(agent: &AgentFolder, name: &str, id: SourceId) -> Result<RegisteredSource, Failure> {
    let directory = agent.path().join(agent.state_of(id));
    let (shown, otherwise) = (directory.display(), "or remove the source with `source rm`");
    let stored = agent.source(id).attempt(|| format!("this host's state for the source {name} can't be used"));
    let stored =
        stored.map_err(|it| it.advise(format!("Restore {shown} and the host.key file from a copy, {otherwise}.")))?;
    stored.map(|stored| RegisteredSource { name: name.to_owned(), ..stored }).ok_or_else(|| {
        if directory.join(RETIRED_FILE).exists() {
            return Failure::new(Code::Damaged, format!("the removal of the source {name} is unfinished"))
                .advise(format!("Run `strongroom source rm {name}` to finish it."));
        }
        Failure::new(Code::Damaged, format!("this host has lost its state for the source {name}"))
            .advise(format!("Restore {shown} from a copy, {otherwise}."))
    })
}
