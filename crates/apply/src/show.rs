//! Prints an installation as a file for `apply`. Applying that file changes nothing.

use std::path::PathBuf;

use serde::Serialize;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_core::contract::{BackupPolicy, DefaultScope, Jurisdiction, built_in_group};
use strongroom_core::error::Code;
use strongroom_model::constants;
use strongroom_model::failure::Failure;
use strongroom_notify::Destination;
use strongroom_notify::routes::{Routes, source_webhook_file};
use strongroom_notify::settings::{Targets, stored_file};
use strongroom_operations::Client;
use strongroom_operations::govern::policy::{Terms, fitting_cadence, switched};
use strongroom_operations::installation::stored_policy;
use strongroom_operations::protect::failover::settings::SettingsUpdate;
use strongroom_operations::read::profiles;
use strongroom_operations::sources::connection::derived_host_group;
use strongroom_operations::sources::standby;
use strongroom_operations::sources::time_zone;

use crate::current::{Cluster, LocalAgent};
use crate::file::{DefaultEntry, Document, NotificationsEntry, RecipientsEntry, SiteEntry, SourceEntry, Texts};

/// An installation as a file.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ConfigDocument {
    /// The file's text. It holds no secrets, and URLs only for the sources of this host's agent.
    pub toml: String,
}

/// Reads the installation.
pub fn show(client: &Client) -> Result<ConfigDocument, Failure> {
    let local = LocalAgent::read(client)?;
    let mut document = Document::default();
    let mut heading = "";
    if !client.is_without_operator() {
        add_cluster(client, local.as_ref(), &mut document)?;
    } else if let Some(local) = &local {
        heading = "# Only this host's connection details. An operator's identity is needed for sites and policies.\n";
        let agent = Some(client.installation().agent_files.name(&local.folder)?);
        for source in &local.sources {
            let entry = SourceEntry { agent: agent.clone(), ..SourceEntry::default() };
            document.sources.insert(source.name.clone(), with_connection(client, local, source, entry)?);
        }
    }
    document.notifications = notifications(client)?;
    let toml = toml::to_string(&document);
    let toml = toml.map_err(|error| Failure::because(Code::Internal, "can't write TOML", error))?;
    Ok(ConfigDocument { toml: format!("{heading}{toml}") })
}

fn add_cluster(client: &Client, local: Option<&LocalAgent>, document: &mut Document) -> Result<(), Failure> {
    let Cluster { topology, sources, failover } = Cluster::read(client)?;
    document.failover = Some(SettingsUpdate::of(failover)).filter(|it| *it != SettingsUpdate::default());
    for (name, countries) in &topology.places.jurisdictions {
        let is_built_in = name == constants::LOCAL || built_in_group(name).is_some_and(|it| it == *countries);
        if name.parse::<Jurisdiction>().is_ok_and(|it| it.is_group()) && !is_built_in {
            document.jurisdictions.insert(name.clone(), Texts::Many(countries.clone()));
        }
    }
    for default in &topology.places.defaults {
        let [jurisdictions, forbidden, restore_in] = [&default.jurisdictions, &default.forbidden, &default.restore_in]
            .map(|names| (!names.is_empty()).then(|| Texts::Many(names.iter().map(ToString::to_string).collect())));
        let (table, name) = match &default.scope {
            DefaultScope::Environment(name) => (&mut document.environments, name),
            DefaultScope::Tag(name) => (&mut document.tags, name),
        };
        table.insert(name.as_str().to_owned(), DefaultEntry { jurisdictions, forbidden, restore_in });
    }
    for (name, site) in &topology.places.sites {
        let jurisdiction = topology.jurisdiction_of_site(name).map(str::to_owned);
        document.sites.insert(name.clone(), SiteEntry { region: site.region.clone(), jurisdiction });
    }
    for (name, (row, policy)) in sources {
        let agent = row.facts.as_ref().map(|facts| hex::encode(&facts.agent));
        let agent = topology.agents.iter().find(|it| Some(&it.agent) == agent.as_ref()).map(|it| it.name.clone());
        let mut entry = SourceEntry { agent, ..policy_entry(&policy)? };
        let is_it = |source: &&RegisteredSource| source.facts.id.to_string() == row.source;
        if let Some((local, source)) = local.and_then(|local| Some((local, local.sources.iter().find(is_it)?))) {
            entry = with_connection(client, local, source, entry)?;
        }
        let own = local.and_then(|local| Some((local, topology.agent(&local.folder.agent().to_string())?)));
        if let Some((local, _)) = own.filter(|(_, agent)| entry.has_standby(&agent.name))
            && let Some(target) = standby::saved(&local.folder, &name)?
        {
            entry.thresholds = thresholds(local, &name)?;
            entry.time_zone = time_zone::saved(&local.folder, &name)?;
            entry.standby_url = Some(client.redact(&target.url));
            entry.standby_password_file = target.password_file.as_ref().map(PathBuf::from);
            entry.profile = Some(target.profile.clone()).filter(|profile| profile != profiles::AUTO);
        }
        document.sources.insert(name, entry);
    }
    Ok(())
}

