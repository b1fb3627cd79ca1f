//! The webhook and heartbeat URLs of a host.
//!
//! Such a URL is a credential. It is copied to `notifications/NAME.url`, which only the owner can read, and is shown
//! without its path.

use std::path::Path;

use reqwest::Url;
use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_host::{Home, HostError};

use super::{DIRECTORY, Setting};
use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::secret::first_line_of_file;

const ORIGINS: &str = "notifications/settings.json";

/// One URL.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(super) url: String,
    /// The file that it was read from.
    pub(crate) file: Option<String>,
}

impl Target {
    /// The target after a change. `name` is that of the setting.
    pub(crate) fn updated(name: &str, current: Option<&Self>, setting: Setting<'_>) -> Result<Option<Self>, Failure> {
        let (url, file) = match setting {
            Setting::Unchanged => return Ok(current.cloned()),
            Setting::Url("none") => return Ok(None),
            Setting::Url(url) => (url.trim().to_owned(), None),
            Setting::File(file) => {
                let path = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
                (first_line_of_file(file)?.trim().to_owned(), Some(path.display().to_string()))
            }
        };
        if !Url::parse(&url).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
            let failure = Failure::new(Code::Usage, format!("the {name} is not an HTTP URL"));
            return Err(failure.advise("Give a URL that starts with https:// or http://."));
        }
        Ok(Some(Self { url, file }))
    }

    /// Its scheme, host and port.
    pub(crate) fn shown(&self) -> String {
        Url::parse(&self.url).map(|url| format!("{}/…", url.origin().ascii_serialization())).unwrap_or_default()
    }

    /// Whether it has the same URL as another, wherever each came from.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.url == other.url
    }
}

/// Both URLs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Targets {
    pub(crate) webhook: Option<Target>,
    pub(crate) heartbeat: Option<Target>,
}

/// What is stored beside the URLs.
#[derive(Default, Serialize, Deserialize)]
struct Origins {
    /// When notifications were first set up. Earlier restores are not announced.
    since: Option<WallTime>,
    webhook_file: Option<String>,
    heartbeat_file: Option<String>,
}

impl Origins {
    fn read(home: &Home) -> Result<Self, HostError> {
        Ok(home.read_if_there(ORIGINS)?.and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default())
    }
}

/// The file of a URL, relative to the host's directory.
pub(crate) fn url_file(name: &str) -> String {
    format!("{DIRECTORY}/{name}.url")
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
    pub(crate) fn of_host(client: &Client) -> Result<Self, Failure> {
        let read = || -> Result<Self, HostError> {
            let Some(home) = home(client)? else { return Ok(Self::default()) };
            let origins = Origins::read(&home)?;
            let target = |name, file| {
                let url = home.read_if_there(&url_file(name))?.map(|url| url.trim().to_owned());
                Ok::<_, HostError>(url.filter(|url| !url.is_empty()).map(|url| Target { url, file }))
            };
            Ok(Self {
                webhook: target("webhook", origins.webhook_file)?,
                heartbeat: target("heartbeat", origins.heartbeat_file)?,
            })
        };
        read().attempt(|| "can't read the notification settings")
    }

    pub(crate) const fn is_configured(&self) -> bool {
        self.webhook.is_some() || self.heartbeat.is_some()
    }

    /// Makes them this host's.
    pub(crate) fn save(&self, client: &Client) -> Result<(), Failure> {
        let (path, what) = (client.room_path()?, || "can't save the notification settings");
        let home = Home::create(&path).attempt(what)?;
        // A token may carry the path of a file on another host.
        let file = |target: &Option<Target>| target.as_ref()?.file.clone().filter(|file| Path::new(file).exists());
        let since = since(&home).or_else(|| Some(client.clock.wall()));
        let origins = Origins { since, webhook_file: file(&self.webhook), heartbeat_file: file(&self.heartbeat) };
        home.write(ORIGINS, &serde_json::to_string(&origins).attempt(what)?).attempt(what)?;
        for (name, target) in [("webhook", &self.webhook), ("heartbeat", &self.heartbeat)] {
            home.write(&url_file(name), target.as_ref().map_or("", |target| &target.url)).attempt(what)?;
        }
        Ok(())
    }
}
