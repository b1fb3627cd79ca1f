//! `coordinator …`: the parts of a group, and who belongs to it.

mod backup;
pub(crate) mod members;
mod recover;
pub(crate) mod rules;

use serde::Serialize;
use strongroom_coordinator::daemon::Verb;
use strongroom_coordinator::daemon::arguments::Issuer;
use strongroom_coordinator::daemon::process::run_verb;
use strongroom_host::Notify;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::coordinator::members::{self as membership, Membership, described};
use strongroom_operations::installation::coordinator::{Coordinator, issuers};

use super::confirm;
use crate::app::App;
use crate::args::coordinator::{CoordinatorVerb, DenyIssuer, Remove, Transfer};
use crate::exit::Exit;
use crate::render::json::Schema;

/// The renewal of issuers, or the denial of one.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct IssuerDocument {
    #[schemars(extend("enum" = ["renew", "deny"]))]
    action: &'static str,
    /// For a renewal, one sentence about each certificate. For a denial, the issuer.
    details: Vec<String>,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// What was done to a member, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct MemberDocument<'a> {
    #[schemars(extend("enum" = ["init", "join", "transfer", "remove"]))]
    action: &'static str,
    #[schemars(pattern("^[0-9a-f]+$"))]
    member: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(pattern("^[0-9a-f]+$"))]
    cluster: Option<&'a str>,
    /// The SPIFFE id of the first operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    operator: Option<&'a str>,
    /// The SPIFFE id of a removed member's issuer, for `coordinator deny-issuer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    issuer: Option<&'a str>,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &CoordinatorVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        CoordinatorVerb::Daemon(Verb::Issuer(Issuer::Renew(options))) => {
            let details = strongroom_node::issuers::renew(app, options)?;
            for line in &details {
                app.output.result(line);
            }
            app.output.document(Schema::Issuer, &IssuerDocument { action: "renew", details, done: !options.plan });
            Ok(Exit::Done)
        }
        CoordinatorVerb::DenyIssuer(options) => deny_issuer(options, app),
        CoordinatorVerb::Daemon(verb) => daemon(verb, app),
        CoordinatorVerb::Members(cluster) => members::list(cluster, app),
        CoordinatorVerb::Transfer(options) => transfer(options, app),
        CoordinatorVerb::Remove(options) => remove(options, app),
        CoordinatorVerb::Backup(options) => backup::run(options, app),
        CoordinatorVerb::Recover(options) => recover::run(options, app),
        CoordinatorVerb::Prefer(options) => rules::prefer(options, app),
        CoordinatorVerb::CommitRule(options) => rules::commit_rule(options, app),
    }
}

fn daemon(verb: &Verb, app: &App) -> Result<Exit, Failure> {
    let machine = app.machine();
    let notify = Notify::of_this_process();
    let (action, what) = match verb {
        Verb::Init(_) => ("init", "failed to bootstrap the cluster"),
        Verb::Join(_) => ("join", "the member failed to join"),
        Verb::Run(_) => ("run", "the member failed"),
        Verb::Issuer(Issuer::Operator { .. }) => ("operator", "failed to issue the operator's certificate"),
        Verb::Issuer(_) => ("issuer", "failed to certify the issuer"),
    };
    let done = run_verb(verb, &machine, &notify).attempt(|| what)?;
    for line in &done.lines {
        app.output.result(line);
    }
    if let Some(member) = &done.member {
        let (cluster, operator) = (done.cluster.as_deref(), done.operator.as_deref());
        app.output
            .document(Schema::Member, &MemberDocument { action, member, cluster, operator, issuer: None, done: true });
    }
    Ok(Exit::Done)
}

fn transfer(options: &Transfer, app: &App) -> Result<Exit, Failure> {
    let mut coordinator = Coordinator::open(&app.at(&options.cluster))?;
    let group = Membership::read(&mut coordinator)?;
    let member = group.find(&options.member)?;
    membership::transfer(&mut coordinator, member)?;
    app.output.result(format!("{} is the leader.", described(member)));
    show(app, "transfer", &member.member, None, true);
    Ok(Exit::Done)
}

fn remove(options: &Remove, app: &App) -> Result<Exit, Failure> {
    let mut coordinator = Coordinator::open(&app.at(&options.cluster))?;
    let group = Membership::read(&mut coordinator)?;
    let member = group.find(&options.member)?;
    let (id, name) = (member.member.clone(), described(member));
    app.output.say(format!("Remove {name}. {}", group.without(member)));
    let issuer = issuers::of_members(&mut coordinator, &group).into_iter().find(|it| it.0 == id).map(|it| it.1);
    if options.plan {
        show(app, "remove", &id, issuer.as_deref(), false);
        return Ok(Exit::Done);
    }
    if !options.yes {
        confirm::confirm(&format!("Remove {name} permanently?"), "a member would be removed", "nothing was removed")?;
    }
    membership::remove(&mut coordinator, member)?;
    app.output.result(format!("Removed {name}. Its id is never reused, and its certificate is no longer accepted."));
    if let Some(issuer) = &issuer {
        app.output.say("Its issuer can still sign certificates. Deny it tomorrow, when all hosts have renewed theirs:");
        app.output.say(format!("  strongroom coordinator deny-issuer {issuer}"));
    }
    show(app, "remove", &id, issuer.as_deref(), true);
    Ok(Exit::Done)
}

fn deny_issuer(options: &DenyIssuer, app: &App) -> Result<Exit, Failure> {
    let client = app.at(&options.cluster);
    let mut coordinator = Coordinator::open(&client)?;
    let issuer = issuers::plan_denial(&client, &mut coordinator, &options.issuer, options.force)?;
    app.output.say(format!("Deny {issuer}. A host or operator whose last certificate it signed will need a token."));
    let document = IssuerDocument { action: "deny", details: vec![issuer.to_string()], done: !options.plan };
    if options.plan {
        app.output.document(Schema::Issuer, &document);
        return Ok(Exit::Done);
    }
    if !options.yes {
        confirm::confirm("Deny this issuer permanently?", "an issuer would be denied", "nothing was denied")?;
    }
    issuers::deny(&mut coordinator, &issuer)?;
    app.output.result("The issuer is denied.");
    app.output.document(Schema::Issuer, &document);
    Ok(Exit::Done)
}

fn show(app: &App, action: &'static str, member: &str, issuer: Option<&str>, done: bool) {
    app.output
        .document(Schema::Member, &MemberDocument { action, member, cluster: None, operator: None, issuer, done });
}
