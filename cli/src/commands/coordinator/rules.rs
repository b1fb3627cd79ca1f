//! `coordinator prefer` and `coordinator commit-rule`: the rules of the coordinator cluster.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::members::{self, Membership};
use strongroom_proto::operators::v1::GroupRules;

use crate::app::App;
use crate::args::coordinator::{CommitRule, Prefer};
use crate::commands::confirm;
use crate::exit::Exit;
use crate::render::json::Schema;

/// The rule that lets any majority do.
const ANY_MAJORITY: &str = "any-majority";

/// The rules of a group, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct RulesDocument<'a> {
    /// What a write needs to commit: members of two regions, or any majority.
    #[schemars(extend("enum" = ["across-regions", "any-majority"]))]
    commit: &'a str,
    /// The regions for the leader, the most preferred first.
    preferred: &'a [String],
}

/// Says in which regions the leader is to be.
pub(super) fn prefer(options: &Prefer, app: &App) -> Result<Exit, Failure> {
    let mut coordinator = Coordinator::open(&app.at(&options.cluster))?;
    let known = Membership::read(&mut coordinator)?.rules()?;
    let regions = options.region.clone();
    members::prefer(&mut coordinator, &known, &regions)?;
    app.output.result(match regions.split_first() {
        Some((first, [])) => format!("Preferred leader region: {first}."),
        Some((first, rest)) => format!("Preferred leader region: {first}, then {}.", rest.join(", then ")),
        None => "No leader region is preferred.".to_owned(),
    });
    show(app, &GroupRules { preferred: regions, ..known });
    Ok(Exit::Done)
}

/// Says when a write counts as agreed on.
pub(super) fn commit_rule(options: &CommitRule, app: &App) -> Result<Exit, Failure> {
    let mut coordinator = Coordinator::open(&app.at(&options.cluster))?;
    let known = Membership::read(&mut coordinator)?.rules()?;
    if options.rule == ANY_MAJORITY && known.commit != ANY_MAJORITY {
        app.output.say("Pending and future writes may then be lost if the only region that stores them is lost.");
        if !options.yes {
            let question = "Allow any majority to commit writes?";
            confirm::confirm(question, "the rule would be turned off", "nothing was changed")?;
        }
    }
    let rule = options.rule.clone();
    members::set_commit_rule(&mut coordinator, &known, &rule)?;
    app.output.result(if rule == ANY_MAJORITY {
        "Any majority can commit a write."
    } else {
        "A write commits once members in two regions have stored it, provided that the voters span two or more \
         regions."
    });
    show(app, &GroupRules { commit: rule, ..known });
    Ok(Exit::Done)
}

fn show(app: &App, rules: &GroupRules) {
    app.output.document(Schema::Rules, &RulesDocument { commit: &rules.commit, preferred: &rules.preferred });
}
