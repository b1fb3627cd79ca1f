//! `policy …`: the residency rules of sources, their defaults and their locks.

use std::io::IsTerminal as _;

use strongroom_model::failure::Failure;
use strongroom_operations::govern::policy::format;
use strongroom_operations::govern::residency::Activation;
use strongroom_operations::govern::residency::defaults::{DefaultChange, DefaultSettings, scope};
use strongroom_operations::govern::residency::explain::{self, HostRuling, LockStatus};
use strongroom_operations::govern::residency::lock::{LockPlan, LockRequest};
use strongroom_operations::govern::residency_plan::ResidencyPlan;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_residency::rules::{Rule, listed};

use super::confirm::confirm;
use crate::app::App;
use crate::args::residency::{
    DefaultSet, DefaultTarget, DefaultVerb, PolicyExplain, PolicyGuards, PolicyLock, PolicyVerb,
};
use crate::args::retention::Confirmed;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

pub(super) fn run(verb: &PolicyVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        PolicyVerb::Explain(options) => explain(options, &app.at(&options.cluster)),
        PolicyVerb::Lock(options) => return lock(options, &app.at(&options.confirmed.asked.cluster)),
        PolicyVerb::Default(DefaultVerb::Set(DefaultSet { jurisdictions, forbidden, restore_in, target })) => {
            let [jurisdictions, forbidden, restore_in] = [jurisdictions, forbidden, restore_in].map(Vec::clone);
            change_default(target, Some(&DefaultSettings { jurisdictions, forbidden, restore_in }), app)
        }
        PolicyVerb::Default(DefaultVerb::Rm(target)) => change_default(target, None, app),
        PolicyVerb::Default(DefaultVerb::Ls(cluster)) => list_defaults(&app.at(cluster)),
        PolicyVerb::Activate(options) => activate(options, &app.at(&options.asked.cluster)),
        PolicyVerb::Guards(options) => guards(options, &app.at(&options.asked.cluster)),
    }?;
    Ok(Exit::Done)
}

/// Shows what a change means for residency. On a terminal, it asks before a widening unless `is_confirmed`.
pub(super) fn approve(output: &Output, plans: &[ResidencyPlan], is_confirmed: bool) -> Result<(), Failure> {
    for sentence in plans.iter().flat_map(ResidencyPlan::sentences) {
        output.result(sentence);
    }
    let widened: Vec<&str> = plans.iter().filter(|it| it.widens()).map(|it| it.source.as_str()).collect();
    if widened.is_empty() || is_confirmed || !std::io::stdin().is_terminal() {
        return Ok(());
    }
    let what = format!("let the data of {} cross a border", widened.join(", "));
    confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was changed")
}

fn show_rules(output: &Output, source: &str, rules: &[Rule], depots: &[HostRuling]) {
    output.result(format!("Rules for {source}:"));
    for rule in rules {
        let is_literal = rule.names.iter().eq(&rule.countries);
        let countries = if is_literal { String::new() } else { format!(" ({})", listed(&rule.countries)) };
        output.result(format!("  {rule}{countries}"));
    }
    let mut table = Table::new(&["depot", "site", "jurisdiction", "copies"]);
    for it in depots {
        table.row([&it.name, &it.site, &it.jurisdiction, &it.reason]);
    }
    output.table(&table);
}

fn show_lock(output: &Output, lock: &LockStatus) {
    output.result(format!("The policy is locked: version {}, key {}.", lock.version, text::short(&lock.key_id)));
    for (words, hosts) in
        [("pinned by", &lock.pinned_by), ("not pinned yet by", &lock.waiting_for), ("rejected by", &lock.rejected_by)]
    {
        if !hosts.is_empty() {
            output.result(format!("  {words} {}", hosts.join(", ")));
        }
    }
}

fn explain(options: &PolicyExplain, app: &App) -> Result<(), Failure> {
    let (found, output) = (explain::explain(app, &options.source)?, &app.output);
    show_rules(output, &found.source, &found.rules, &found.depots);
    if let Some(agent) = &found.agent {
        output.result(format!("Its agent {} is in {}, which is {}.", agent.name, agent.jurisdiction, agent.reason));
    }
    let place = found.restore_in.as_ref().map_or_else(|| "any country".to_owned(), listed);
    output.result(format!("Its snapshots may be decrypted in {place}."));
    match &found.lock {
        Some(lock) => show_lock(output, lock),
        None => output.result("The policy is not locked."),
    }
    output.document(Schema::Policy, &found);
    Ok(())
}

