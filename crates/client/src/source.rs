//! Registers, changes, lists, inspects, readopts and removes sources.

pub mod add;
pub(crate) mod cluster;
pub(crate) mod connection;
pub mod inspect;
pub mod kubernetes;
pub mod readopt;
pub(crate) mod registry;
pub mod remove;
pub mod set;

use std::path::Path;

use registry::Listed;
use serde::Serialize;
use strongroom_agent::folder::Kept;
use strongroom_agent::registered::{RegisteredSource, SourceFacts};
use strongroom_core::contract::Contract;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_host::chain_of;
use strongroom_proto::operators::v1::SourceRow;

use crate::Client;
use crate::coordinator::Coordinator;
use crate::failure::{Attempt as _, Failure};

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
    /// What a group knows of it.
    #[serde(flatten)]
    pub registered: Option<Registered>,
    /// What is wrong with this host's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
    /// The contact in its policy; present only in a listing, and only if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// What a group knows of a source, beside its id and name.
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
    /// The home domain, to whose keys the source is encrypted.
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub domain: String,
    /// Equal for sources that share a concurrency limit.
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub host_group: String,
}

impl SourceDocument {
    fn new(name: &str, facts: &SourceFacts) -> Self {
        Self {
            source: name.to_owned(),
            id: facts.id,
            url: Some(facts.url.clone()),
            profile: Some(facts.profile.clone()),
            added: Some(facts.added),
            registered: None,
            broken: None,
            owner: None,
        }
    }

    fn of(listed: &Listed) -> Self {
        match &listed.kept {
            Ok(kept) => Self::new(&listed.name, &kept.facts),
            Err(failure) => {
                let is_broken = failure.code() != Code::AgentUnavailable;
                let (source, broken) = (listed.name.clone(), is_broken.then(|| failure.chain().join(": ")));
                Self {
                    source,
                    id: listed.id,
                    url: None,
                    profile: None,
                    added: None,
                    registered: None,
                    broken,
                    owner: None,
                }
            }
        }
    }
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
        (true, _) => "disabled",
        (false, true) => "paused",
        (false, false) => "active",
    }
}

#[expect(clippy::ref_option, reason = "serde passes fields by reference")]
fn rfc3339<S: serde::Serializer>(time: &Option<WallTime>, serializer: S) -> Result<S::Ok, S::Error> {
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
pub(crate) fn register(
    client: &Client,
    new: &NewSource<'_>,
    policy: Option<&Contract>,
) -> Result<Registration, Failure> {
    let registration = if client.is_cluster() {
        cluster::add(client, new, policy)?
    } else {
        let source = registry::register(&client.room()?, client, new, policy)?;
        Registration { source: SourceDocument::new(&source.name, &source.facts), jurisdiction: None }
    };
    for warning in crate::connect::url_warnings(&client.connectors, &client.resolve_url(new.url)?) {
        client.warn(warning);
    }
    Ok(registration)
}

/// Lists the sources by name. In a cluster, a URL is known only if the source's agent is on this host.
pub fn list(client: &Client) -> Result<Vec<SourceDocument>, Failure> {
    if !client.is_cluster() {
        let sources = registry::all(&client.room()?)?;
        let failures = sources.iter().filter_map(|source| source.kept.as_ref().err());
        for failure in failures.filter(|failure| failure.code() != Code::AgentUnavailable) {
            client.warn(format!("{}. {}", failure.chain().join(": "), failure.next()));
        }
        return Ok(sources
            .iter()
            .map(|it| SourceDocument { owner: it.owner.clone(), ..SourceDocument::of(it) })
            .collect());
    }
    let kept = client.agent_folder()?.map_or_else(|| Ok(Kept::new()), |folder| folder.all());
    let kept = kept.attempt(|| "can't read the agent's source state")?;
    let mut documents = Vec::new();
    let mut coordinator = Coordinator::look(client)?;
    let agents = crate::coordinator::agents::agents(&mut coordinator)?;
    for (name, row) in coordinator.sources()? {
        let id = cluster::id_of(&row)?;
        let (source, broken) =
            (kept.get(&id).and_then(|it| it.as_ref().ok()), kept.get(&id).and_then(|it| it.as_ref().err()));
        let owner = Some(row.owner.clone()).filter(|owner| !owner.is_empty());
        let mut document =
            SourceDocument { broken: broken.map(|error| chain_of(error)), owner, ..document(&name, id, source, &row) };
        if let Some(known) = &mut document.registered {
            known.agent_name =
                agents.iter().find(|it| it.agent == known.agent).map_or(&known.agent, |it| &it.name).clone();
        }
        documents.push(document);
    }
    for error in kept.values().filter_map(|kept| kept.as_ref().err()) {
        client.warn(format!("{}. {}", chain_of(error), error.code().remedy()));
    }
    Ok(documents)
}

pub(crate) fn no_snapshots(name: &str) -> Failure {
    Failure::new(Code::NotFound, format!("the source {name} has no snapshots yet"))
        .advise(format!("Take one: strongroom backup {name}"))
}
/// The failure for a name that is not among the `known` ones.
pub(crate) fn unknown(name: &str, known: &[String]) -> Failure {
    let failure = Failure::new(Code::NotFound, format!("there is no source {name}"));
    if known.is_empty() {
        failure.advise("Register it first: strongroom source add NAME URL")
    } else {
        failure.advise(format!("The sources are: {}.", known.join(", ")))
    }
}
