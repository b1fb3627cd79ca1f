//! The destinations of a host, with their secrets.
//!
//! Each is one file in `notifications/`, which only the owner can read. Its first line is the secret: the URL of a webhook
//! or a heartbeat, and otherwise the password or token, which the URL follows. So a secret is never paired with the URL
//! that another was meant for.

use std::collections::BTreeMap;
use std::path::Path;

use reqwest::Url;
use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;
use strongroom_host::{Home, HostError};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;

use crate::Destination;

const ORIGINS: &str = "notifications/settings.json";

/// The settings of one destination.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The destination's URL.
    pub url: String,
    /// The password or token.
    pub secret: Option<String>,
    /// The file that the secret, or a secret URL, was read from.
    pub file: Option<String>,
}

impl Target {
    pub(super) fn at(url: &str) -> Self {
        Self { url: url.trim().to_owned(), secret: None, file: None }
    }

    /// The server, the user and the token endpoint, for which a secret stays valid.
    pub(crate) fn login(&self) -> Option<String> {
        let url = Url::parse(&self.url).ok()?;
        let (_, token_url) = url.query_pairs().find(|(name, _)| name == "token_url").unwrap_or_default();
        Some(format!("{}://{} {token_url}", url.scheme(), url.authority()))
    }

    /// Its scheme, host and port, or the path of its socket.
    pub(super) fn server(&self, destination: Destination) -> String {
        let Ok(url) = Url::parse(&self.url) else { return String::new() };
        let port = url.port().map_or_default(|port| format!(":{port}"));
        let rest = if destination.has_secret_url() { "/…" } else { "" };
        format!("{}://{}{port}{rest}", url.scheme(), url.host_str().unwrap_or(url.path()))
    }

    /// As much of its URL as is not secret.
    pub fn shown(&self, destination: Destination) -> String {
        if destination.has_secret_url() { self.server(destination) } else { self.url.clone() }
    }

    /// Whether it has the same URL and secret as another, wherever each came from.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.url, &self.secret) == (&other.url, &other.secret)
    }

    pub(super) fn stored(&self, destination: Destination) -> String {
        if destination.has_secret_url() {
            self.url.clone()
        } else {
            format!("{}\n{}\n", self.secret.as_deref().unwrap_or_default(), self.url)
        }
    }

    fn of_stored(destination: Destination, text: &str, file: Option<String>) -> Option<Self> {
        let (secret, url) = if destination.has_secret_url() { ("", text) } else { text.split_once('\n')? };
        let secret = Some(secret.to_owned()).filter(|secret| !secret.is_empty());
        Some(Self { secret, file, ..Self::at(url) }).filter(|target| !target.url.is_empty())
    }
}

/// The destinations that are set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Targets(BTreeMap<Destination, Target>);

/// What is stored beside the destinations.
#[derive(Default, Serialize, Deserialize)]
struct Origins {
    /// When notifications were first set up. Earlier backups and restores are not announced.
    since: Option<WallTime>,
    /// The files that the secrets were read from, by their keys.
    #[serde(flatten)]
    files: BTreeMap<String, Option<String>>,
}

impl Origins {
    fn read(home: &Home) -> Result<Self, HostError> {
        Ok(home.read_if_there(ORIGINS)?.and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default())
    }
}

/// The file of a destination, relative to the host's directory.
pub fn stored_file(destination: Destination) -> String {
    format!("{DIRECTORY}/{}.{}", destination.key(), if destination.has_secret_url() { "url" } else { "login" })
}

/// The host's directory, if it has notification settings.
pub(super) fn home(client: &Client) -> Result<Option<Home>, HostError> {
    let path = client.location.room.as_deref().filter(|path| path.join(DIRECTORY).exists());
    path.map(Home::open).transpose()
}

/// When notifications were set up on this host.
pub(super) fn since(home: &Home) -> Option<WallTime> {
    Origins::read(home).ok()?.since
}

impl Targets {
    /// Those of this host.
    pub fn of_host(client: &Client) -> Result<Self, Failure> {
        let read = || -> Result<Self, HostError> {
            let mut targets = Self::default();
            let Some(home) = home(client)? else { return Ok(targets) };
            let mut origins = Origins::read(&home)?;
            for destination in Destination::ALL {
                let text = home.read_if_there(&stored_file(destination))?.unwrap_or_default();
                let file = origins.files.remove(&destination.file_key()).flatten();
                targets.set(destination, Target::of_stored(destination, &text, file));
            }
            Ok(targets)
        };
        read().attempt(|| "can't read the notification settings")
    }

    /// The target of a destination, if one is configured.
    pub fn get(&self, destination: Destination) -> Option<&Target> {
        self.0.get(&destination)
    }

    /// Sets or removes the target of a destination.
    pub fn set(&mut self, destination: Destination, target: Option<Target>) {
        match target {
            Some(target) => self.0.insert(destination, target),
            None => self.0.remove(&destination),
        };
    }

    /// Those that meet a condition.
    pub(super) fn only(&self, is_wanted: impl Fn(Destination) -> bool) -> Self {
        Self(self.0.clone().into_iter().filter(|(destination, _)| is_wanted(*destination)).collect())
    }

    /// Whether any destination is configured.
    pub fn is_configured(&self) -> bool {
        !self.0.is_empty()
    }

    /// Makes them this host's, without a revision: any change made in the cluster replaces them.
    pub fn save(&self, client: &Client) -> Result<(), Failure> {
        let (path, what) = (client.room_path()?, || "can't save the notification settings");
        let home = Home::create(&path).attempt(what)?;
        // A token may carry the path of a file on another host.
        let file = |destination| self.get(destination)?.file.clone().filter(|file| Path::new(file).exists());
        let since = since(&home).or_else(|| Some(client.clock.wall()));
        let origins = Origins { since, files: Destination::ALL.map(|it| (it.file_key(), file(it))).into() };
        home.write(ORIGINS, &serde_json::to_string(&origins).attempt(what)?).attempt(what)?;
        for destination in Destination::ALL {
            let (name, target) = (stored_file(destination), self.get(destination));
            let text = target.map_or_default(|target| target.stored(destination));
            if home.read_if_there(&name).ok().map(Option::unwrap_or_default).as_ref() != Some(&text) {
                home.write(&name, &text).attempt(what)?;
            }
        }
        Ok(())
    }
}

/// The directory of the settings and the state, within a room or a host's directory.
pub const DIRECTORY: &str = "notifications";
