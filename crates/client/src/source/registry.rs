//! Finds and registers the sources of a room that is not `up`.
//!
//! A source is added to the keyring first, then to the agent's files, then to the coordinator. So every snapshot's ids can
//! be read, and every registered source has a URL.

use std::collections::BTreeSet;
use std::path::Path;

use strongroom_agent::registered::{RegisteredSource, SourceFacts, SourceSecrets};
use strongroom_coordinator::state::base::text::SourceName;
use strongroom_coordinator::state::catalog::retention::ChangeRetention;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::registry::contracts::ContractDocument;
use strongroom_coordinator::state::registry::sources::Engine;
use strongroom_coordinator::state::schedule::source_lifecycle::RetireSource;
use strongroom_coordinator::state::{query, residency};
use strongroom_core::contract::Contract;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_retention::change::Change;

use super::NewSource;
use super::connection::Connection;
use crate::connect::host_group::host_group;
use crate::failure::{Attempt as _, Failure};
use crate::room::bootstrap::Registering;
use crate::room::group::{Group, is_undone, unread};
use crate::room::{Room, bootstrap, rebuild};
use crate::{Client, profiles};

/// A source that the group knows, and what the agent keeps of it, if that can be used.
pub(crate) struct Listed {
    /// Its name.
    pub(crate) name: String,
    /// Its id.
    pub(crate) id: SourceId,
    /// What the agent keeps of it.
    pub(crate) kept: Result<RegisteredSource, Failure>,
    /// The contact in its policy.
    pub(crate) owner: Option<String>,
}

/// All sources, by name.
pub(crate) fn all(room: &Room) -> Result<Vec<Listed>, Failure> {
    let group = room.look()?;
    let listed = |(name, (id, _)): (String, (SourceId, _))| {
        let kept = group.kept(&name, id);
        let policy = query::contract(group.rows(), &id).ok().flatten();
        let owner = policy.and_then(|it| Some(it.contract().owner.as_ref()?.as_str().to_owned()));
        Listed { name, id, kept, owner }
    };
    Ok(group.sources()?.into_iter().map(listed).collect())
}

/// The source with a name.
pub(crate) fn named(room: &Room, name: &str) -> Result<RegisteredSource, Failure> {
    listed(room, name)?.kept
}

/// The source with a name, whatever the agent keeps of it.
pub(crate) fn listed(room: &Room, name: &str) -> Result<Listed, Failure> {
    let group = room.look()?;
    if let Some(id) = group.source_id(name)? {
        return Ok(Listed { name: name.to_owned(), id, kept: group.kept(name, id), owner: None });
    }
    let known: Vec<String> = group.sources()?.into_keys().collect();
    Err(super::unknown(name, &known))
}

/// Retires a source of which no run is under way: the caller holds its lock, so a run that the group believes in is that
/// of a process which is gone.
pub(crate) fn retire(room: &Room, name: &str, id: SourceId) -> Result<(), Failure> {
    let mut group = room.group()?;
    group.submit(group.abandoning(id)?, || format!("can't cancel an unfinished run of {name}"))?;
    room.set_aside(id)?;
    // Alone: that it is undone is then known of it, and of nothing else.
    let retired =
        group.submit(vec![RetireSource { source: id }.into()], || format!("can't remove the source {name}")).map(drop);
    // Where nothing is known, it stays set aside, and `source rm` is run again.
    if retired.as_ref().is_err_and(is_undone) {
        room.put_back(id)?;
    }
    retired
}

/// The source with a name or URL; a new URL is registered.
pub(crate) fn named_or_new(
    room: &Room,
    client: &Client,
    text: &str,
    password_file: Option<&Path>,
) -> Result<RegisteredSource, Failure> {
    if !client.is_url(text) {
        return named(room, text);
    }
    let url = client.resolve_url(text)?;
    // A source that was registered under this very text keeps its database, whatever the environment says now.
    if url != text
        && let (Some(known), _) = room.look()?.source_at(text)?
    {
        let (name, other) = (&known.name, client.redact(&url));
        client.warn(format!(
            "this URL is registered as {name}, which is backed up; this environment would make it {other}"
        ));
        return Ok(known);
    }
    let (known, broken) = room.look()?.source_at(&url)?;
    if let Some(known) = known {
        return Ok(known);
    }
    for failure in broken {
        client.warn(failure.chain().join(": "));
    }
    let new =
        NewSource { name: None, url: text, password_file, profile: profiles::AUTO, host_group: None, keyring: None };
    let source = register(room, client, &new, None)?;
    client.observer.notice(&format!("Registered {} as {}.", source.facts.url, source.name));
    Ok(source)
}

