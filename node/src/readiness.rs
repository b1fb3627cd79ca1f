//! Answers "could I recover now?": the weaknesses of a set-up in which nothing has failed yet.
//!
//! They are advice. They change no exit code and send no alert, and `status` and the console hide those that are dismissed.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_notify::routes::Routes;
use strongroom_operations::Client;
use strongroom_operations::govern::keys::listing;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::secret;
use strongroom_operations::installation::write_login;
use strongroom_operations::protect::status::model::{Overview, SourceSeen};

use crate::layout::{default_key, paths};
use crate::room::settings::Settings;
use crate::room::store::{Store, is_same_volume, is_url};
use crate::stores::{FurtherStore, own_room};

/// The kinds of advice.
pub const KINDS: [&str; 5] = [WRITE_LOGIN, SECOND_COPY, KEY_COPY, ALERTS, DRILL];
const WRITE_LOGIN: &str = "write-login";
/// The kind for a source that has no copy off this host.
pub const SECOND_COPY: &str = "second-copy";
const KEY_COPY: &str = "key-copy";
const ALERTS: &str = "alerts";
const DRILL: &str = "drill";

/// The age up to which a drill is recent: a month, and some days of delay.
const DRILL_AGE_MAX_US: i64 = 35 * 86_400 * 1_000_000;
/// The most sources that a message names.
const NAMES_MAX: usize = 3;

/// One weakness.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Advice {
    /// Its kind, which `status --dismiss` takes.
    #[schemars(extend("enum" = KINDS))]
    pub kind: &'static str,
    /// The sources that it affects; empty if it is about the host.
    pub sources: Vec<String>,
    /// What is weak.
    pub message: String,
    /// What to do.
    pub next: String,
}

/// The contents of [`paths::ADVICE`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Remembered {
    /// Each kind with a source; with an empty name if it is about the host.
    dismissed: BTreeSet<(String, String)>,
    has_key_copy: bool,
}

impl Remembered {
    fn read(root: &Path) -> Self {
        std::fs::read(root.join(paths::ADVICE)).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    }

    fn save(&self, root: &Path) -> Result<(), Failure> {
        let what = || "can't save the state of the advice";
        let json = serde_json::to_string(self).attempt(what)?;
        Home::open(root).and_then(|home| home.write(paths::ADVICE, &json)).attempt(what)
    }
}

/// Records that the room's key has a copy elsewhere.
pub fn note_key_copy(root: &Path) -> Result<(), Failure> {
    Remembered { has_key_copy: true, ..Remembered::read(root) }.save(root)
}

/// Records the client's key if it is a copy of the room's key file on another volume.
pub(crate) fn check_key_copy(client: &Client) -> Result<(), Failure> {
    let Some((root, copy)) = own_room(client).zip(client.location.key.as_deref()) else { return Ok(()) };
    let read = |path: &Path| std::fs::read(path).ok().map(zeroize::Zeroizing::new);
    let is_copy = copy.is_file() && read(copy).is_some_and(|bytes| Some(bytes) == read(&default_key(&root)));
    if is_copy && !is_same_volume(copy, &root) { note_key_copy(&root) } else { Ok(()) }
}

/// A kind of weakness, and the sources that have it; one empty name if the host has it.
type Weakness = (&'static str, Vec<String>);

fn weaknesses(client: &Client, overview: &Overview) -> Result<Vec<Weakness>, Failure> {
    let named = |sources: Vec<&SourceSeen>| sources.into_iter().map(|it| it.name.clone()).collect();
    let (root, live) = (own_room(client), overview.sources.iter().filter(|it| !it.imported));
    let (mut found, of_host) = (Vec::new(), |is_weak: bool| Vec::from_iter(is_weak.then(String::new)));
    if let Some(agent) = client.local_agent()? {
        let lacks_login = |it: &&SourceSeen| {
            agent.is_read_only(&it.name)
                && agent
                    .named(&it.name)
                    .ok()
                    .flatten()
                    .is_some_and(|it| matches!(write_login::stored(client, &agent, &it), Ok(None)))
        };
        found.push((WRITE_LOGIN, named(live.clone().filter(lacks_login).collect())));
    }
    if let Some(root) = &root {
        found.push((SECOND_COPY, named(without_remote_copy(client, root, overview)?)));
        found.push((KEY_COPY, of_host(!has_key_copy(client))));
    }
    if client.installation().defaults.has_coordinator() {
        found.push((ALERTS, of_host(!Routes::of_host(client)?.is_configured())));
    }
    let is_recent = |source: &SourceSeen| {
        source.drills.iter().any(|it| it.passed && overview.now.0.saturating_sub(it.time.0) <= DRILL_AGE_MAX_US)
    };
    found.push((DRILL, named(live.filter(|it| !is_recent(it)).collect())));
    found.retain(|(_, sources)| !sources.is_empty() && !overview.sources.is_empty());
    Ok(found)
}

/// The sources whose newest snapshot would be lost with the room's volume.
fn without_remote_copy<'a>(
    client: &Client,
    root: &Path,
    overview: &'a Overview,
) -> Result<Vec<&'a SourceSeen>, Failure> {
    let Some(settings) = Settings::of_room(root)? else { return Ok(Vec::new()) };
    // A directory that is not mounted now says nothing about its volume.
    let is_local = |location: &str| {
        !is_url(location)
            && Store::open(location).is_ok_and(|it| it.shares_volume(root) && matches!(it.owner(), Ok(Some(_))))
    };
    let further = FurtherStore::all(root).into_iter().filter(|it| is_local(&it.location)).map(|it| it.place.name);
    let own = settings.depot.as_deref().is_none_or(is_local).then(|| settings.depot_name().to_owned());
    let local: BTreeSet<String> = further.chain(own).collect();
    if overview.depots.iter().all(|it| local.contains(&it.name)) {
        return Ok(overview.sources.iter().collect());
    }
    let (mut coordinator, mut found) = (Coordinator::look(client)?, Vec::new());
    for source in overview.sources.iter().filter(|it| it.copies_reachable as usize <= local.len() && !local.is_empty())
    {
        // A policy that asks for such a copy has a finding while it is missing.
        let is_required = source.copies_required as usize > local.len();
        if !is_required
            && coordinator.newest_snapshot(&source.name)?.is_none_or(|it| it.places.iter().all(|it| local.contains(it)))
        {
            found.push(source);
        }
    }
    Ok(found)
}

