//! `source add|ls|rm` against a group: what the group may know goes there, and the rest stays with the agent.
//!
//! ```text
//!   add:  folder of the agent ◄── URL, password, keys; sealed      then      group ◄── id, name, engine, ids, signer
//!                             ◄── keyring: whom to seal to
//!   rm:   group retires it                                         then      folder forgets it
//! ```
//!
//! Owns the order, and what a registration that broke off means: it is run again, with the same id and keys, so that the
//! source is never there twice. Where nothing is known of an answer, nothing is thrown away.

use std::collections::BTreeMap;
use std::path::Path;

use strongroom_agent::folder::{AgentFolder, Kept, PROFILE};
use strongroom_agent::registered::{RegisteredSource, SourceFacts, SourceSecrets};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{HostGroup, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_host::chain_of;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Listing, RegisterSource, RetireSource, SourceFacts as WireFacts, SourceRow};

use super::rm::Removal;
use super::{Registered, SourceDocument};
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::source::{Keeper, SourceAdd, SourceLs, SourceRm};
use crate::commands::{confirm, registered};
use crate::endpoint::raised;
use crate::failure::{Attempt as _, Exit, Failure};
use crate::group::Group;
use crate::passphrase::first_line_of_file;
use crate::remains::host::open_folder;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;
use crate::room::founding;
use crate::room::raising::Raised;
use crate::sources::servers;
use crate::{profiles, sources};

mod laws;

use laws::Laws;

/// Registers a source.
pub(super) fn add(options: &SourceAdd, app: &App) -> Result<Exit, Failure> {
    registered::fit_name(&options.name)?;
    let raised = raised(&options.cluster.endpoint, app);
    let folder = options.keeper.agent.clone().or_else(|| raised.map(Raised::agent)).ok_or_else(|| {
        Failure::new(Code::Usage, "the agent that is to protect the source is not named").advise(
            "Give --agent DIR, the folder in which the agent of this host joined: it keeps the URL, the password and the \
             keys, which a group must not know.",
        )
    })?;
    let keyring = options.keyring.clone().or_else(|| raised.map(Raised::keyring)).ok_or_else(|| {
        Failure::new(Code::Usage, "it is not said whom the source's snapshots are sealed to").advise(
            "Give --keyring FILE, the domain.keyring that `strongroom key create` made for this law. Whoever has one of its \
             keys can restore, and nobody else.",
        )
    })?;
    let keyring = read_keyring(&keyring)?;
    let folder = open_folder(&folder, app)?;
    // Sources of one server stay together with those that the room knew.
    let installation =
        raised.map_or_else(|| folder.identity().trust_domain.to_string(), |_| keyring.domain().to_string());
    let mut source = new_source(options, &folder, &installation, app)?;
    let mut group = Group::open(&options.cluster, app)?;
    if folder.identity().trust_domain != group.own().trust_domain {
        return Err(Failure::new(Code::Usage, "the agent is of another installation than you"));
    }
    let known = rows(&mut group)?;
    let begun = begun(&folder, &known, &source)?;
    let is_begun = begun.is_some();
    if let Some(begun) = begun {
        source.facts.id = begun.facts.id;
        source.secrets = begun.secrets;
    }
    let laws = Laws::read(&mut group)?;
    let law = laws.of_agent(folder.agent())?;
    let contract = founding::contract(law)?.as_bytes().to_vec();
    keep(&folder, &source, &keyring, app)?;
    let facts = wire_facts(&source, &folder, keyring.domain().0.to_vec())?;
    let document = document(&source.name, source.facts.id, Some(&source), Some(&facts));
    let request = RegisterSource { source: source.facts.id.0.to_vec(), facts: Some(facts), contract };
    let what = format!("the source {} was not registered", source.name);
    if let Err(failure) = group.execute(Command::RegisterSource(request), &what) {
        if failure.code() == Code::GroupUnknown {
            return Err(failure.advise("Run the same command again: it goes on with the same id and the same keys."));
        }
        return if is_begun && failure.code() == Code::GroupRefused {
            // The group may know the id, as one that was retired.
            let forget = format!("strongroom source rm {} --agent {}", source.name, folder.path().display());
            Err(failure
                .advise(format!("If it was retired, forget what its agent keeps of it, and try again: {forget}")))
        } else if is_begun {
            Err(failure)
        } else {
            forget(&folder, source.facts.id)?;
            Err(failure)
        };
    }
    app.output.say(format!("Registered {} as {}, under the law of {law}.", source.facts.url, source.name));
    for warning in sources::warnings(&source.secrets.url) {
        app.output.warn(warning);
    }
    app.output
        .say(format!("It is promised a snapshot a day. Next: strongroom schedule set {} --rpo TIME", source.name));
    app.output.document(Schema::Source, &document);
    Ok(Exit::Done)
}

