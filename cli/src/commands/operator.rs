//! `operator …`: people and their roles, and how each gets a certificate.

mod enrol;
mod totp;

use clap::ValueEnum as _;
use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::access::people::{self, Aliases, Link, typed_name};
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::operators::{self, Grant, Limits, OperatorAccess};
use strongroom_proto::operators::v1::OperatorRow;

use super::confirm;
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::operator::{
    Asked, OperatorAdd, OperatorLink, OperatorRm, OperatorRoles, OperatorVerb, Role, RoleLimits,
};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct OperatorsDocument {
    operators: Vec<OperatorLine>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct OperatorLine {
    name: String,
    identity: String,
    #[schemars(extend("items" = { "enum": ["operator", "auditor", "viewer", "backup-operator", "restore-operator", "security-officer"] }))]
    roles: Vec<String>,
    #[serde(flatten)]
    access: OperatorAccess,
    #[serde(flatten)]
    aliases: Aliases,
}

/// What was done, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct OperatorDocument<'a> {
    #[schemars(extend("enum" = ["add", "roles", "rm", "enrol", "totp", "totp-reset", "link", "unlink"]))]
    action: &'static str,
    /// The operator's name; for `enrol`, the directory of the new identity.
    name: &'a str,
    /// The requested roles; none when the operator is removed.
    #[schemars(extend("items" = { "enum": ["operator", "auditor", "viewer", "backup-operator", "restore-operator", "security-officer"] }))]
    roles: Vec<String>,
    /// The identity in the certificate, if one is involved.
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &OperatorVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        OperatorVerb::Add(options) => add(options, app),
        OperatorVerb::Ls(cluster) => ls(cluster, app),
        OperatorVerb::Roles(options) => roles(options, app),
        OperatorVerb::Link(options) => link(options, app),
        OperatorVerb::Rm(options) => rm(options, app),
        OperatorVerb::Token(options) => enrol::token(options, app),
        OperatorVerb::Enrol(options) => enrol::enrol(options, app),
        OperatorVerb::Totp(options) => totp::run(options, app),
    }
}

fn ls(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let mut coordinator = Coordinator::look(&app.at(cluster))?;
    let (operators, mut access) = (operators::operators(&mut coordinator)?, operators::access(&mut coordinator)?);
    let mut aliases = people::aliases(&mut coordinator)?;
    let line = |it: OperatorRow| OperatorLine {
        access: access.remove(&it.name).unwrap_or_default(),
        aliases: aliases.remove(&it.name).unwrap_or_default(),
        name: it.name,
        identity: it.identity,
        roles: it.roles,
    };
    let operators: Vec<OperatorLine> = operators.into_iter().map(line).collect();
    let mut table = Table::new(&["name", "roles", "for", "totp", "identity", "also known as"]);
    for it in &operators {
        let scope = scope_text(Limits { sources: &it.access.sources, environments: &it.access.environments });
        let totp = if it.access.totp { "yes" } else { "no" };
        let also: Vec<&str> = it.aliases.same_person.iter().chain(&it.aliases.logins).map(String::as_str).collect();
        table.row([
            it.name.as_str(),
            &it.roles.join(", "),
            scope.as_deref().unwrap_or("all"),
            totp,
            &it.identity,
            &also.join(", "),
        ]);
    }
    app.output.table(&table);
    app.output.document(Schema::Operators, &OperatorsDocument { operators });
    Ok(Exit::Done)
}

fn add(options: &OperatorAdd, app: &App) -> Result<Exit, Failure> {
    let (name, roles) = (&typed_name(&options.name), words(&options.role));
    let identity = match &options.subject {
        Some(identity) => identity.clone(),
        None => operators::new_identity(&Coordinator::open(&app.at(&options.asked.cluster))?, app)?,
    };
    let (limits, asked) = (limits(&options.limits), &options.asked);
    let scope = scope_text(limits).map(|scope| format!(", for {scope}"));
    app.output.say(format!(
        "Register {name} ({identity}) as {}{}.",
        roles.join(" and "),
        scope.as_deref().unwrap_or_default()
    ));
    let done = if scope.is_some() {
        let grant =
            Grant::plan(&mut Coordinator::look(&app.at(&asked.cluster))?, name, Some(&identity), &roles, limits)?;
        ask(asked, app, |group| grant.apply(group))?
    } else {
        ask(asked, app, |group| operators::add(group, name, &identity, &roles))?
    };
    if done {
        app.output.say(format!("Create a token for the operator's certificate: strongroom operator token {name}"));
    }
    Ok(tell_of(app, &OperatorDocument { action: "add", name, roles, identity: Some(identity), done }))
}

