//! Plans the sources of a file: their connection details on this host, and their registrations and policies.

use std::collections::BTreeSet;
use strongroom_operations::govern::retention::impact::RetentionImpact;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::{RegisteredSource, SourceDescription};
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::AgentId;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::{self, Context, format};
use strongroom_operations::govern::policy_change::validate;
use strongroom_operations::govern::residency::defaults;
use strongroom_operations::govern::residency_plan::ResidencyPlan;
use strongroom_operations::installation::client::new_run;
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::installation::coordinator::{Coordinator, relay, rows};
use strongroom_operations::installation::stored_policy::KeyChange;
use strongroom_operations::read::profiles;
use strongroom_operations::sources::add::default_policy;
use strongroom_operations::sources::connection::{Connection, ConnectionChange, ConnectionUpdate};
use strongroom_operations::sources::registration::{self, DepotKeyring, Draft, describe};
use strongroom_operations::sources::standby::TargetChange;
use strongroom_operations::sources::thresholds::{self, ThresholdChange};
use strongroom_operations::sources::time_zone::{self, TimeZoneChange};
use strongroom_operations::sources::{NewSource, continuous};
use strongroom_proto::common::v1::{JobKind, JobRequest};
use strongroom_proto::operators::v1::{AgentRow, SourceRow};

use crate::changes::Plan;
use crate::current::{Cluster, LocalAgent};
use crate::details::Details;
use crate::execute::Action;
use crate::file::{File, SourceEntry, Texts};

/// Adds the changes of sources to a plan.
pub(super) struct Planner<'a> {
    client: &'a Client,
    file: &'a File,
    prune: bool,
    pub(super) plan: &'a mut Plan,
    keyring: DepotKeyring,
    /// The new sources of this host's agent, which are registered together.
    additions: Vec<(Details, BackupPolicy)>,
    /// The ids of removed sources, once they are needed.
    removed: Option<BTreeSet<String>>,
}

fn created(key: &str, value: String) -> KeyChange {
    KeyChange { key: key.to_owned(), before: "-".to_owned(), after: value }
}

impl LocalAgent {
    fn take(&mut self, is_wanted: impl Fn(&RegisteredSource) -> bool) -> Option<RegisteredSource> {
        self.sources.iter().position(is_wanted).map(|at| self.sources.swap_remove(at))
    }
}

impl<'a> Planner<'a> {
    pub(super) fn new(client: &'a Client, file: &'a File, prune: bool, plan: &'a mut Plan) -> Self {
        Self { client, file, prune, plan, keyring: DepotKeyring::default(), additions: Vec::new(), removed: None }
    }

    /// Plans only the connection details of the sources that name this host's agent.
    pub(super) fn on_host(&mut self, mut local: LocalAgent) -> Result<(), Failure> {
        let own = self.client.installation().agent_files.name(&local.folder)?;
        for (name, entry) in &self.file.document.sources {
            self.standby_target(&local.folder, name, entry, &own)?;
            let (details, known) = (Details::of(self.file, name, entry, &own), local.take(|it| it.name == *name));
            let is_here = known.is_some() || entry.agent.as_ref() == Some(&own) || entry.has_standby(&own);
            self.host_settings(is_here.then_some(&local.folder), name, entry)?;
            let planned = match known {
                Some(known) => self.connection(&local, known, &details),
                None if entry.agent.as_ref() == Some(&own) => self.new_on_host(&details),
                None => Ok(()),
            };
            planned.map_err(|failure| self.file.at(&["sources", name], failure))?;
        }
        let registered = if self.prune && !local.sources.is_empty() {
            self.client.installation().agent_files.registered_sources(self.client, &local.folder)?
        } else {
            Vec::new()
        };
        for source in local.sources {
            let object = format!("connection details of {}", source.name);
            if registered.contains(&source.facts.id) {
                // They include the keys without which its history can't be continued.
                let next = "remove the source as an operator, then apply this file here again";
                self.plan.waiting.push(format!("source {}: it is still registered; {next}", source.name));
            } else if self.prune {
                self.plan.push("remove", object, Vec::new());
                self.plan.actions.push(Action::Forget(local.folder.clone(), source.facts.id));
            } else {
                self.plan.kept.push(object);
            }
        }
        Ok(())
    }