/// The folder of the agent that the options name, or that of the room which has become an installation.
fn keeper(named: &Keeper, cluster: &Cluster, app: &App) -> Result<Option<AgentFolder>, Failure> {
    let own = || raised(&cluster.endpoint, app).map(Raised::agent);
    named.agent.clone().or_else(own).map(|folder| open_folder(&folder, app)).transpose()
}

/// What the agent keeps of the source with a name.
pub(super) fn need(folder: &AgentFolder, name: &str) -> Result<RegisteredSource, Failure> {
    let path = folder.path().display();
    let unknown = || {
        let what = format!("the agent in {path} keeps nothing of a source {name}");
        Failure::new(Code::NotFound, what).advise("List what it keeps: strongroom source ls --agent DIR")
    };
    kept_as(folder, name)?.ok_or_else(unknown)
}

fn kept_as(folder: &AgentFolder, name: &str) -> Result<Option<RegisteredSource>, Failure> {
    folder.named(name).attempt(|| format!("the sources in {} are not known", folder.path().display()))
}

fn forget(folder: &AgentFolder, id: SourceId) -> Result<(), Failure> {
    folder.forget(id).attempt(|| format!("what the agent keeps of source {id} can't be removed"))
}

/// A keyring that an operator gives.
fn read_keyring(path: &Path) -> Result<Keyring, Failure> {
    let what = || format!("the keyring {} can't be used", path.display());
    let keyring = Keyring::from_json(&std::fs::read(path).attempt(what)?).attempt(what)?;
    if keyring.profile() != PROFILE || keyring.newest_epoch().is_none() {
        return Err(Failure::new(Code::Usage, what()).advise("Give one that `strongroom key create` made."));
    }
    Ok(keyring)
}

/// Writes down all that the agent needs of a source. What was written of its keyring before stays: its id key is sealed
/// once, so that depots know it again.
fn keep(folder: &AgentFolder, source: &RegisteredSource, keyring: &Keyring, app: &App) -> Result<(), Failure> {
    let what = || format!("can't write down the source {}", source.name);
    let (id, secrets) = (source.facts.id, &source.secrets);
    let before = folder.keyring(id).attempt(what)?.filter(|before| before.domain() == keyring.domain());
    if before.is_none() {
        let signer = secrets.signer(PROFILE).attempt(what)?;
        let own = keyring.for_source(id, &secrets.id_key(), signer.verifying_key(), app.entropy.as_ref());
        folder.keep_keyring(id, &own.attempt(what)?).attempt(what)?;
    }
    folder.keep(source).attempt(what)
}

/// A source with an id and keys of its own, as the options say.
fn new_source(
    options: &SourceAdd,
    folder: &AgentFolder,
    installation: &str,
    app: &App,
) -> Result<RegisteredSource, Failure> {
    let url = sources::absolute(&options.url)?;
    let profile = profiles::remembered(&options.profile)?;
    let password = options.password_file.as_deref().map(first_line_of_file).transpose()?;
    // Refuses what can't be a URL of the engine, before anything is written down.
    sources::source(&url, password.as_ref().map(|text| text.as_str()), &app.clock)?;
    let host = folder.ensure_host_key().attempt(|| "this host has no key")?;
    let host_group = servers::host_group(&url, options.host_group.as_deref(), installation, &host)?;
    let id = SourceId(random_array(app.entropy.as_ref()).attempt(|| "can't make an id for the source")?);
    Ok(RegisteredSource {
        name: options.name.clone(),
        facts: SourceFacts { id, url: sources::shown(&url), profile, added: app.clock.wall(), host_group },
        secrets: SourceSecrets::generate(&url, password, app.entropy.as_ref())
            .attempt(|| "can't make the source's keys")?,
    })
}