/// Registers a source.
pub(crate) fn register(
    room: &Room,
    client: &Client,
    new: &NewSource<'_>,
    policy: Option<&Contract>,
) -> Result<RegisteredSource, Failure> {
    let Connection { url, password, password_file, profile } = Connection::of_new(client, new)?;
    let mut group = room.group()?;
    let taken = group.sources()?.into_keys().collect();
    let policy = policy.cloned().map_or_else(|| default_policy(&group), Ok)?;
    let name = match new.name {
        Some(name) => free_name(&taken, name)?,
        None => {
            free_name(&taken, &rebuild::free_name(&crate::connect::derived_name(&client.connectors, &url), &taken))?
        }
    };
    let id = SourceId(random_array(client.entropy.as_ref()).attempt(|| "can't generate an id for the source")?);
    let installation = room.settings().domain.to_string();
    let host_group = host_group(client.connector(&url)?, &url, new.host_group, &installation, room.host())?;
    let source = RegisteredSource {
        name: name.to_string(),
        facts: SourceFacts {
            id,
            url: client.redact(&url),
            profile,
            added: client.clock.wall(),
            host_group,
            password_file,
        },
        secrets: SourceSecrets::generate(&url, password, client.entropy.as_ref())
            .attempt(|| "can't generate the source's keys")?,
    };
    room.create_keyring(&source)?;
    room.keep(&source)?;
    let engine = Engine::named(client.connector(&url)?.engine());
    let signer = source.secrets.signer(room.settings().profile).attempt(|| "the source's signing key can't be used")?;
    let registering = Registering { source: id, name, engine, host_group, signer: signer.verifying_key() };
    let mut registration = bootstrap::registration(room.settings(), registering)?;
    let document = ContractDocument::new(policy);
    registration.contract =
        document.map_err(|error| Failure::because(Code::Usage, "the backup policy is not valid", error))?;
    let what = || format!("can't register the source {}", source.name);
    // The level must be applied before the registration is proposed.
    group.submit(vec![EnableFeatures { level: FeatureLevel::DRILLS }.into()], what)?;
    let activation = ChangeRetention { source: id, change: Change::Activate { is_new: true }, is_stopped_room: true };
    group.submit(vec![registration.into(), activation.into()], what)?;
    Ok(source)
}

/// The policy of a source that is registered without one. The residency defaults must allow the room's site.
fn default_policy(group: &Group<'_>) -> Result<Contract, Failure> {
    let (rows, settings) = (group.rows(), group.room().settings());
    let defaults = residency::defaults(rows).attempt(unread)?;
    let policy = bootstrap::contract(&settings.jurisdiction)?.contract().clone().with_defaults(&defaults, true);
    let site =
        query::agent(rows, &settings.parts.agent).attempt(unread)?.map(|row| residency::site_location(rows, &row.site));
    let rules = residency::of_contract(rows, &policy).attempt(unread)?;
    match site.transpose().attempt(unread)?.flatten().map(|at| rules.site(&at)) {
        Some(ruling) if !ruling.is_allowed() => Err(Failure::new(
            Code::ResidencyRefused,
            format!("the room's jurisdiction {} is {ruling}", settings.jurisdiction),
        )
        .advise(
            "Register the source with `strongroom source add`, in another environment or with its own --jurisdictions.",
        )),
        _ => Ok(policy),
    }
}

/// A name that the group takes.
pub(crate) fn fit_name(name: &str) -> Result<SourceName, Failure> {
    SourceName::new(name).map_err(|_| {
        Failure::new(Code::Usage, format!("{name:?} is not a valid source name"))
            .advise("Use at most 100 characters: letters a to z, digits, hyphens, underscores and dots.")
    })
}

fn free_name(taken: &BTreeSet<String>, name: &str) -> Result<SourceName, Failure> {
    let named = fit_name(name)?;
    if taken.contains(name) {
        return Err(Failure::new(Code::Usage, format!("a source {name} already exists")).advise("Choose another name."));
    }
    Ok(named)
}