fn lock(options: &PolicyLock, app: &App) -> Result<Exit, Failure> {
    let PolicyLock { source, policy_key, create_key, replace_key, confirmed } = options;
    let request = LockRequest { source, key: policy_key, creates_key: *create_key, replaces_key: *replace_key };
    let (mut plan, output) = (LockPlan::new(app, &request)?, &app.output);
    show_rules(output, &plan.source, &plan.rules, &plan.depots);
    for change in &plan.changes {
        output.result(format!("This version {change}."));
    }
    let what =
        format!("sign these rules and depots as version {} of the policy lock of {}", plan.lock.version, plan.source);
    if plan.unchanged {
        output.result("The lock already has these rules and depots.");
    } else if confirmed.asked.plan {
        output.result(format!("Would {what}."));
    } else if !confirmed.yes {
        confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was signed")?;
    }
    if !confirmed.asked.plan {
        plan.apply(app, &request)?;
        show_lock(output, &plan.lock);
        if !plan.lock.waiting_for.is_empty() {
            let when = if app.has_scheduler() { "they are running and upgraded" } else { "`strongroom up` runs" };
            output
                .say(format!("Those hosts pin it when {when}. Check with: strongroom policy explain {}", plan.source));
        }
        if *create_key {
            let path = policy_key.display();
            output.say(format!(
                "Created {path}. Keep a copy: every change of these rules, and every new depot, needs it."
            ));
        }
    }
    output.document(Schema::PolicyLock, &plan);
    Ok(plan
        .rejection()
        .inspect(|failure| output.found(failure))
        .map_or(Exit::Done, |failure| Exit::Found(failure.code())))
}

fn change_default(target: &DefaultTarget, settings: Option<&DefaultSettings>, app: &App) -> Result<(), Failure> {
    let Confirmed { yes, asked } = &target.confirmed;
    let app = &app.at(&asked.cluster).with_policy_key(&target.signing);
    let name = target.tag.as_deref().or(target.environment.as_deref()).unwrap_or_default();
    let (mut change, output) = (DefaultChange::plan(app, scope(target.tag.is_some(), name)?, settings)?, &app.output);
    approve(output, &change.sources, true)?;
    if !change.own_jurisdictions.is_empty() {
        output.say(format!(
            "These sources keep their own jurisdictions until you set --jurisdictions default: {}.",
            change.own_jurisdictions.join(", ")
        ));
    }
    let sources = text::plural(change.sources.len() as u64, "source", "sources");
    if !asked.plan {
        if !yes && change.sources.iter().any(|it| it.widens() || !it.removals.is_empty()) {
            let what = format!("change the rules of {sources}");
            confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was changed")?;
        }
        change.apply(app)?;
    }
    let rules =
        Some(format::default(&change.default)).filter(|it| !it.is_empty()).unwrap_or_else(|| "removed".to_owned());
    let (is, changes) = if change.done { ("is", "changed") } else { ("would be", "would change") };
    output.result(format!(
        "The default for {} {is}: {rules}. That {changes} the rules of {sources}.",
        change.default.scope
    ));
    output.document(Schema::PolicyDefaultChange, &change);
    Ok(())
}

fn list_defaults(app: &App) -> Result<(), Failure> {
    let defaults = Coordinator::look(app)?.residency_defaults()?;
    let mut table = Table::new(&["for", "jurisdictions", "forbidden", "restore in"]);
    for it in &defaults {
        let [allowed, forbidden, restore_in] =
            [&it.jurisdictions, &it.forbidden, &it.restore_in].map(format::jurisdictions);
        table.row([it.scope.to_string(), allowed, forbidden, restore_in]);
    }
    if table.is_empty() {
        app.output.say(
            "No defaults yet. Create one: strongroom policy default set --environment production --jurisdictions EU",
        );
    } else {
        app.output.table(&table);
    }
    app.output.documents(Schema::PolicyDefault, &defaults);
    Ok(())
}

fn guards(options: &PolicyGuards, app: &App) -> Result<(), Failure> {
    let setting = strongroom_operations::installation::guards::configure(app, options.state, options.asked.plan)?;
    let verb = if options.state.is_some() && !setting.done { "would be" } else { "are" };
    let (state, effect) = if setting.enabled { ("on", "are refused") } else { ("off", "only cause a warning") };
    app.output.result(format!("Guards {verb} {state}: risky operations that earlier releases accepted {effect}."));
    if setting.enabled && !setting.newest {
        app.output.warn("the guards that this release adds only warn. To get them, upgrade all hosts and run: strongroom policy guards on");
    }
    app.output.document(Schema::PolicyGuards, &setting);
    Ok(())
}

fn activate(options: &Confirmed, app: &App) -> Result<(), Failure> {
    let (mut activation, output) = (Activation::plan(app)?, &app.output);
    let copies = activation.forbidden_copies.join(", ");
    if !copies.is_empty() {
        output.result(format!("These forbidden copies are deleted once the compliant ones are complete: {copies}."));
    }
    if options.asked.plan {
        output.result("Would activate residency. After that, coordinator members can't go back to an older release.");
    } else {
        if !options.yes && !copies.is_empty() {
            confirm("Really delete them?", "this would delete forbidden copies", "nothing was changed")?;
        }
        activation.apply(app)?;
        output.result("Residency is active: agents and depots check policies, and placement is recorded.");
    }
    output.document(Schema::PolicyActivation, &activation);
    Ok(())
}
