//! Reads the installation, and plans its sites. [`crate::sources`] plans the sources.

use std::path::Path;
use strongroom_core::contract::Jurisdiction;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::format;
use strongroom_operations::govern::residency::defaults;
use strongroom_operations::installation::coordinator::sites::{self, NewSite, Step};
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::installation::stored_policy::KeyChange;
use strongroom_proto::operators::v1::FailoverSettings;

use crate::changes::{Change, Plan};
use crate::current::{Cluster, LocalAgent};
use crate::execute::Action;
use crate::file::File;
use crate::sources;

pub(super) fn plan(client: &Client, file: &File, prune: bool) -> Result<Plan, Failure> {
    let mut plan = Plan { host_only: client.is_without_operator(), ..Plan::default() };
    let local = LocalAgent::read(client)?;
    let mut planner = sources::Planner::new(client, file, prune, &mut plan);
    if planner.plan.host_only {
        local.map(|local| planner.on_host(local)).transpose()?;
    } else {
        let mut cluster = Cluster::read(client)?;
        places(file, &mut cluster.topology, planner.plan)?;
        residency_defaults(file, &mut cluster.topology, prune, planner.plan)?;
        planner.in_cluster(&mut cluster, local)?;
        failover(file, cluster.failover, prune, &mut plan)?;
        for (name, site) in
            cluster.topology.places.sites.iter().filter(|(name, _)| !file.document.sites.contains_key(*name))
        {
            if site.hosts > 0 {
                plan.kept.extend(prune.then(|| format!("site {name}, which has agents or depots")));
            } else if prune {
                plan.push("remove", format!("site {name}"), Vec::new());
                plan.actions.push(Action::RemoveSite(name.clone()));
            } else {
                plan.kept.push(format!("site {name}"));
            }
        }
    }
    crate::notifications::plan(client, file, prune, &mut plan)?;
    Ok(plan)
}

impl Plan {
    /// Adds the creation of places.
    pub(super) fn create_places(&mut self, steps: Vec<Step>) {
        for step in steps {
            self.push("create", step.to_string(), Vec::new());
            self.actions.push(Action::CreatePlace(step));
        }
    }
}

/// Plans the jurisdictions, regions and sites, and records them in `topology`.
fn places(file: &File, topology: &mut Topology, plan: &mut Plan) -> Result<(), Failure> {
    let known = &mut topology.places;
    for (name, countries) in &file.document.jurisdictions {
        let step =
            match name.parse::<Jurisdiction>() {
                Ok(group) if group.is_group() => known.jurisdiction_step(name, &countries.to_vec()),
                _ => Err(Failure::new(Code::Usage, "not a group's name")
                    .advise("Use lower-case letters, digits and hyphens.")),
            };
        let step = step.map_err(|failure| file.at(&["jurisdictions", name], failure))?;
        if let Some(step) = &step {
            known.record(step);
        }
        plan.create_places(step.into_iter().collect());
    }
    // A site that gives its region's jurisdiction comes before those that leave it out.
    let mut entries: Vec<_> = file.document.sites.iter().collect();
    entries.sort_by_key(|(_, site)| site.jurisdiction.is_none());
    for (name, site) in entries {
        // A site without hosts may move to another region.
        let is_moving = known.sites.get(name).is_some_and(|it| it.hosts == 0 && it.region != site.region);
        let moved = is_moving.then(|| known.sites.remove(name)).flatten();
        let (region, jurisdiction) = (site.region.clone(), site.jurisdiction.clone());
        let steps = sites::plan(&NewSite { name: name.clone(), region, jurisdiction, covers: Vec::new() }, known);
        let steps = steps.map_err(|failure| file.at(&["sites", name], failure))?;
        for step in &steps {
            known.record(step);
        }
        plan.create_places(steps);
        if let Some((before, change)) = moved.zip(plan.changes.last_mut()) {
            let region = KeyChange { key: "region".to_owned(), before: before.region, after: site.region.clone() };
            *change = Change { action: "change", object: format!("site {name}"), settings: vec![region] };
        }
    }
    Ok(())
}

/// Plans the defaults per environment and tag, and records them in `topology`.
fn residency_defaults(file: &File, topology: &mut Topology, prune: bool, plan: &mut Plan) -> Result<(), Failure> {
    let (mut current, mut wanted) = (topology.places.defaults.clone(), Vec::new());
    for (table, entries) in [("environments", &file.document.environments), ("tags", &file.document.tags)] {
        for (name, entry) in entries {
            let scope = defaults::scope(table == "tags", name).map_err(|failure| file.at(&[table, name], failure))?;
            let before = current.extract_if(.., |it| it.scope == scope).last();
            let after = entry.settings().applied(defaults::empty(scope), &topology.places).map_err(|bad| {
                let failure = Failure::new(Code::Usage, bad.problem).advise("Correct the value as the message says.");
                file.at(&[table, name, &bad.option.replace('-', "_")], failure)
            })?;
            wanted.push((before.unwrap_or_else(|| defaults::empty(after.scope.clone())), after));
        }
    }
    for before in current {
        if prune {
            wanted.push((before.clone(), defaults::empty(before.scope)));
        } else {
            plan.kept.push(format!("the default for {}", before.scope));
        }
    }
    for (before, after) in wanted.into_iter().filter(|(before, after)| before != after) {
        let (steps, change) = defaults::record(&mut topology.places, &after)?;
        plan.create_places(steps);
        let (object, before, after) =
            (format!("default for {}", after.scope), format::default(&before), format::default(&after));
        let action = if before.is_empty() {
            "create"
        } else if after.is_empty() {
            "remove"
        } else {
            "change"
        };
        let settings = (!after.is_empty()).then(|| KeyChange { key: "rules".to_owned(), before, after });
        plan.push(action, object, settings.into_iter().collect());
        plan.actions.push(Action::Default(change));
    }
    Ok(())
}

/// Plans the failover settings. Without their table they stay as they are, unless `prune` resets them.
fn failover(file: &File, current: FailoverSettings, prune: bool, plan: &mut Plan) -> Result<(), Failure> {
    let wanted = file.document.failover.clone().unwrap_or_default().plan_from_defaults(current);
    let wanted = wanted.map_err(|(key, failure)| file.at(&["failover", key], failure))?;
    if wanted.changes.is_empty() {
        return Ok(());
    }
    if file.document.failover.is_none() && !prune {
        plan.kept.push("the failover settings".to_owned());
    } else {
        plan.push("change", "failover settings".to_owned(), wanted.changes.clone());
        plan.actions.push(Action::Failover(wanted));
    }
    Ok(())
}

impl Plan {
    /// Compares a file with the installation, and validates every change. With `prune`, what the file lacks is removed.
    pub fn new(client: &Client, path: &Path, prune: bool) -> Result<Self, Failure> {
        plan(client, &File::read(path)?, prune)
    }
}
