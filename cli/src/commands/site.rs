//! `site …`: the sites of a cluster.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::sites::{NewSite, SiteLine};

use super::confirm;
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::site::{SiteAdd, SiteRm, SiteVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct SitesDocument {
    sites: Vec<SiteLine>,
}

/// What was done, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct SiteDocument<'a> {
    #[schemars(extend("enum" = ["add", "rm"]))]
    action: &'static str,
    name: &'a str,
    /// The locations that were or would be created, the outermost first.
    founded: Vec<String>,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// Runs a verb.
pub(super) fn run(verb: &SiteVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        SiteVerb::Add(options) => add(options, app),
        SiteVerb::Ls(cluster) => ls(cluster, app),
        SiteVerb::Rm(options) => rm(options, app),
    }
}

fn add(options: &SiteAdd, app: &App) -> Result<Exit, Failure> {
    let mut group = Coordinator::open(&app.at(&options.asked.cluster))?;
    let founding = group.plan_site(&NewSite {
        name: options.name.clone(),
        region: options.region.clone(),
        jurisdiction: options.jurisdiction.clone(),
        covers: options.covers.clone(),
    })?;
    let founded: Vec<String> = founding.iter().map(ToString::to_string).collect();
    if founded.is_empty() {
        app.output.say(format!("The site {} already exists, in region {}.", options.name, options.region));
    } else {
        app.output.say(format!("To create: {}.", founded.join(", ")));
    }
    let done = !options.asked.plan;
    if done {
        group.add_site(founding)?;
        app.output.result(format!("Site {} is registered.", options.name));
    }
    app.output.document(Schema::Site, &SiteDocument { action: "add", name: &options.name, founded, done });
    Ok(Exit::Done)
}

fn ls(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let sites = Coordinator::look(&app.at(cluster))?.sites()?;
    let mut table = Table::new(&["site", "region", "jurisdiction", "covers", "#hosts"]);
    for it in &sites {
        let hosts = text::count(u64::from(it.hosts));
        table.row([it.name.as_str(), &it.region, &it.jurisdiction, &it.covers.join(", "), &hosts]);
    }
    app.output.table(&table);
    app.output.document(Schema::Sites, &SitesDocument { sites });
    Ok(Exit::Done)
}

fn rm(options: &SiteRm, app: &App) -> Result<Exit, Failure> {
    let name = options.name.as_str();
    Coordinator::look(&app.at(&options.asked.cluster))?.plan_site_removal(name)?;
    app.output.say(format!("The site {name} will be removed; its region is kept."));
    if !options.asked.plan && !options.yes {
        confirm::confirm(&format!("Remove {name}?"), "a site would be removed", "nothing was changed")?;
    }
    let done = !options.asked.plan;
    if done {
        Coordinator::open(&app.at(&options.asked.cluster))?.remove_site(name)?;
        app.output.result(format!("Removed the site {name}."));
    }
    app.output.document(Schema::Site, &SiteDocument { action: "rm", name, founded: Vec::new(), done });
    Ok(Exit::Done)
}
