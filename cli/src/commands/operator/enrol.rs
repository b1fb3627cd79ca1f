//! `operator token` and `operator enrol`: how a registered operator gets a certificate.

use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::{Coordinator, operators};

use super::{OperatorDocument, tell_of};
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::operator::{OperatorEnrol, OperatorToken};
use crate::commands::agent::token::mint;
use crate::exit::Exit;

/// Runs `operator token`.
pub(super) fn token(options: &OperatorToken, app: &App) -> Result<Exit, Failure> {
    let mut group = Coordinator::open(&app.at(&options.asked.cluster))?;
    let wanted = operators::token_terms(&mut group, &super::typed_name(&options.name), options.life)?;
    mint(&mut group, &wanted, options.asked.plan, app)
}

/// Runs `operator enrol`.
pub(super) fn enrol(options: &OperatorEnrol, app: &App) -> Result<Exit, Failure> {
    let at = app.at(&Cluster { endpoint: options.endpoint.clone(), ..Cluster::default() });
    let identity = operators::enrol(&at, &options.folder, &options.token_file)?;
    let folder = options.folder.display().to_string();
    app.output
        .say(format!("{folder} is your identity. Anyone who has it can act in your name. It is valid for 12 hours,"));
    app.output.say("and is renewed automatically when you use it, by default up to 400 days after it expires.");
    let (name, identity) = (folder.as_str(), Some(identity));
    Ok(tell_of(app, &OperatorDocument { action: "enrol", name, roles: Vec::new(), identity, done: true }))
}