    /// Validates an entry's thresholds and time zone, and plans them if the agent in `folder` has the source or is its standby.
    fn host_settings(&mut self, folder: Option<&AgentFolder>, name: &str, entry: &SourceEntry) -> Result<(), Failure> {
        if let Some(profile) = entry.profile.as_ref().filter(|_| entry.continuous == Some(true)) {
            continuous::require_unmasked(name, profile)
                .map_err(|failure| self.file.at(&["sources", name, "continuous"], failure))?;
        }
        let rules = entry.thresholds.as_ref().map_or_default(Texts::to_vec);
        thresholds::parse(&rules).map_err(|failure| self.file.at(&["sources", name, "thresholds"], failure))?;
        let change = folder.map(|folder| ThresholdChange::plan(folder, name, &rules)).transpose()?;
        if let Some(change) = change.filter(|change| !change.changes.is_empty()) {
            self.plan.push("change", format!("thresholds of {name}"), change.changes.clone());
            self.plan.actions.push(Action::Thresholds(Box::new(change)));
        }
        let zone = entry.time_zone.as_deref();
        time_zone::parse(zone).map_err(|failure| self.file.at(&["sources", name, "time_zone"], failure))?;
        let change = folder.map(|folder| TimeZoneChange::plan(folder, name, zone)).transpose()?;
        if let Some(change) = change.filter(|change| !change.changes.is_empty()) {
            self.plan.push("change", format!("time zone of {name}"), change.changes.clone());
            self.plan.actions.push(Action::TimeZone(Box::new(change)));
        }
        Ok(())
    }

    /// Plans the restore target, if this host's agent is the entry's standby.
    fn standby_target(
        &mut self,
        folder: &AgentFolder,
        name: &str,
        entry: &SourceEntry,
        own: &str,
    ) -> Result<(), Failure> {
        let at = |failure| self.file.at(&["sources", name, "standby_url"], failure);
        if entry.standby.is_none() && (entry.standby_url.is_some() || entry.standby_password_file.is_some()) {
            return Err(at(
                Failure::new(Code::Usage, "the source has no standby").advise("Add `standby`, an agent's name.")
            ));
        }
        let details = Details::of(self.file, name, entry, own);
        let Some(url) = details.url.as_deref().filter(|_| entry.has_standby(own)) else { return Ok(()) };
        let (password_file, profile) = (details.password_file.as_deref(), details.profile.as_str());
        let new = NewSource { name: None, url, password_file, profile, host_group: None, keyring: None };
        let change = TargetChange::plan(self.client, folder, name, &new).map_err(at)?;
        if !change.changes.is_empty() {
            self.plan.push("change", format!("standby target of {name}"), change.changes.clone());
            self.plan.actions.push(Action::StandbyTarget(Box::new(change)));
        }
        Ok(())
    }

    fn new_on_host(&mut self, details: &Details) -> Result<(), Failure> {
        let url = self.test(details)?;
        self.plan.push("create", format!("connection details of {}", details.name), vec![url]);
        self.plan.actions.push(Action::Save(Box::new(Draft::new(self.client, &details.as_new()?, &self.keyring)?)));
        self.plan.waiting.push(format!("source {}: to register it, apply this file as an operator too", details.name));
        Ok(())
    }

    /// Validates and tests the details of a new source, and returns its URL for the plan.
    fn test(&self, details: &Details) -> Result<KeyChange, Failure> {
        let new = details.as_new()?;
        registration::fit_name(&details.name)?;
        Connection::of_new(self.client, &new)?.test(self.client, &details.name);
        Ok(created("url", self.client.redact(&self.client.resolve_url(new.url)?)))
    }

