//! The verbs, one a file.

pub(crate) mod accept;
pub(crate) mod import;
pub(crate) mod agent;
mod apply;
mod approval;
pub(crate) mod audit;
mod backup;
mod bundle;
mod completion;
mod confirm;
pub(crate) mod console;
pub(crate) mod coordinator;
pub(crate) mod demo;
pub(crate) mod depot;
mod diff;
mod doctor;
mod drift;
mod drill;
mod erase;
mod erasure;
mod export;
mod failover;
mod find;
pub(crate) mod forget;
mod gc;
mod hold;
mod host;
mod init;
mod key;
mod log;
mod ls;
mod manual;
mod notify;
pub(crate) mod operator;
mod placement;
mod point;
mod policy;
pub(crate) mod profile;
mod query;
mod recovery;
mod report;
mod rescue;
pub(crate) mod restore;
mod runs;
pub(crate) mod schedule;
mod search;
mod set;
pub(crate) mod show;
pub(crate) mod site;
mod simulate;
mod snapshots;
mod source;
mod source_test;
pub(crate) mod status;
mod timeline;
mod verify;
pub(crate) mod version;
pub(crate) mod workload;

use strongroom_model::failure::Failure;

use crate::app::App;
use crate::args::apply::ConfigVerb;
use crate::args::source::SourceVerb;
use crate::args::{ProfileVerb, Verb};
use crate::exit::Exit;

/// Runs a verb.
pub(crate) fn run(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    crate::stopwatch::restart();
    // These commands create their installation, or outlive changes of it.
    let is_open_ended = verb.is_daemon()
        || matches!(verb, Verb::Init(_) | Verb::Join(_) | Verb::Up(_) | Verb::Demo(_) | Verb::Console(_));
    let app = if is_open_ended { app.clone() } else { app.for_one_command() };
    let exit = dispatch(verb, &app)
        .map_err(|failure| strongroom_operations::govern::access::requests::announce(&app, failure))?;
    if !verb.is_daemon()
        && !matches!(verb, Verb::Demo(_) | Verb::Rescue(_) | Verb::Version | Verb::Completion(_) | Verb::Manual(_))
    {
        strongroom_node::takeover::recovery_file::after_command(&app);
    }
    Ok(exit)
}

fn dispatch(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    match verb {
        Verb::Init(options) => init::run(options, app),
        Verb::Up(options) => host::up(options, app),
        Verb::Token(options) => host::token(options, app),
        Verb::Join(options) => host::join(options, app),
        Verb::Apply(options) => apply::run(options, app),
        Verb::Config(ConfigVerb::Show(options)) => apply::show(options, app),
        Verb::Search(options) => search::run(options, app),
        Verb::Set(verb) => set::run(verb, app),
        Verb::Log(options) => log::run(options, app),
        Verb::Timeline(options) => timeline::run(options, app),
        Verb::Runs(options) => runs::run(options, app),
        Verb::Notify(verb) => notify::run(verb, app),
        Verb::Source(SourceVerb::Set(options)) => source::set(options, app),
        Verb::Source(SourceVerb::Add(options)) => source::add(options, app),
        Verb::Source(SourceVerb::Move(options)) => failover::move_source(options, app),
        Verb::Simulate(options) => simulate::run(options, app),
        Verb::Failover(verb) => failover::run(verb, app),
        Verb::Source(SourceVerb::Ls(options)) => source::ls(options, app),
        Verb::Source(SourceVerb::Rm(options)) => source::rm(options, app),
        Verb::Source(SourceVerb::Readopt(options)) => source::readopt(options, app),
        Verb::Source(SourceVerb::Inspect(options)) => source::inspect(options, app),
        Verb::Source(SourceVerb::Test(options)) => source_test::run(options, app),
        Verb::Key(verb) => key::run(verb, app),
        Verb::Access(verb) => approval::access(verb, app),
        Verb::Approve(options) => approval::approve(options, app),
        Verb::Profile(ProfileVerb::Ls) => profile::ls(app),
        Verb::Profile(ProfileVerb::Show(options)) => profile::show(options, app),
        Verb::Backup(options) => backup::run(options, app),
        Verb::Snapshots(options) => snapshots::run(options, app),
        Verb::Show(options) => show::run(options, app),
        Verb::Ls(options) => ls::run(options, app),
        Verb::Find(options) => find::run(options, app),
        Verb::Diff(options) => diff::run(options, app),
        Verb::Drift(options) => drift::run(options, app),
        Verb::Restore(options) => restore::run(options, app),
        Verb::Revert(options) => restore::revert::run(options, app),
        Verb::Import(options) => import::run(options, app),
        Verb::Accept(options) => accept::run(options, app),
        Verb::Rescue(options) => rescue::run(options, app),
        Verb::Query(options) => query::run(options, app),
        Verb::Export(options) => export::run(options, app),
        Verb::Verify(options) => verify::run(options, app),
        Verb::Bundle(verb) => bundle::run(verb, app),
        Verb::Drill(verb) => drill::run(verb, app),
        Verb::Report(verb) => report::run(verb, app),
        Verb::Console(options) => console::run(options, app),
        Verb::Forget(options) => forget::run(options, app),
        Verb::Hold(verb) => hold::run(verb, app),
        Verb::Erasure(verb) => erasure::run(verb, app),
        Verb::Gc(options) => gc::run(options, app),
        Verb::Policy(verb) => policy::run(verb, app),
        Verb::Placement(options) => placement::run(options, app),
        Verb::Source(SourceVerb::Erase(options)) => erase::run(options, app),
        Verb::Doctor(options) => Ok(doctor::run(options, app)),
        Verb::Completion(options) => Ok(completion::run(options)),
        Verb::Manual(options) => manual::run(options),
        Verb::Version => Ok(version::run(app)),
        Verb::Demo(options) => demo::run(options, app),
        Verb::Coordinator(verb) => coordinator::run(verb, app),
        Verb::Agent(verb) => agent::run(verb, app),
        Verb::Depot(verb) => depot::run(verb, app),
        Verb::Operator(verb) => operator::run(verb, app),
        Verb::Audit(verb) => audit::run(verb, app),
        Verb::Site(verb) => site::run(verb, app),
        Verb::Status(options) => status::run(options, app),
        Verb::Schedule(verb) => schedule::run(verb, app),
    }
}
