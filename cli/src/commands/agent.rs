//! `agent …`: tokens with which hosts join, the agents that did, and the end of both.
//!
//! How a token is made stands in `agent/token.rs`.

pub(crate) mod token;

use serde::Serialize;
use strongroom_agent::daemon::{Verb, carry_out};
use strongroom_drill::schedule;
use strongroom_host::Notify;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::agents::{self, Revocable, find};
use strongroom_proto::operators::v1::AgentRow;

use super::confirm;
use crate::app::App;
use crate::args::agent::{AgentRevoke, AgentRm, AgentVerb};
use crate::args::coordinator::Cluster;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct AgentsDocument {
    agents: Vec<AgentLine>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct AgentLine {
    agent: String,
    name: String,
    site: String,
    identity: String,
    #[schemars(extend("enum" = ["active", "retired"]))]
    state: String,
    sources: u32,
    version: Option<String>,
}

/// What was taken back.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct RevokedDocument<'a> {
    revoked: &'a str,
    #[schemars(extend("enum" = ["agent", "token"]))]
    kind: &'static str,
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &AgentVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        AgentVerb::Daemon(verb) => daemon(verb, app),
        AgentVerb::Token(options) => token::run(options, app),
        AgentVerb::Ls(cluster) => ls(cluster, app),
        AgentVerb::Revoke(options) => revoke(options, app),
        AgentVerb::Rm(options) => rm(options, app),
    }
}

fn daemon(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    let what = match verb {
        Verb::Enrol(_) => "failed to enrol the agent",
        Verb::Run(_) => "the agent failed",
    };
    if let Verb::Run(options) = verb {
        let mut client = Client::clone(app);
        client.location.agent = Some(options.folder.clone());
        schedule::start(&client, options.folder.clone())?;
    }
    carry_out(verb, &app.machine(), &Notify::of_this_process()).attempt(|| what)?;
    if let Verb::Enrol(options) = verb {
        app.output.say(format!("The agent {} has joined.", options.joining.name));
        app.output.say(format!("Next: strongroom agent run {}", options.joining.folder.display()));
    }
    Ok(Exit::Done)
}

fn ls(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let agents = agents::agents(&mut Coordinator::look(&app.at(cluster))?)?;
    let mut table = Table::new(&["name", "site", "state", "#sources", "version", "agent"]);
    for it in &agents {
        let sources = text::count(u64::from(it.sources));
        table.row([it.name.as_str(), &it.site, &it.state, &sources, &it.version, &it.agent]);
    }
    if table.is_empty() {
        app.output.say("No agents are enrolled. Create a join token: strongroom token --site SITE --roles agent");
    } else {
        app.output.table(&table);
    }
    let line = |it: AgentRow| AgentLine {
        version: (!it.version.is_empty()).then_some(it.version),
        agent: it.agent,
        name: it.name,
        site: it.site,
        identity: it.identity,
        state: it.state,
        sources: it.sources,
    };
    app.output.document(Schema::Agents, &AgentsDocument { agents: agents.into_iter().map(line).collect() });
    Ok(Exit::Done)
}

fn rm(options: &AgentRm, app: &App) -> Result<Exit, Failure> {
    let (name, done) = (options.name.as_str(), !options.asked.plan);
    let mut coordinator = Coordinator::open(&app.at(&options.asked.cluster))?;
    let agent = agents::plan_removal(&mut coordinator, name)?;
    app.output.say(format!("Agent {name} will be removed; its host can only join again with a new token."));
    if done {
        if !options.yes {
            confirm::confirm(&format!("Remove {name}?"), "an agent would be removed", "nothing was removed")?;
        }
        agents::remove(&mut coordinator, &agent)?;
        app.output.result(format!("Removed agent {name}."));
    }
    app.output.document(Schema::Revoked, &RevokedDocument { revoked: name, kind: "agent", done });
    Ok(Exit::Done)
}

fn revoke(options: &AgentRevoke, app: &App) -> Result<Exit, Failure> {
    let what = options.what.as_str();
    let mut group = Coordinator::open(&app.at(&options.asked.cluster))?;
    let found = find(&mut group, what)?;
    let (kind, sentence) = match &found {
        Revocable::Agent(it) => {
            ("agent", format!("Agent {} will be revoked; its connections close within a minute.", it.name))
        }
        Revocable::Token(it) => ("token", format!("Token {} will be revoked.", it.token)),
    };
    app.output.say(sentence);
    if options.asked.plan {
        app.output.document(Schema::Revoked, &RevokedDocument { revoked: what, kind, done: false });
        return Ok(Exit::Done);
    }
    if !options.yes {
        confirm::confirm(
            &format!("Revoke {what} permanently?"),
            "an agent or token would be revoked",
            "nothing was revoked",
        )?;
    }
    agents::revoke(&mut group, found, what)?;
    app.output.result(format!("Revoked {what}."));
    app.output.document(Schema::Revoked, &RevokedDocument { revoked: what, kind, done: true });
    Ok(Exit::Done)
}