    fn connection(&mut self, local: &LocalAgent, known: RegisteredSource, details: &Details) -> Result<(), Failure> {
        let lacks_password = details.password_file.is_none() && known.facts.password_file.is_some();
        self.plan
            .kept
            .extend((lacks_password && !self.prune).then(|| format!("the stored password of {}", details.name)));
        let update = ConnectionUpdate {
            url: details.url.as_deref(),
            password_file: details.password_file.as_deref(),
            no_password: lacks_password && self.prune,
            profile: Some(&details.profile),
            is_masked: Some(profiles::is_masking(&details.profile)),
            host_group: details.host_group.as_deref(),
        };
        let change = ConnectionChange::plan(self.client, &local.folder, known, &update)?;
        if !change.changes.is_empty() {
            self.plan.push("change", format!("connection details of {}", details.name), change.changes.clone());
            self.plan.actions.push(Action::Connection(details.name.clone(), Box::new(change)));
        }
        Ok(())
    }

    /// Plans all sources, as an operator.
    pub(super) fn in_cluster(&mut self, cluster: &mut Cluster, mut local: Option<LocalAgent>) -> Result<(), Failure> {
        for (name, entry) in &self.file.document.sources {
            let current = cluster.sources.remove(name);
            let at = |key: &str, failure| self.file.at(&["sources", name, key], failure);
            let agent = agent_of(entry, current.as_ref().map(|(row, _)| row), &cluster.topology)
                .map_err(|it| at("agent", it))?;
            let site = agent.as_ref().map(|it| &it.site).or(entry.agent.as_ref()).cloned().unwrap_or_default();
            let policy = self.policy(name, entry, &site, &mut cluster.topology)?;
            let Some(agent) = agent else {
                self.plan
                    .waiting
                    .push(format!("source {name}: no agent has joined at site {site} yet; then apply this file again"));
                continue;
            };
            let mut folder = None;
            if let Some(local) = &local {
                let own = cluster.topology.agent(&local.folder.agent().to_string()).map_or("", |it| &it.name);
                self.standby_target(&local.folder, name, entry, own)?;
                folder = (own == agent.name || entry.has_standby(own)).then_some(&local.folder);
            }
            self.host_settings(folder, name, entry)?;
            // While a move is unfinished, the new agent may have no state for the source yet.
            let is_settled = current.as_ref().is_none_or(|(row, _)| row.move_state.is_none());
            let local = local.as_mut().filter(|local| is_settled && local.folder.agent().to_string() == agent.agent);
            let details = Details::of(self.file, name, entry, &agent.name);
            let (is_new, was_continuous) = (current.is_none(), current.as_ref().is_some_and(|it| it.1.is_continuous()));
            let planned = match current {
                Some(current) => self
                    .existing(&details, &current.0, local)
                    .and_then(|()| self.change_policy(&current, policy, &cluster.topology)),
                None => cluster
                    .topology
                    .require_agent(name, &policy, &agent)
                    .and_then(|()| self.register(details, &agent, policy, local)),
            };
            planned.map_err(|failure| self.file.at(&["sources", name], failure))?;
            if entry.continuous == Some(true) && !was_continuous {
                self.check_server(name, is_new)
                    .map_err(|failure| self.file.at(&["sources", name, "continuous"], failure))?;
            }
        }
        if !self.additions.is_empty() {
            self.plan.actions.push(Action::Add(std::mem::take(&mut self.additions)));
        }
        for (name, current @ (row, policy)) in &cluster.sources {
            if !self.prune {
                self.change_policy(current, defaults::updated(policy, &cluster.topology.places), &cluster.topology)?;
                self.plan.kept.push(format!("source {name}"));
            } else if self.client.has_scheduler() && !row.running.is_empty() {
                let failure =
                    Failure::new(Code::Busy, format!("the source {name} can't be removed while it is being backed up"));
                return Err(failure.advise(format!("Wait, or cancel the run: strongroom schedule stop {name}")));
            } else {
                self.plan.push("remove", format!("source {name}; its snapshots stay"), Vec::new());
                self.plan.actions.push(Action::RemoveSource(name.clone(), rows::id_of(row)?));
            }
        }
        Ok(())
    }