/// The registration of this source that broke off, if one did; refuses a name that is taken.
fn begun(
    folder: &AgentFolder,
    known: &BTreeMap<String, SourceRow>,
    source: &RegisteredSource,
) -> Result<Option<RegisteredSource>, Failure> {
    let name = source.name.as_str();
    let taken = |what: String| Err(Failure::new(Code::Usage, what).advise("Choose another name."));
    if known.contains_key(name) {
        return taken(format!("there is a source {name} already"));
    }
    match kept_as(folder, name)? {
        Some(begun) if begun.secrets.url != source.secrets.url => {
            taken(format!("the agent keeps another source {name}, at {}", begun.facts.url))
        }
        begun => Ok(begun),
    }
}

/// What the group is told of a source: ids, and an operator's word.
fn wire_facts(source: &RegisteredSource, folder: &AgentFolder, domain: Vec<u8>) -> Result<WireFacts, Failure> {
    let id = source.facts.id;
    let signer = source.secrets.signer(PROFILE).attempt(|| "the source's signing key can't be used")?;
    Ok(WireFacts {
        name: source.name.clone(),
        engine: sources::of_group(sources::engine(&source.secrets.url)?).word().to_owned(),
        domain,
        agent: folder.agent().0.to_vec(),
        host_group: source.facts.host_group.unwrap_or(HostGroup(id.0)).0.to_vec(),
        signer: signer.verifying_key().as_bytes().to_vec(),
        tags: 0,
    })
}

/// Lists the sources.
pub(super) fn ls(options: &SourceLs, app: &App) -> Result<Exit, Failure> {
    let folder = keeper(&options.keeper, &options.cluster, app)?;
    let kept = folder.map_or_else(|| Ok(Kept::new()), |folder| folder.all());
    let kept = kept.attempt(|| "what the agent keeps of its sources can't be read")?;
    let mut group = Group::look(&options.cluster, app)?;
    let known = rows(&mut group)?;
    let mut table = Table::new(&["name", "engine", "url", "state", "agent", "host group"]);
    let mut documents = Vec::new();
    for (name, row) in &known {
        let id = id_of(row)?;
        let facts = row.facts.clone().unwrap_or_default();
        let source = kept.get(&id).and_then(|kept| kept.as_ref().ok());
        let url = match kept.get(&id) {
            None => "(with its agent)",
            Some(Ok(source)) => source.facts.url.as_str(),
            Some(Err(_)) => "(broken)",
        };
        let (agent, host_group) = (hex::encode(&facts.agent), hex::encode(&facts.host_group));
        table.row([name.as_str(), &facts.engine, url, state(row), &agent, &host_group]);
        documents.push(document(name, id, source, Some(&facts)));
    }
    if table.is_empty() {
        app.output.say("No sources yet. Register one: strongroom source add NAME URL --agent DIR");
    } else {
        app.output.table(&table);
    }
    for error in kept.values().filter_map(|kept| kept.as_ref().err()) {
        app.output.warn(format!("{}. {}", chain_of(error), error.code().remedy()));
    }
    app.output.documents(Schema::Source, &documents);
    Ok(Exit::Done)
}

const fn state(row: &SourceRow) -> &'static str {
    match (row.is_disabled, row.is_paused) {
        (true, _) => "disabled",
        (false, true) => "paused",
        (false, false) => "active",
    }
}

/// Retires a source.
pub(super) fn rm(options: &SourceRm, app: &App) -> Result<Exit, Failure> {
    let name = options.name.as_str();
    let folder = keeper(&options.keeper, &options.cluster, app)?;
    let kept = folder.as_ref().map_or(Ok(None), |folder| kept_as(folder, name))?;
    let mut group = Group::open(&options.cluster, app)?;
    let row = rows(&mut group)?.remove(name);
    let id = match (&row, &kept) {
        (Some(row), _) => id_of(row)?,
        // Retired without this folder, or never registered to its end.
        (None, Some(kept)) => kept.facts.id,
        (None, None) => {
            return Err(Failure::new(Code::NotFound, format!("there is no source {name}"))
                .advise("List the sources: strongroom source ls"));
        }
    };
    let kept = kept.filter(|kept| kept.facts.id == id);
    let what = format!("the snapshots of {name} are not known");
    let snapshots = group.list_of(Listing::Snapshots, &id.to_string(), &what)?.len() as u64;
    let stay = text::plural(snapshots, "snapshot stays", "snapshots stay");
    app.output.say(format!("Forget the source {name}. No run of it starts any more; {stay} in the depots."));
    if kept.is_none() {
        app.output.say("What its agent keeps of it stays there: name the folder with --agent DIR to remove it, too.");
    }
    if !options.plan {
        if !options.yes {
            confirm::confirm(&format!("Forget {name}?"), "the source would be forgotten", "nothing was forgotten")?;
        }
        if row.is_some() {
            let retire = Command::RetireSource(RetireSource { source: id.0.to_vec() });
            group.execute(retire, &format!("the source {name} was not forgotten"))?;
        }
        if let (Some(folder), Some(_)) = (&folder, &kept) {
            forget(folder, id)?;
        }
        app.output.result(format!("Forgot the source {name}. Its name is free."));
    }
    let url = kept.as_ref().map(|kept| kept.facts.url.as_str());
    app.output.document(Schema::SourceRemoval, &Removal { source: name, id, url, removed: !options.plan, snapshots });
    Ok(Exit::Done)
}

