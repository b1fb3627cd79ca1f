//! Registers sources: ids go to the coordinator, and the URL, password and keys stay with the agent.
//!
//! The agent's directory is written first. An interrupted registration is repeated with the same id and keys, so a source
//! never exists twice. Nothing is removed while the coordinator's answer is unknown.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use strongroom_agent_state::folder::{AgentFolder, FolderError};
use strongroom_agent_state::registered::{RegisteredSource, SourceDescription, SourceFacts, SourceSecrets};
use strongroom_connector::dump::PLACEHOLDER_DATABASE;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::SourceName;
use strongroom_model::registry::Engine;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{RegisterSource, SourceFacts as WireFacts, SourceRow};
use strongroom_retention::change::Change;

use super::connection::Connection;
use super::{NewSource, Registration, SourceDocument, document};
use crate::Client;
use crate::govern::keys::domain::{read_keyring, with_newest_epoch};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::topology::Topology;
use crate::installation::source_url::derived_name;
use crate::installation::source_url::host_group::host_group;
use crate::installation::stored_policy;

/// A new source with its keys, validated and not yet saved in its agent's directory.
pub struct Draft {
    pub(super) folder: AgentFolder,
    pub(super) keyring: Keyring,
    source: RegisteredSource,
}

/// The depot's keyring, which is read once for any number of drafts.
#[derive(Default)]
pub struct DepotKeyring(OnceCell<Option<Keyring>>);

impl DepotKeyring {
    fn get(&self, client: &Client) -> Result<Option<Keyring>, Failure> {
        if let Some(keyring) = self.0.get() {
            return Ok(keyring.clone());
        }
        let keyring = client.installation().depots.keyring(client)?.as_ref().map(Keyring::without_sources);
        Ok(self.0.get_or_init(|| keyring).clone())
    }
}

impl Draft {
    /// Validates all that needs no coordinator.
    pub fn new(client: &Client, options: &NewSource<'_>, depot: &DepotKeyring) -> Result<Self, Failure> {
        options.name.map(fit_name).transpose()?;
        if client.location.agent.is_none() {
            client.require_installation()?;
        }
        let folder = client.local_agent()?.ok_or_else(|| {
            Failure::new(Code::Usage, "no agent was given for the source").advise(
                "Give --agent DIR, the directory of this host's agent: it stores the URL, the password and the keys, \
                 which a coordinator must not know.",
            )
        })?;
        let keyring = depot.get(client)?.map_or_else(|| given_keyring(client, options), Ok)?;
        if keyring.profile() != folder.profile() {
            let (has, lacks) = if folder.profile() == CipherSuite::Fips {
                ("the agent", "the keyring")
            } else {
                ("the keyring", "the agent")
            };
            let failure = Failure::new(Code::Usage, format!("{has} uses the FIPS algorithms, but {lacks} does not"));
            return Err(failure.advise("Use `key create --fips` together with `agent enrol --fips`, or neither."));
        }
        let source = new_source(options, &folder, &installation(client, &folder, &keyring), client)?;
        Ok(Self { folder, keyring, source })
    }

    /// Saves the source in the agent's directory.
    pub fn save(&self, client: &Client) -> Result<(), Failure> {
        let keyring = self.new_keyring(client)?;
        client.installation().depots.add_keyrings(client, keyring.as_slice())?;
        self.save_with(keyring.as_ref().map(|(_, keyring)| keyring))
    }

    /// The source's keyring, unless one is saved: its id key is wrapped only once, so that depots recognise it.
    fn new_keyring(&self, client: &Client) -> Result<Option<(SourceId, Keyring)>, Failure> {
        let (id, secrets, what) = (self.source.facts.id, &self.source.secrets, || self.not_saved());
        if self.folder.keyring(id).attempt(what)?.is_some_and(|saved| saved.domain() == self.keyring.domain()) {
            return Ok(None);
        }
        let signer = secrets.signer(self.folder.profile()).attempt(what)?;
        let own = self.keyring.for_source(id, &secrets.id_key(), signer.verifying_key(), client.entropy.as_ref());
        Ok(Some((id, own.attempt(what)?)))
    }

    fn save_with(&self, new_keyring: Option<&Keyring>) -> Result<(), Failure> {
        if let Some(keyring) = new_keyring {
            self.folder.keep_keyring(self.source.facts.id, keyring).attempt(|| self.not_saved())?;
        }
        self.folder.keep(&self.source).attempt(|| self.not_saved())
    }

    fn not_saved(&self) -> String {
        format!("can't save the source {}", self.source.name)
    }
}

