//! Registers, changes, lists, inspects, readopts and removes sources.

pub mod access;
pub mod add;
pub mod connection;
pub mod continuous;
pub mod inspect;
pub mod log;
pub mod kubernetes;
pub mod remove;
pub mod set;
pub mod registration;
pub mod standby;
pub mod checkpoint;
pub mod local;
pub mod test;
pub mod thresholds;
pub mod time_zone;
#[doc(hidden)]
pub mod copies;
#[doc(hidden)]
pub mod write_login_change;
pub mod recovery_sets;
pub mod drift;

use std::path::Path;

use serde::Serialize;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SourceRow;

use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};

/// A source to be registered.
pub struct NewSource<'a> {
    /// Its name; one is derived from the URL where there is none.
    pub name: Option<&'a str>,
    /// Its URL.
    pub url: &'a str,
    /// A file that holds its password.
    pub password_file: Option<&'a Path>,
    /// Its profile, as command lines name it.
    pub profile: &'a str,
    /// The host group that it is to be in, as command lines name it; its server's where there is none.
    pub host_group: Option<&'a str>,
    /// In a cluster: the keyring whose keys its snapshots are encrypted to.
    pub keyring: Option<&'a Path>,
}

/// A registered source.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct SourceDocument {
    pub source: String,
    pub id: SourceId,
    /// Without secrets. This, `profile` and `added` are null if the agent's state is unusable or on another host.
    pub url: Option<String>,
    pub profile: Option<String>,
    #[serde(serialize_with = "rfc3339")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub added: Option<WallTime>,
    /// The coordinator's metadata of the source.
    #[serde(flatten)]
    pub registered: Option<Registered>,
    /// What is wrong with this host's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
    /// The contact in its policy; present only in a listing, and only if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// The coordinator's metadata of the source.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Registered {
    #[serde(skip)]
    pub state: &'static str,
    /// This, `agent`, `domain` and `host_group` are present only for a cluster or a room that is `up`.
    pub engine: String,
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub agent: String,
    #[serde(skip)]
    pub agent_name: String,
    /// The key domain, to whose keys the source is encrypted.
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub domain: String,
    /// Equal for sources that share a concurrency limit.
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub host_group: String,
}

fn document(name: &str, id: SourceId, kept: Option<&RegisteredSource>, row: &SourceRow) -> SourceDocument {
    let registered = row.facts.as_ref().map(|facts| Registered {
        state: state(row),
        engine: facts.engine.clone(),
        agent: hex::encode(&facts.agent),
        agent_name: String::new(),
        domain: hex::encode(&facts.domain),
        host_group: hex::encode(&facts.host_group),
    });
    let facts = kept.map(|kept| &kept.facts);
    SourceDocument {
        source: name.to_owned(),
        id,
        url: facts.map(|facts| facts.url.clone()),
        profile: facts.map(|facts| facts.profile.clone()),
        added: facts.map(|facts| facts.added),
        registered,
        broken: None,
        owner: None,
    }
}

/// Whether a source is active, paused or disabled.
pub const fn state(row: &SourceRow) -> &'static str {
    match (row.is_disabled, row.is_paused) {
        _ if row.is_imported => "imported",
        (true, _) => "disabled",
        (false, true) => "paused",
        (false, false) => "active",
    }
}

/// Serialises an optional time in RFC 3339 format.
pub fn rfc3339<S: serde::Serializer>(time: &Option<WallTime>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(WallTime::to_rfc3339).serialize(serializer)
}

/// A source that was registered.
pub struct Registration {
    /// The source.
    pub source: SourceDocument,
    /// In a cluster: the jurisdiction of its agent, in which its default policy stores it.
    pub jurisdiction: Option<String>,
}

/// Registers a source with the default policy, without testing its connection.
pub fn add(client: &Client, new: &NewSource<'_>) -> Result<Registration, Failure> {
    register(client, new, None)
}

/// Registers a source. The jurisdictions of its policy must exist.
pub fn register(client: &Client, new: &NewSource<'_>, policy: Option<&BackupPolicy>) -> Result<Registration, Failure> {
    let registration = registration::add(client, new, policy)?;
    warn_of_url(client, new).map(|()| registration)
}

/// Registers several sources, in time proportional to their number. After a failure, the earlier ones stay registered.
pub fn register_all(client: &Client, sources: &[(NewSource<'_>, &BackupPolicy)]) -> Result<(), Failure> {
    registration::add_all(client, &sources.iter().map(|(new, policy)| (new, Some(*policy))).collect::<Vec<_>>())?;
    sources.iter().try_for_each(|(new, _)| warn_of_url(client, new))
}

fn warn_of_url(client: &Client, new: &NewSource<'_>) -> Result<(), Failure> {
    for warning in crate::installation::source_url::url_warnings(&client.connectors, &client.resolve_url(new.url)?) {
        client.warn(warning);
    }
    Ok(())
}

/// Lists the sources by name. In a cluster, a URL is known only if the source's agent is on this host.
pub fn list(client: &Client) -> Result<Vec<SourceDocument>, Failure> {
    client.require_installation()?;
    let (agent, mut coordinator) = (client.local_agent()?, Coordinator::look(client)?);
    let agents = crate::installation::coordinator::agents::agents(&mut coordinator)?;
    let mut documents = Vec::new();
    for (name, row) in coordinator.sources()? {
        let stored = agent.as_ref().map_or(Ok(None), |agent| local::of_row(agent, &row));
        let mut document = document(&name, rows::id_of(&row)?, stored.as_ref().ok().and_then(Option::as_ref), &row);
        if let Err(failure) = stored {
            client.warn(format!("{}. {}", failure.chain().join(": "), failure.next()));
            document.broken = Some(failure.chain().join(": "));
        }
        document.owner = Some(row.owner).filter(|owner| !owner.is_empty());
        if let Some(known) = &mut document.registered {
            known.agent_name =
                agents.iter().find(|it| it.agent == known.agent).map_or(&known.agent, |it| &it.name).clone();
        }
        documents.push(document);
    }
    Ok(documents)
}