/// The key file of the client's own room, unless the key is elsewhere.
pub fn key_file(client: &Client) -> Option<std::path::PathBuf> {
    Some(default_key(&own_room(client)?)).filter(|key| secret::provider_url(key).is_none() && key.is_file())
}

/// Whether a key would survive the loss of the room's volume, as far as this host knows.
pub fn has_key_copy(client: &Client) -> bool {
    let Some((root, key)) = own_room(client).zip(key_file(client)) else { return true };
    !is_same_volume(&key, &root)
        || Remembered::read(&root).has_key_copy
        || listing::list(client, None).is_ok_and(|domains| domains.iter().any(|it| it.keys.keys.len() > 1))
}

fn described(client: &Client, (kind, mut sources): Weakness) -> Advice {
    sources.retain(|it| !it.is_empty());
    let (first, shown) = (sources.first().map_or("", String::as_str), sources.get(..NAMES_MAX).unwrap_or(&sources));
    let more =
        if sources.len() > NAMES_MAX { format!(" and {} more", sources.len() - NAMES_MAX) } else { String::new() };
    let (names, root) = (format!("{}{more}", shown.join(", ")), own_room(client).unwrap_or_default());
    let (message, next) = match kind {
        WRITE_LOGIN => (
            format!("{names}: the login may only read, so a repair needs another one"),
            format!("Store one that may write: {}", write_login::set_command(first)),
        ),
        SECOND_COPY if FurtherStore::all(&root).iter().any(|it| !it.is_enrolled(&root)) => (
            format!("{names}: the only copy is on this host"),
            "The further store is filled once this host runs: strongroom up".to_owned(),
        ),
        SECOND_COPY if !FurtherStore::all(&root).is_empty() => (
            format!("{names}: every copy is on one volume of this host"),
            format!(
                "Add a store elsewhere with `depot add`, or if there is one, raise the copies: strongroom source set {first} --copies N"
            ),
        ),
        SECOND_COPY => (
            format!("{names}: the only copy is on this host"),
            "Add a bucket or a NAS, and raise the copies: strongroom depot add NAME PATH_OR_URL".to_owned(),
        ),
        KEY_COPY => (
            "the only key is on this host, beside the data; without it nothing can be restored".to_owned(),
            format!(
                "Copy {} to another machine or a USB stick, then check the copy: strongroom doctor --key COPY",
                text::quoted(&default_key(&root).display().to_string())
            ),
        ),
        ALERTS => (
            "nobody is notified when a backup fails".to_owned(),
            "Set a destination: strongroom notify set --webhook URL".to_owned(),
        ),
        _ if strongroom_drill::schedule::list(client).is_ok_and(|all| all.iter().any(|it| it.subject == first)) => (
            format!("{names}: no restore was tested in the last 35 days"),
            format!("Wait for the scheduled drill, or run it now: strongroom drill run {first}"),
        ),
        _ => (
            format!("{names}: no restore was tested in the last 35 days"),
            format!("Test one every week: strongroom source set {first} --drill weekly"),
        ),
    };
    Advice { kind, sources, message, next }
}

/// All weaknesses, also dismissed ones, with one item for each source.
pub(crate) fn by_source(client: &Client, overview: &Overview) -> Result<Vec<Advice>, Failure> {
    let each = |(kind, sources): Weakness| sources.into_iter().map(move |it| described(client, (kind, vec![it])));
    Ok(weaknesses(client, overview)?.into_iter().flat_map(each).collect())
}

/// The advice for the client's own room that is not dismissed. It connects to no source.
pub fn advice(client: &Client, overview: &Overview) -> Vec<Advice> {
    let Some(root) = own_room(client) else { return Vec::new() };
    let dismissed = Remembered::read(&root).dismissed;
    // The status stands without its advice.
    let mut found = weaknesses(client, overview).unwrap_or_default();
    for (kind, sources) in &mut found {
        sources.retain(|it| !dismissed.contains(&((*kind).to_owned(), it.clone())));
    }
    found.into_iter().filter(|(_, sources)| !sources.is_empty()).map(|it| described(client, it)).collect()
}

/// Hides a kind of advice for the host and its present sources. `doctor` still shows it.
pub fn dismiss(client: &Client, kind: &str) -> Result<(), Failure> {
    let root = own_room(client).ok_or_else(|| {
        Failure::new(Code::Usage, "only a room gives advice").advise("Run the command on its host, without --endpoint.")
    })?;
    if !KINDS.contains(&kind) {
        return Err(Failure::new(Code::Usage, format!("there is no advice {}", text::shown(kind)))
            .advise(format!("Give one of: {}.", KINDS.join(", "))));
    }
    let names = Coordinator::look(client)?.sources()?.into_keys().chain([String::new()]);
    let mut remembered = Remembered::read(&root);
    remembered.dismissed.extend(names.map(|name| (kind.to_owned(), name)));
    remembered.save(&root)
}