fn roles(options: &OperatorRoles, app: &App) -> Result<Exit, Failure> {
    let (name, roles) = (&typed_name(&options.name), words(&options.role));
    let (limits, asked) = (limits(&options.limits), &options.asked);
    let scope = scope_text(limits)
        .or(options.all_sources.then(|| "all sources".to_owned()))
        .map(|scope| format!(", for {scope}"));
    app.output.say(format!(
        "The roles of {name} will be: {}{}.",
        roles.join(" and "),
        scope.as_deref().unwrap_or_default()
    ));
    let done = if scope.is_some() {
        let grant = Grant::plan(&mut Coordinator::look(&app.at(&asked.cluster))?, name, None, &roles, limits)?;
        ask(asked, app, |group| grant.apply(group))?
    } else {
        ask(asked, app, |group| operators::set_roles(group, name, &roles))?
    };
    Ok(tell(app, "roles", name, roles, done))
}

fn link(options: &OperatorLink, app: &App) -> Result<Exit, Failure> {
    let (name, login) = (&typed_name(&options.name), options.login.trim());
    let (action, effect) = if options.unlink { ("unlink", "no longer be") } else { ("link", "be") };
    app.output.say(format!("The login {} will {effect} linked to {name}.", text::shown(login)));
    let link = Link { operator: name, login, is_linked: !options.unlink };
    let done = ask(&options.asked, app, |coordinator| link.apply(coordinator))?;
    Ok(tell(app, action, name, Vec::new(), done))
}

fn rm(options: &OperatorRm, app: &App) -> Result<Exit, Failure> {
    let name = &typed_name(&options.name);
    app.output.say(format!("The operator {name} will be removed."));
    let aliases = people::aliases(&mut Coordinator::look(&app.at(&options.asked.cluster))?)?;
    for other in aliases.get(name).iter().flat_map(|it| &it.same_person) {
        app.warn(format!("the same person keeps access as {other}; to end that too: strongroom operator rm {other}"));
    }
    if !options.asked.plan && !options.yes {
        confirm::confirm(&format!("Remove {name}?"), "an operator would be removed", "nothing was changed")?;
    }
    let done = ask(&options.asked, app, |group| operators::remove(group, name))?;
    Ok(tell(app, "rm", name, Vec::new(), done))
}

fn tell(app: &App, action: &'static str, name: &str, roles: Vec<String>, done: bool) -> Exit {
    tell_of(app, &OperatorDocument { action, name, roles, identity: None, done })
}

fn tell_of(app: &App, document: &OperatorDocument<'_>) -> Exit {
    if document.done {
        app.output.result(format!("Done: {} {}.", document.action, document.name));
    }
    app.output.document(Schema::Operator, document);
    Exit::Done
}

fn limits(options: &RoleLimits) -> Limits<'_> {
    Limits { sources: &options.only_source, environments: &options.only_environment }
}

fn scope_text(limits: Limits<'_>) -> Option<String> {
    let environments = limits.environments.iter().map(|name| format!("environment {name}"));
    Some(limits.sources.iter().cloned().chain(environments).collect::<Vec<_>>().join(", "))
        .filter(|text| !text.is_empty())
}

/// The words of the API.
fn words(roles: &[Role]) -> Vec<String> {
    let word = |role: &Role| role.to_possible_value().map(|value| value.get_name().to_owned());
    roles.iter().filter_map(word).collect()
}

/// Makes a change, or for a plan only validates it; returns whether it was made.
fn ask(
    asked: &Asked,
    app: &App,
    change: impl FnOnce(&mut Coordinator) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let app = app.at(&asked.cluster);
    change(&mut if asked.plan { Coordinator::for_plan(&app) } else { Coordinator::open(&app) }?)?;
    Ok(!asked.plan)
}