fn document(name: &str, id: SourceId, kept: Option<&RegisteredSource>, facts: Option<&WireFacts>) -> SourceDocument {
    let registered = facts.map(|facts| Registered {
        engine: facts.engine.clone(),
        agent: hex::encode(&facts.agent),
        domain: hex::encode(&facts.domain),
        host_group: hex::encode(&facts.host_group),
    });
    let facts = kept.map(|kept| &kept.facts);
    SourceDocument {
        source: name.to_owned(),
        id,
        url: facts.map(|facts| facts.url.clone()),
        profile: facts.map(|facts| facts.profile.clone()),
        added: facts.map(|facts| facts.added.to_rfc3339()),
        registered,
        broken: None,
    }
}

/// The sources that the group knows, by name.
fn rows(group: &mut Group) -> Result<BTreeMap<String, SourceRow>, Failure> {
    let rows = group.list(Listing::Sources, "the sources are not known")?;
    let named = rows.into_iter().filter_map(|row| match row {
        Row::Source(it) => Some((it.facts.as_ref()?.name.clone(), it)),
        _ => None,
    });
    Ok(named.collect())
}

fn id_of(row: &SourceRow) -> Result<SourceId, Failure> {
    row.source.parse().map_err(|_| Failure::new(Code::GroupRefused, "the group names a source in an odd way"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strongroom_core::time::WallTime;
    use strongroom_platform::disk::SimDisk;
    use strongroom_platform::rng::SimEntropy;

    use super::*;

    const URL: &str = "postgres://ann@db.example/crm";

    fn in_memory() -> AgentFolder {
        let identity = format!("spiffe://acme.example/here/agent/{}", "0a".repeat(16)).parse().unwrap();
        AgentFolder::on(Arc::new(SimDisk::from_seed(1)), identity, Arc::new(SimEntropy::from_seed(1)))
    }

    fn source(number: u8, url: &str) -> RegisteredSource {
        let (id, profile) = (SourceId([number; 16]), profiles::AUTO.to_owned());
        let facts = SourceFacts { id, url: sources::shown(url), profile, added: WallTime(1), host_group: None };
        let secrets = SourceSecrets::generate(url, None, &SimEntropy::from_seed(number.into())).unwrap();
        RegisteredSource { name: "crm".into(), facts, secrets }
    }

    #[test]
    fn a_registration_that_broke_off_goes_on_with_its_id_and_keys() {
        let (folder, none) = (in_memory(), BTreeMap::new());
        assert!(begun(&folder, &none, &source(1, URL)).unwrap().is_none());
        folder.keep(&source(1, URL)).unwrap();
        let found = begun(&folder, &none, &source(2, URL)).unwrap().unwrap();
        let key =
            |source: &RegisteredSource| source.secrets.signer(PROFILE).unwrap().verifying_key().as_bytes().to_vec();
        assert_eq!((found.facts.id, key(&found)), (SourceId([1; 16]), key(&source(1, URL))));
        folder.forget(found.facts.id).unwrap();
        assert!(begun(&folder, &none, &source(2, URL)).unwrap().is_none());
    }

    #[test]
    fn a_name_that_is_taken_on_either_side_is_refused() {
        let (folder, none) = (in_memory(), BTreeMap::new());
        let known = BTreeMap::from([("crm".to_owned(), SourceRow::default())]);
        let refused = begun(&folder, &known, &source(1, URL)).err().unwrap();
        assert_eq!(refused.code(), Code::Usage);
        folder.keep(&source(1, "postgres://ann@db.example/other")).unwrap();
        let refused = begun(&folder, &none, &source(2, URL)).err().unwrap();
        assert!(refused.to_string().contains("another source crm"), "{refused}");
    }
}