/// The scope of named host groups. The sources of a room stay together with those that it had before `up`.
pub(super) fn installation(client: &Client, folder: &AgentFolder, keyring: &Keyring) -> String {
    if client.installation().defaults.has_owner {
        keyring.domain().to_string()
    } else {
        folder.identity().trust_domain.to_string()
    }
}

/// Registers a source.
pub(crate) fn add(
    client: &Client,
    options: &NewSource<'_>,
    policy: Option<&BackupPolicy>,
) -> Result<Registration, Failure> {
    let added = add_all(client, &[(options, policy)])?.pop();
    added.ok_or_else(|| Failure::new(Code::Internal, "the source was not registered"))
}

/// A draft that the coordinator's state allows.
struct Admitted {
    draft: Draft,
    policy: BackupPolicy,
    /// Whether it resumes an interrupted registration.
    is_begun: bool,
}

/// Registers sources of this host's agent in order. The existing sources are read once, whatever the number of new ones.
pub(crate) fn add_all(
    client: &Client,
    sources: &[(&NewSource<'_>, Option<&BackupPolicy>)],
) -> Result<Vec<Registration>, Failure> {
    let depot = DepotKeyring::default();
    let drafts = sources.iter().map(|(new, _)| Draft::new(client, new, &depot)).collect::<Result<Vec<_>, _>>()?;
    let Some(folder) = drafts.first().map(|draft| draft.folder.clone()) else { return Ok(Vec::new()) };
    let mut coordinator = Coordinator::open_to_register(client)?;
    if folder.identity().trust_domain != coordinator.own().trust_domain {
        return Err(Failure::new(Code::Usage, "the agent belongs to a different cluster than your identity"));
    }
    let mut taken: BTreeSet<String> = coordinator.sources()?.into_keys().collect();
    let (mut saved, topology) = (saved_by_name(&folder)?, Topology::read(&mut coordinator)?);
    let (jurisdiction, agent) =
        (topology.jurisdiction_of_agent(folder.agent())?, topology.agent(&folder.agent().to_string()));
    let default = stored_policy::contract(jurisdiction)?.with_defaults(&topology.places.defaults, true);
    let (mut admitted, mut keyrings, published) = (Vec::new(), Vec::new(), coordinator.key_sets()?);
    for (mut draft, (new, policy)) in drafts.into_iter().zip(sources) {
        draft.keyring = with_newest_epoch(&published, draft.keyring)?;
        let (source, policy) = (&mut draft.source, policy.unwrap_or(&default).clone());
        if new.name.is_none() {
            source.name = free_name(&source.name, &taken);
        }
        let begun = begun(&mut saved, &taken, source)?;
        let is_begun = begun.is_some();
        if let Some(begun) = begun {
            source.facts.id = begun.facts.id;
            source.secrets = begun.secrets;
        }
        agent.map_or(Ok(()), |agent| topology.require_agent(&source.name, &policy, agent))?;
        taken.insert(source.name.clone());
        keyrings.extend(draft.new_keyring(client)?);
        admitted.push(Admitted { draft, policy, is_begun });
    }
    client.installation().depots.add_keyrings(client, &keyrings)?;
    let (keyrings, mut added) = (BTreeMap::from_iter(keyrings), Vec::new());
    for it in &admitted {
        it.draft.save_with(keyrings.get(&it.draft.source.facts.id))?;
        let source = submit(client, &mut coordinator, it)?;
        added.push(Registration { source, jurisdiction: Some(jurisdiction.to_owned()) });
    }
    if client.has_scheduler() && admitted.iter().any(|it| it.draft.keyring.epoch_number().0 > 1) {
        // The request makes the agent confirm the new sources' epoch now.
        coordinator.pending_agents().ok();
    }
    Ok(added)
}

/// Registers a saved draft, and removes it from the agent if it is new and refused.
fn submit(client: &Client, coordinator: &mut Coordinator, admitted: &Admitted) -> Result<SourceDocument, Failure> {
    let (Draft { folder, source, .. }, is_begun) = (&admitted.draft, admitted.is_begun);
    let description = describe(client, folder, source)?;
    if let Err(failure) = register(coordinator, &source.name, folder.agent(), &description, &admitted.policy) {
        if failure.code() == Code::GroupUnknown {
            return Err(failure.advise("Run the same command again: it resumes with the same id and keys."));
        }
        return if is_begun && failure.code() == Code::GroupRefused {
            // The coordinator may already have this id as a retired source.
            let forget = format!("strongroom source rm {} --agent {}", source.name, folder.path().display());
            Err(failure.advise(format!("If it was retired, remove it from the agent and try again: {forget}")))
        } else if is_begun {
            Err(failure)
        } else {
            forget(folder, source.facts.id)?;
            Err(failure)
        };
    }
    let row = SourceRow { facts: Some(wire_facts(&source.name, folder.agent(), &description)), ..SourceRow::default() };
    Ok(document(&source.name, source.facts.id, Some(source), &row))
}

/// The description of a source that is saved in an agent's directory.
pub fn describe(
    client: &Client,
    folder: &AgentFolder,
    source: &RegisteredSource,
) -> Result<SourceDescription, Failure> {
    let (id, what) = (source.facts.id, || format!("the keys of {} can't be used", source.name));
    let keyring = folder.keyring(id).and_then(|keyring| keyring.ok_or(FolderError::NoKeyring { id })).attempt(what)?;
    source.describe(client.connector(&source.secrets.url)?.engine(), &keyring).attempt(what)
}

/// Registers a source that its agent already has.
pub fn register(
    coordinator: &mut Coordinator,
    name: &str,
    agent: AgentId,
    description: &SourceDescription,
    policy: &BackupPolicy,
) -> Result<(), Failure> {
    let contract = serde_json::to_vec(policy).attempt(|| "the backup policy can't be written")?;
    let facts = Some(wire_facts(name, agent, description));
    let request = RegisterSource { source: description.id.0.to_vec(), facts, contract };
    coordinator.try_activate_residency();
    // This fails while a member is down or too old. Each guard then warns, and names the command that enables it.
    if let Err(failure) = crate::installation::guards::enable_if_new(coordinator) {
        tracing::info!(error = failure.chain().join(": "), "failed to enable the guards");
    }
    coordinator.execute(Command::RegisterSource(request), &format!("the source {name} was not registered"))?;
    // This fails while a member is down or too old. `status` then says that the source's retention is inactive.
    let activated =
        coordinator.change_retention(description.id, &Change::Activate { is_new: true }, "retention is inactive");
    activated
        .inspect_err(|failure| tracing::info!(name, error = failure.chain().join(": "), "failed to activate retention"))
        .ok();
    Ok(())
}

/// Deletes the agent's state for a source.
pub fn forget(folder: &AgentFolder, id: SourceId) -> Result<(), Failure> {
    folder.forget(id).attempt(|| format!("can't remove the agent's state for source {id}"))
}

/// Creates a source with a new id and new keys.
fn new_source(
    options: &NewSource<'_>,
    folder: &AgentFolder,
    installation: &str,
    client: &Client,
) -> Result<RegisteredSource, Failure> {
    let Connection { url, password, password_file, profile } = Connection::of_new(client, options)?;
    let host = folder.ensure_host_key().attempt(|| "this host has no key")?;
    let host_group = host_group(client.connector(&url)?, &url, options.host_group, installation, &host)?;
    let id = SourceId(random_array(client.entropy.as_ref()).attempt(|| "can't generate an id for the source")?);
    Ok(RegisteredSource {
        name: options.name.map_or_else(|| derived_name(&client.connectors, &url), str::to_owned),
        facts: SourceFacts {
            id,
            url: if url.contains(PLACEHOLDER_DATABASE) { "(imported dumps)".to_owned() } else { client.redact(&url) },
            profile,
            added: client.clock.wall(),
            host_group,
            password_file,
        },
        secrets: SourceSecrets::generate(&url, password, client.entropy.as_ref())
            .attempt(|| "can't generate the source's keys")?,
    })
}

fn saved_by_name(folder: &AgentFolder) -> Result<BTreeMap<String, RegisteredSource>, Failure> {
    let all = folder.all().attempt(|| format!("can't list the sources in {}", folder.path().display()))?;
    Ok(all.into_values().flatten().map(|source| (source.name.clone(), source)).collect())
}

/// Finds an interrupted registration of this source. Refuses a name that is in use.
fn begun(
    saved: &mut BTreeMap<String, RegisteredSource>,
    known: &BTreeSet<String>,
    source: &RegisteredSource,
) -> Result<Option<RegisteredSource>, Failure> {
    let name = source.name.as_str();
    let taken = |what: String| Err(Failure::new(Code::Usage, what).advise("Choose another name."));
    if known.contains(name) {
        return taken(format!("a source {name} already exists"));
    }
    match saved.remove(name) {
        Some(begun) if begun.secrets.url != source.secrets.url => {
            taken(format!("the agent already has another source {name}, at {}", begun.facts.url))
        }
        begun => Ok(begun),
    }
}

/// What the coordinator stores of a source.
fn wire_facts(name: &str, agent: AgentId, description: &SourceDescription) -> WireFacts {
    WireFacts {
        name: name.to_owned(),
        engine: Engine::named(&description.engine).word().to_owned(),
        domain: description.domain.0.to_vec(),
        agent: agent.0.to_vec(),
        host_group: description.host_group.0.to_vec(),
        signer: description.signer.clone(),
        tags: 0,
    }
}

/// Validates a source name.
pub fn fit_name(name: &str) -> Result<SourceName, Failure> {
    SourceName::new(name).map_err(|_| {
        Failure::new(Code::Usage, format!("{name:?} is not a valid source name"))
            .advise("Use at most 100 characters: letters a to z, digits, hyphens, underscores and dots.")
    })
}

/// A valid, unused name that is as close as possible to the given one.
pub fn free_name(wanted: &str, taken: &BTreeSet<String>) -> String {
    /// The characters reserved for a numeric suffix.
    const NUMBER_CHARS: usize = 10;
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
    let base: String = wanted.chars().map(plain).take(SourceName::BYTES_MAX - NUMBER_CHARS).collect();
    let is_free = |name: &String| !taken.contains(name) && SourceName::new(name).is_ok();
    let numbered = (2..).map(|number| format!("{base}-{number}"));
    let exact = SourceName::new(wanted).is_ok().then(|| wanted.to_owned());
    let mut names = exact.into_iter().chain([base.clone()]).chain(numbered);
    names.find(is_free).unwrap_or_else(|| base.clone())
}

/// The keyring that the options name, or the host's default.
fn given_keyring(client: &Client, options: &NewSource<'_>) -> Result<Keyring, Failure> {
    let keyring = options.keyring.map(Path::to_owned).or_else(|| client.installation().defaults.keyring.clone());
    let keyring = keyring.ok_or_else(|| {
        Failure::new(Code::Usage, "no keyring was given to encrypt the source's snapshots").advise(
            "Give --keyring FILE (`keyring` for `apply`), the domain.keyring that `strongroom key create` created for \
                 this jurisdiction. Only holders of one of its keys can restore.",
        )
    })?;
    read_keyring(&keyring)
}
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strongroom_core::time::WallTime;
    use strongroom_platform::disk::SimDisk;
    use strongroom_platform::rng::SimEntropy;

    use strongroom_agent_state::folder::PROFILE;

    use super::*;

    const URL: &str = "postgres://ann@db.example/crm";

    fn in_memory() -> AgentFolder {
        let identity = format!("spiffe://acme.example/here/agent/{}", "0a".repeat(16)).parse().unwrap();
        AgentFolder::on(Arc::new(SimDisk::from_seed(1)), identity, Arc::new(SimEntropy::from_seed(1)))
    }

    fn source(number: u8, url: &str) -> RegisteredSource {
        let (id, profile) = (SourceId([number; 16]), crate::read::profiles::AUTO.to_owned());
        let facts =
            SourceFacts { id, url: url.to_owned(), profile, added: WallTime(1), host_group: None, password_file: None };
        let secrets = SourceSecrets::generate(url, None, &SimEntropy::from_seed(number.into())).unwrap();
        RegisteredSource { name: "crm".into(), facts, secrets }
    }

    #[test]
    fn a_registration_that_broke_off_goes_on_with_its_id_and_keys() {
        let (folder, none) = (in_memory(), BTreeSet::new());
        assert!(begun(&mut saved_by_name(&folder).unwrap(), &none, &source(1, URL)).unwrap().is_none());
        folder.keep(&source(1, URL)).unwrap();
        let found = begun(&mut saved_by_name(&folder).unwrap(), &none, &source(2, URL)).unwrap().unwrap();
        let key =
            |source: &RegisteredSource| source.secrets.signer(PROFILE).unwrap().verifying_key().as_bytes().to_vec();
        assert_eq!((found.facts.id, key(&found)), (SourceId([1; 16]), key(&source(1, URL))));
        folder.forget(found.facts.id).unwrap();
        assert!(begun(&mut saved_by_name(&folder).unwrap(), &none, &source(2, URL)).unwrap().is_none());
    }

    #[test]
    fn a_name_that_is_taken_on_either_side_is_refused() {
        let (folder, none) = (in_memory(), BTreeSet::new());
        let known = BTreeSet::from(["crm".to_owned()]);
        let refused = begun(&mut saved_by_name(&folder).unwrap(), &known, &source(1, URL)).err().unwrap();
        assert_eq!(refused.code(), Code::Usage);
        folder.keep(&source(1, "postgres://ann@db.example/other")).unwrap();
        let refused = begun(&mut saved_by_name(&folder).unwrap(), &none, &source(2, URL)).err().unwrap();
        assert!(refused.to_string().contains("another source crm"), "{refused}");
    }
}