fn thresholds(local: &LocalAgent, source: &str) -> Result<Option<Texts>, Failure> {
    let rules = strongroom_operations::sources::thresholds::saved(&local.folder, source)?;
    Ok((!rules.is_empty()).then_some(Texts::Many(rules)))
}

/// Adds a source's connection details to its entry.
fn with_connection(
    client: &Client,
    local: &LocalAgent,
    source: &RegisteredSource,
    entry: SourceEntry,
) -> Result<SourceEntry, Failure> {
    let (facts, derived) = (&source.facts, derived_host_group(client, &local.folder, &source.secrets.url)?);
    Ok(SourceEntry {
        url: Some(facts.url.clone()),
        password_file: facts.password_file.as_ref().map(PathBuf::from),
        profile: Some(facts.profile.clone()).filter(|profile| profile != profiles::AUTO),
        thresholds: thresholds(local, &source.name)?,
        time_zone: time_zone::saved(&local.folder, &source.name)?,
        host_group: facts.host_group.filter(|group| Some(*group) != derived).map(|group| group.to_string()),
        ..entry
    })
}

/// This host's notifications, with the files that hold their secrets.
fn notifications(client: &Client) -> Result<Option<NotificationsEntry>, Failure> {
    let (targets, routes) = (Targets::of_host(client)?, Routes::of_host(client)?);
    if !routes.is_configured() && routes.console().is_none() {
        return Ok(None);
    }
    let directory = client.room_path().map(|path| std::path::absolute(&path).unwrap_or(path))?;
    let mut entry =
        NotificationsEntry { console_url: routes.console().map(str::to_owned), ..NotificationsEntry::default() };
    for (destination, target) in Destination::ALL.into_iter().filter_map(|it| Some((it, targets.get(it)?))) {
        let (url, file) = entry.keys(destination);
        *url = (!destination.has_secret_url()).then(|| target.url.clone());
        if let Some(file) = file.filter(|_| url.is_none() || target.secret.is_some()) {
            *file = Some(target.file.as_ref().map_or_else(|| directory.join(stored_file(destination)), PathBuf::from));
        }
    }
    for source in routes.sources() {
        let (own, stored) = (routes.targets(source), directory.join(source_webhook_file(source)));
        let webhook_file = own.get(Destination::Webhook).map(|it| it.file.as_ref().map_or(stored, PathBuf::from));
        let email = own.get(Destination::Email).map(|it| Texts::Many(it.url.split(',').map(str::to_owned).collect()));
        entry.sources.insert(source.to_owned(), RecipientsEntry { webhook: None, webhook_file, email });
    }
    Ok(Some(entry))
}

/// The entry for a policy: its RPO, copies and jurisdictions, and whatever else differs from the defaults.
fn policy_entry(policy: &BackupPolicy) -> Result<SourceEntry, Failure> {
    fn differing<T: PartialEq>(own: Option<T>, default: Option<&T>) -> Option<T> {
        own.filter(|own| Some(own) != default)
    }
    let default = stored_policy::contract(constants::LOCAL)?;
    let default = if policy.is_continuous() {
        switched(default, true)
    } else {
        BackupPolicy { cadence: fitting_cadence(policy.rpo_s), ..default }
    };
    let (own, default) = (Terms::of(policy), Terms::of(&default));
    let list = |texts: Vec<String>| (!texts.is_empty()).then_some(Texts::Many(texts));
    Ok(SourceEntry {
        owner: own.owner,
        standby: own.standby,
        set: own.set,
        set_order: own.set_order,
        jurisdictions: list(own.jurisdictions).filter(|_| !policy.inherits_jurisdictions()),
        forbidden: list(own.forbidden),
        restore_in: list(own.restore_in),
        copies: own.copies,
        regions: differing(own.regions, default.regions.as_ref()),
        continuous: policy.is_continuous().then_some(true),
        rpo: own.rpo,
        every: differing(own.every, default.every.as_ref()),
        at: own.at,
        rto: differing(own.rto, default.rto.as_ref()),
        keep: differing(own.keep, default.keep.as_ref()),
        full_every: own.full_every,
        quota: own.quota,
        windows: list(own.window),
        blackouts: list(own.blackout),
        run_max: differing(own.run_max, default.run_max.as_ref()),
        jitter: differing(own.jitter, default.jitter.as_ref()),
        priority: differing(own.priority, default.priority.as_ref()),
        attempts: differing(own.attempts, default.attempts.as_ref()),
        backoff: differing(own.backoff, default.backoff.as_ref()),
        backoff_max: differing(own.backoff_max, default.backoff_max.as_ref()),
        environment: own.environment,
        tags: list(own.tags),
        ..SourceEntry::default()
    })
}
