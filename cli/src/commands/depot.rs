//! `depot …`: depots as this program runs them, and what a group thinks of them. `strongroom-depot` does the first alone.

mod scrub;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_depot::daemon::{Verb, carry_out};
use strongroom_host::Notify;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, SetDepotState};

use super::confirm;
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::depot::{DepotChange, DepotVerb};
use crate::failure::{Attempt as _, Exit, Failure};
use crate::group::Group;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize)]
struct DepotsDocument {
    depots: Vec<DepotLine>,
}

#[derive(Serialize)]
struct DepotLine {
    depot: String,
    name: String,
    site: String,
    state: String,
    capacity_bytes: u64,
    address: String,
}

/// What was done, for programs.
#[derive(Serialize)]
struct DepotDocument<'a> {
    name: &'a str,
    from: &'a str,
    to: &'static str,
    /// Whether it was done, and not only shown.
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &DepotVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        DepotVerb::Daemon(verb) => run_daemon(verb, app),
        DepotVerb::Scrub(options) => scrub::run(options, app),
        DepotVerb::Ls(cluster) => ls(cluster, app),
        DepotVerb::Drain(change) => set(change, "draining", "new packs go elsewhere; what it holds still counts", app),
        DepotVerb::Lose(change) => {
            set(change, "lost", "nothing that it holds counts any more, and others get copies", app)
        }
        DepotVerb::Activate(change) => set(change, "active", "it is trusted with packs again", app),
    }
}

fn run_daemon(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    let what = match verb {
        Verb::Enrol(_) => "the depot did not join",
        Verb::Run(_) => "the depot does not run",
    };
    carry_out(verb, &app.machine(), &Notify::of_this_process()).attempt(|| what)?;
    if let Verb::Enrol(options) = verb {
        app.output.say(format!("The depot {} has joined.", options.joining.name));
        app.output.say(format!("Next: strongroom depot run {}", options.joining.folder.display()));
    }
    Ok(Exit::Done)
}

fn depots(group: &mut Group) -> Result<Vec<DepotRow>, Failure> {
    let rows = group.list(Listing::Depots, "the depots are not known")?;
    Ok(rows.into_iter().filter_map(|row| if let Row::Depot(row) = row { Some(row) } else { None }).collect())
}

fn ls(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let rows = depots(&mut Group::look(cluster, app)?)?;
    let mut table = Table::new(&["depot", "site", "state", "#may hold", "address"]);
    for row in &rows {
        table.row([row.name.as_str(), &row.site, &row.state, &text::size(row.capacity_bytes), &row.address]);
    }
    if table.is_empty() {
        app.output.say("No depots yet. Let one join: strongroom agent token --for depot");
    } else {
        app.output.table(&table);
    }
    let line = |DepotRow { depot, name, site, state, capacity_bytes, address, .. }: DepotRow| DepotLine {
        depot,
        name,
        site,
        state,
        capacity_bytes,
        address,
    };
    app.output.document(Schema::Depots, &DepotsDocument { depots: rows.into_iter().map(line).collect() });
    Ok(Exit::Done)
}

fn set(change: &DepotChange, to: &'static str, meaning: &str, app: &App) -> Result<Exit, Failure> {
    let mut group = Group::open(&change.asked.cluster, app)?;
    let name = change.name.as_str();
    let row = depots(&mut group)?.into_iter().find(|row| row.name == name).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the group has no depot {name}"))
            .advise("List them with `strongroom depot ls`.")
    })?;
    app.output.say(format!("The depot {name} is {}, and is to be {to}: {meaning}.", row.state));
    if !change.asked.plan && !change.yes && to == "lost" {
        confirm::confirm(&format!("Give up what {name} holds?"), "a depot would count as lost", "nothing was changed")?;
    }
    let done = !change.asked.plan && row.state != to;
    if done {
        let depot = hex::decode(&row.depot).map_err(|_| Failure::new(Code::GroupRefused, "the depot has an odd id"))?;
        let state = SetDepotState { depot, from: row.state.clone(), to: to.to_owned() };
        group.execute(Command::SetDepotState(state), &format!("the depot {name} is still {}", row.state))?;
        app.output.result(format!("The depot {name} is {to}."));
    }
    app.output.document(Schema::Depot, &DepotDocument { name, from: &row.state, to, done });
    Ok(Exit::Done)
}
