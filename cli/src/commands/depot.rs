//! `depot …`: depots as this program runs them, and what a group thinks of them. `strongroom-depot` does the first alone.

mod add;
pub(crate) mod deletions;
pub(crate) mod scrub;

use serde::Serialize;
use strongroom_depot::daemon::{Verb, carry_out};
use strongroom_host::Notify;
use strongroom_host::program::ExitError as _;
use strongroom_model::failure::Failure;
use strongroom_node::stores;
use strongroom_operations::installation::coordinator::last_copies::{self, LastCopies};
use strongroom_operations::installation::coordinator::{Coordinator, depots};
use strongroom_proto::operators::v1::DepotRow;

use super::confirm;
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::depot::{DepotChange, DepotVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct DepotsDocument {
    depots: Vec<DepotLine>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct DepotLine {
    #[schemars(pattern("^[0-9a-f]+$"))]
    depot: String,
    name: String,
    site: String,
    #[schemars(extend("enum" = ["active", "draining", "lost"]))]
    state: String,
    capacity_bytes: u64,
    address: String,
}

/// What was done, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct DepotDocument<'a> {
    name: &'a str,
    #[schemars(extend("enum" = ["active", "draining", "lost"]))]
    from: &'a str,
    #[schemars(extend("enum" = ["active", "draining", "lost", "removed"]))]
    to: &'static str,
    /// Whether the change was made; false for a plan.
    done: bool,
    /// For `mark-lost` and `rm`: the sources with snapshots that no other depot has. Absent if that was not checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_copies: Option<Vec<LastCopies>>,
}

/// Runs a verb.
pub(super) fn run(verb: &DepotVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        DepotVerb::Daemon(verb) => run_daemon(verb, app),
        DepotVerb::Scrub(options) => scrub::run(options, app),
        DepotVerb::Deletions(options) => deletions::run(options, app),
        DepotVerb::Add(options) => add::run(options, app),
        DepotVerb::Ls(cluster) => ls(cluster, app),
        DepotVerb::Drain(change) => {
            set(change, "draining", "new packs go to other depots; its existing copies still count", app)
        }
        DepotVerb::Lose(change) => {
            set(change, "lost", "its copies no longer count, and the remaining copies are replicated", app)
        }
        DepotVerb::Rm(change) => rm(change, app),
        DepotVerb::Activate(change) => set(change, "active", "it accepts new packs again", app),
    }
}

fn run_daemon(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    let what = match verb {
        Verb::Enrol(_) => "failed to enrol the depot",
        Verb::Run(_) => "the depot failed",
    };
    carry_out(verb, &app.machine(), &Notify::of_this_process()).map_err(|error| {
        let next = error.next_step();
        Failure::because(error.code(), what, error).advise(next)
    })?;
    if let Verb::Enrol(options) = verb {
        app.output.say(format!("The depot {} has joined.", options.joining.name));
        app.output.say(format!("Next: strongroom depot run {}", options.joining.folder.display()));
    }
    Ok(Exit::Done)
}

fn ls(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let rows = depots::depots(&mut Coordinator::look(&app.at(cluster))?)?;
    let mut table = Table::new(&["depot", "site", "state", "#capacity", "address"]);
    for row in &rows {
        let capacity = stores::capacity_limit(row.capacity_bytes).map_or_else(|| "not set".to_owned(), text::size);
        table.row([row.name.as_str(), &row.site, &row.state, &capacity, &row.address]);
    }
    if table.is_empty() {
        app.output.say("No depots yet. Create a join token: strongroom token --site SITE --roles depot");
    } else {
        app.output.table(&table);
    }
    for (name, location) in stores::pending(&app.at(cluster))? {
        app.output.say(format!("The depot {name}, {location}, starts with `strongroom up`."));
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
    let mut group = Coordinator::open(&app.at(&change.asked.cluster))?;
    let name = change.name.as_str();
    let row = depots::named(&mut group, name)?;
    app.output.say(format!("The depot {name} is {}, and will be marked {to}: {meaning}.", row.state));
    let last_copies = (to == "lost").then(|| last_copies::check(app, &mut group, &row)).flatten();
    if !change.asked.plan && !change.yes && to == "lost" {
        confirm::confirm(
            &format!("Mark {name} and all its copies as lost?"),
            "a depot would be marked lost",
            "nothing was changed",
        )?;
    }
    let done = !change.asked.plan && row.state != to;
    if done {
        depots::set_state(&mut group, &row, to)?;
        app.output.result(format!("The depot {name} is {to}."));
    }
    app.output.document(Schema::Depot, &DepotDocument { name, from: &row.state, to, done, last_copies });
    Ok(Exit::Done)
}

fn rm(change: &DepotChange, app: &App) -> Result<Exit, Failure> {
    let (app, name, done) = (&app.at(&change.asked.cluster), change.name.as_str(), !change.asked.plan);
    if stores::pending(app)?.iter().any(|(it, _)| it == name) {
        done.then(|| stores::remove(app, name)).transpose()?;
        app.output.result(format!(
            "{} the depot {name}, which has never run.",
            if done { "Removed" } else { "Would remove" }
        ));
        app.output
            .document(Schema::Depot, &DepotDocument { name, from: "active", to: "removed", done, last_copies: None });
        return Ok(Exit::Done);
    }
    stores::require_removable(app, name)?;
    let mut group = Coordinator::open(app)?;
    let row = depots::plan_removal(&mut group, name)?;
    app.output.say(format!(
        "Remove the depot {name}: its copies never count again, its certificates are revoked, and its name is free. Its \
         files are not erased."
    ));
    let last_copies = last_copies::check(app, &mut group, &row);
    if done {
        if !change.yes {
            confirm::confirm(&format!("Remove {name}?"), "a depot would be removed", "nothing was changed")?;
        }
        depots::remove(&mut group, &row)?;
        stores::remove(app, name)?;
        app.output.result(format!("Removed the depot {name}."));
    }
    app.output.document(Schema::Depot, &DepotDocument { name, from: &row.state, to: "removed", done, last_copies });
    Ok(Exit::Done)
}