    /// Checks the server of a source that becomes continuous, with the connection details that the plan gives it. That of
    /// a new source on another host is checked after its registration.
    fn check_server(&self, name: &str, is_new: bool) -> Result<(), Failure> {
        let added = self.additions.last().filter(|(details, _)| details.name == name);
        let added = added.map(|(details, _)| Connection::of_new(self.client, &details.as_new()?)).transpose()?;
        let changed = self.plan.actions.iter().find_map(|action| match action {
            Action::Connection(source, change) if source == name => Some(change.connection()),
            _ => None,
        });
        match added.or(changed) {
            None if is_new => Ok(()),
            connection => continuous::require_ready(self.client, name, connection.as_ref()),
        }
    }

    /// The validated policy of an entry: the defaults, with its settings.
    fn policy(
        &mut self,
        name: &str,
        entry: &SourceEntry,
        site: &str,
        topology: &mut Topology,
    ) -> Result<BackupPolicy, Failure> {
        let (terms, file) = (entry.terms(), self.file);
        if terms.every.is_some() && terms.at.is_some() {
            let failure = Failure::new(Code::Usage, "both every and at are set").advise("Remove one of them.");
            return Err(file.at(&["sources", name, "at"], failure));
        }
        let default = default_policy(self.client, topology.jurisdiction_of_site(site).unwrap_or_default(), &terms)?;
        let default = policy::switched(default, entry.continuous == Some(true));
        let context = Context { places: &topology.places, now: self.client.clock.wall() };
        let policy = policy::initial(default, &terms, context).map_err(|bad| {
            let failure = Failure::new(Code::Usage, bad.problem).advise("Correct the value as the message says.");
            file.at(&["sources", name, &SourceEntry::key_of(bad.option)], failure)
        })?;
        terms.warn_of_zones(self.client);
        let steps =
            validate(self.client, name, &policy, topology).map_err(|failure| file.at(&["sources", name], failure))?;
        self.plan.create_places(steps);
        Ok(policy)
    }

    fn existing(&mut self, details: &Details, row: &SourceRow, local: Option<&mut LocalAgent>) -> Result<(), Failure> {
        if let Some(local) = local {
            let known = local.take(|it| it.facts.id.to_string() == row.source).ok_or_else(|| {
                Failure::new(Code::Damaged, "this host's state for the source is lost or unreadable")
                    .advise(format!("Restore it from a copy, or start again: strongroom source rm {}", details.name))
            })?;
            self.connection(local, known, details)?;
        }
        Ok(())
    }

    fn change_policy(
        &mut self,
        (row, current): &(SourceRow, BackupPolicy),
        policy: BackupPolicy,
        topology: &Topology,
    ) -> Result<(), Failure> {
        if policy == *current {
            return Ok(());
        }
        let (name, client) = (rows::name(row), self.client);
        let residency = ResidencyPlan::new(client, &mut Coordinator::look(client)?, topology, row, [current, &policy])?;
        self.plan.push("change", format!("policy of {name}"), format::differences(current, &policy));
        self.plan.residency.extend(residency.clone());
        self.plan.retention.extend(RetentionImpact::of(&mut Coordinator::look(client)?, row, [current, &policy])?);
        self.plan.actions.push(Action::Policy(name.to_owned(), rows::id_of(row)?, policy, residency.map(Box::new)));
        Ok(())
    }

