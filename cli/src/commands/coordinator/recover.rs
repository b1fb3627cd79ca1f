//! `coordinator recover`: shows what is left of a cluster and what would be lost, and forces a new cluster on consent.

mod document;

use std::io::{BufRead as _, IsTerminal as _};
use std::path::Path;

use strongroom_coordinator::daemon::Settings;
use strongroom_coordinator::daemon::recover::Recovered;
use strongroom_coordinator::daemon::settings::Timing;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_node::recovery::{Inputs, NewMember, Recovery};

use crate::app::App;
use crate::args::recovery::Recover;
use crate::exit::Exit;
use crate::render::json::Schema;

/// What is typed to consent.
const WORD: &str = "recover";

/// Shows the plan, and carries it out if somebody consents.
pub(super) fn run(options: &Recover, app: &App) -> Result<Exit, Failure> {
    let mut recovery = Recovery::plan(&Inputs {
        survivor: &options.survivor,
        backup: options.backup.clone(),
        depot: options.depot.clone(),
        forsake_majority: options.forsake_majority,
    })?;
    document::show(&recovery.report, app);
    if options.plan {
        app.output.document(Schema::Recovery, &recovery.report);
        return Ok(Exit::Done);
    }
    let (Some(folder), Some(root_key)) = (&options.folder, &options.root_key) else {
        return Err(Failure::new(Code::Usage, "the new directory and --root-key are required unless --plan is given"));
    };
    let member =
        NewMember { folder, settings: settings(options, &recovery)?, root_key, operator: options.operator.as_deref() };
    let recovered =
        recovery.run(app, member, |report| consent(options, &report.digest, !report.plan.forsaken.is_empty()))?;
    tell(folder, &recovered, app);
    app.output.document(Schema::Recovery, &recovery.report);
    Ok(Exit::Done)
}

fn settings(options: &Recover, recovery: &Recovery) -> Result<Settings, Failure> {
    let (Some(name), Some(listen)) = (&options.name, &options.listen) else {
        return Err(Failure::new(Code::Usage, "--name and --listen are required unless --plan is given"));
    };
    let region = options.region.clone().or_else(|| recovery.region()).ok_or_else(|| {
        let failure = Failure::new(Code::Usage, "no region was given for the new member");
        failure.advise("Give --region with one of the cluster's regions.")
    })?;
    let mut settings = Settings::new(name, &region, listen, options.advertise.as_ref().unwrap_or(listen));
    settings.health.clone_from(&options.health);
    settings.timing = if options.wan { Timing::Wan } else { Timing::Lan };
    Ok(settings)
}

/// Somebody consents to exactly this plan. Giving up a majority takes more than a word: the digest itself is typed.
fn consent(options: &Recover, digest: &str, is_forsaking: bool) -> Result<(), Failure> {
    if let Some(given) = &options.yes {
        if given == digest {
            return Ok(());
        }
        return Err(Failure::new(
            Code::RecoveryUnconsented,
            format!("the plan's digest is {digest}, but {given} was confirmed"),
        ));
    }
    let unconsented = |what: &str| Failure::new(Code::RecoveryUnconsented, what.to_owned());
    if !std::io::stdin().is_terminal() {
        return Err(unconsented("a new cluster would be forced, and there is no terminal to ask for confirmation"));
    }
    let (typed, wanted) =
        if is_forsaking { ("the plan's digest".to_owned(), digest) } else { (format!("`{WORD}`"), WORD) };
    let question = format!(
        "No other member of the old cluster may ever run again, and lost entries can't be recovered.\nType {typed} to \
         force a new cluster:"
    );
    crate::render::write_err(&question);
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).attempt(|| "can't read the answer")?;
    if answer.trim() == wanted { Ok(()) } else { Err(unconsented("nothing was done")) }
}

fn tell(folder: &Path, recovered: &Recovered, app: &App) {
    let (identity, folder) = (recovered.identity, folder.display());
    for line in [
        format!(
            "Created {folder} for member {}, which starts epoch {} of the cluster.",
            identity.member, identity.epoch
        ),
        format!(
            "{folder}/operator is the identity of {}, valid for 12 hours. Give it to that operator.",
            recovered.operator
        ),
        format!(
            "Start the member with `strongroom up --room {folder}`, then join the others: see docs/runbooks/lost-quorum.md."
        ),
        "Keep the old directories unchanged until the cluster is healthy, and do not start a member from them."
            .to_owned(),
    ] {
        app.output.result(line);
    }
}