    fn register(
        &mut self,
        details: Details,
        agent: &AgentRow,
        policy: BackupPolicy,
        local: Option<&mut LocalAgent>,
    ) -> Result<(), Failure> {
        let (name, client) = (details.name.clone(), self.client);
        registration::fit_name(&name)?;
        let id: AgentId =
            agent.agent.parse().map_err(|_| Failure::new(Code::GroupRefused, "the agent has an invalid id"))?;
        let mut settings = vec![created("agent", agent.name.clone()), created("policy", format::summary(&policy))];
        let description = match local {
            Some(local) => {
                let saved = local.take(|it| it.name == name);
                let Some(saved) = saved else {
                    settings.insert(0, self.test(&details)?);
                    Draft::new(client, &details.as_new()?, &self.keyring)?;
                    self.plan.push("create", format!("source {name}"), settings);
                    self.additions.push((details, policy));
                    return Ok(());
                };
                let description = describe(client, &local.folder, &saved)?;
                self.connection(local, saved, &details)?;
                Ok(description)
            }
            None => ask_agent(client, id, &name)?,
        };
        match description {
            Ok(description) if self.is_removed(&description)? => {
                let what = format!("agent {} still has the keys of the removed source {name}", agent.name);
                let next = "Apply a file without the source on that host, with --prune, and then this file.";
                return Err(Failure::new(Code::GroupRefused, what).advise(next));
            }
            Ok(description) => {
                self.plan.push("create", format!("source {name}"), settings);
                self.plan.actions.push(Action::Register { name, agent: id, description, policy });
            }
            Err(next) => self.plan.waiting.push(format!("source {name}: agent {} {next}, then here again", agent.name)),
        }
        Ok(())
    }

    fn is_removed(&mut self, description: &SourceDescription) -> Result<bool, Failure> {
        if self.removed.is_none() {
            let rows = Coordinator::look(self.client)?.removed_sources()?;
            self.removed = Some(rows.into_iter().map(|row| row.source).collect());
        }
        Ok(self.removed.as_ref().is_some_and(|ids| ids.contains(&description.id.to_string())))
    }
}

/// Asks an agent to describe a source. The inner error says why it can't, and what to do.
fn ask_agent(client: &Client, agent: AgentId, name: &str) -> Result<Result<SourceDescription, &'static str>, Failure> {
    let (job, kind) = (new_run(client)?.0.to_vec(), JobKind::Describe.into());
    let request = JobRequest { job, kind, agent: agent.0.to_vec(), name: name.to_owned(), ..JobRequest::default() };
    Ok(match relay::ask_once(&mut Coordinator::look(client)?, &request)? {
        None => Err("is not connected; start it, apply this file on its host"),
        Some(result) => serde_json::from_slice::<Option<SourceDescription>>(&result.totals)
            .ok()
            .flatten()
            .ok_or("lacks its connection details; apply this file on that host"),
    })
}

/// The agent of an entry. `None` if it names a site at which no agent has joined yet.
fn agent_of(
    entry: &SourceEntry,
    current: Option<&SourceRow>,
    topology: &Topology,
) -> Result<Option<AgentRow>, Failure> {
    let current = current.and_then(|row| row.facts.as_ref()).map(|facts| hex::encode(&facts.agent));
    if let Some(current) = topology.agents.iter().find(|it| Some(&it.agent) == current.as_ref()) {
        if entry.agent.as_ref().is_some_and(|name| *name != current.name) && !entry.has_standby(&current.name) {
            let failure = Failure::new(Code::Usage, format!("the source belongs to agent {}", current.name));
            return Err(
                failure.advise("Name that agent, or first run `strongroom source move` on the new agent's host.")
            );
        }
        return Ok(Some(current.clone()));
    }
    let active: Vec<&AgentRow> = topology.active_agents().collect();
    let named: Vec<&&AgentRow> =
        active.iter().filter(|it| entry.agent.as_ref().is_none_or(|name| *name == it.name)).collect();
    let is_empty_site =
        |name: &String| topology.places.sites.contains_key(name) && active.iter().all(|it| it.site != *name);
    match (named.as_slice(), &entry.agent) {
        ([only], _) => Ok(Some((**only).clone())),
        ([], Some(name)) if is_empty_site(name) => Ok(None),
        (_, name) => {
            let what = name
                .as_ref()
                .map_or_else(|| "the source names no agent".to_owned(), |name| format!("there is no agent {name}"));
            let known: Vec<&str> = active.iter().map(|it| it.name.as_str()).collect();
            let next = format!("Name one of the agents ({}), or add one with `strongroom token`.", known.join(", "));
            Err(Failure::new(Code::NotFound, what).advise(next))
        }
    }
}
