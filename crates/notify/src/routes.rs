//! The destinations of the cluster and of single sources, with the revisions by which hosts merge them.
//!
//! Each destination has its own revision, and the highest wins. One from an older release or a join token has revision 0:
//! it fills a gap on another host, and replaces nothing.

use std::collections::BTreeMap;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::file_lock;

use crate::settings::{self, DIRECTORY, Target, Targets, stored_file};
use crate::{Destination, email};

const ROUTES: &str = "notifications/routes.json";
/// The scope of the destinations that get all events. Any other scope is a source's name.
pub const CLUSTER: &str = "";
/// The scope whose one entry is the console's address. No source can have this name, and nothing is sent there.
pub const CONSOLE: &str = "@console";

/// A new value for one destination.
#[derive(Clone)]
pub struct RouteChange {
    /// [`CLUSTER`], or a source's name.
    pub scope: String,
    /// The destination.
    pub destination: Destination,
    /// Its settings; `None` removes it.
    pub target: Option<Target>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Route {
    revision: u64,
    /// A removal is kept, so that a host that missed it does not bring the destination back.
    target: Option<Target>,
}

impl Route {
    fn value(&self) -> Option<(&str, Option<&str>)> {
        self.target.as_ref().map(|it| (it.url.as_str(), it.secret.as_deref()))
    }
}

/// All destinations, by scope.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes(BTreeMap<String, BTreeMap<Destination, Route>>);

/// The file with the URL of a source's webhook, relative to the host's directory.
pub fn source_webhook_file(source: &str) -> String {
    format!("{DIRECTORY}/webhook.{}.url", utf8_percent_encode(source, NON_ALPHANUMERIC))
}

impl Routes {
    /// Those of this host.
    pub fn of_host(client: &Client) -> Result<Self, Failure> {
        let what = || "can't read the notification settings";
        let Some(home) = settings::home(client).attempt(what)? else { return Ok(Self::default()) };
        let json = home.read_if_there(ROUTES).attempt(what)?;
        let mut routes: Self =
            json.map_or_else(|| Ok(Self::default()), |it| serde_json::from_str(&it)).map_err(|error| {
                Failure::new(Code::NotificationFailed, format!("{ROUTES} is corrupt at column {}", error.column()))
                    .advise("Delete that file. Without other coordinator hosts, set the recipients of sources again.")
            })?;
        // An older release and `join` write only the destinations' own files.
        let targets = Targets::of_host(client)?;
        for destination in Destination::ALL {
            let stored = Route { revision: 0, target: targets.get(destination).cloned() };
            if routes.get(CLUSTER, destination).and_then(Route::value) != stored.value() {
                *routes.entry(CLUSTER, destination) = stored;
            }
        }
        Ok(routes)
    }

    fn get(&self, scope: &str, destination: Destination) -> Option<&Route> {
        self.0.get(scope)?.get(&destination)
    }

    fn entry(&mut self, scope: &str, destination: Destination) -> &mut Route {
        self.0.entry(scope.to_owned()).or_default().entry(destination).or_default()
    }

    fn all(&self) -> impl Iterator<Item = (&str, Destination, &Route)> {
        self.0.iter().flat_map(|(scope, routes)| routes.iter().map(move |(to, route)| (scope.as_str(), *to, route)))
    }

    /// The destinations of a scope, as they were set.
    pub fn targets(&self, scope: &str) -> Targets {
        let mut targets = Targets::default();
        for (destination, route) in self.0.get(scope).into_iter().flatten() {
            targets.set(*destination, route.target.clone());
        }
        targets
    }

    /// The same, with a source's mail addresses joined to the cluster's mail server.
    pub(super) fn resolved(&self, scope: &str) -> Targets {
        let mut targets = self.targets(scope);
        if let Some(list) = targets.get(Destination::Email).filter(|_| scope != CLUSTER) {
            let server = self.targets(CLUSTER).get(Destination::Email).and_then(|it| email::readdress(it, &list.url));
            targets.set(Destination::Email, server);
        }
        targets
    }

    /// The sources that have their own recipients.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.0
            .keys()
            .map(String::as_str)
            .filter(|scope| ![CLUSTER, CONSOLE].contains(scope) && self.targets(scope).is_configured())
    }

    /// Whether any destination is set.
    pub fn is_configured(&self) -> bool {
        self.all().any(|(scope, _, route)| scope != CONSOLE && route.target.is_some())
    }

    /// The address of the console that notifications link to.
    pub fn console(&self) -> Option<&str> {
        self.0.get(CONSOLE)?.values().find_map(Route::value).map(|(url, _)| url)
    }

    /// A number that is equal on hosts that have received the same changes.
    pub(super) fn version(&self) -> u64 {
        self.all().fold(0, |sum, (.., route)| sum.wrapping_add(route.revision))
    }

    /// The routes after some changes. Each supersedes the revision that this host knows, whatever its clock shows.
    pub fn changed(mut self, changes: &[RouteChange], now: WallTime) -> Result<Self, Failure> {
        for change in changes {
            let route = self.entry(&change.scope, change.destination);
            let revision = route.revision.saturating_add(1).max(now.0.unsigned_abs());
            *route = Route { revision, target: change.target.clone() };
        }
        let has_mail = |scope: &str| self.targets(scope).get(Destination::Email).is_some();
        if let Some(source) = self.sources().find(|it| has_mail(it) && !has_mail(CLUSTER)) {
            let what = format!("source {source} would have mail recipients, but no mail server");
            let next = format!(
                "Set one with `strongroom notify set --email URL`, or run: strongroom notify set --source {source} --email none"
            );
            return Err(Failure::new(Code::Usage, what).advise(next));
        }
        Ok(self)
    }

    /// The routes with the newer ones of another host.
    pub(super) fn merged(mut self, other: &Self) -> Self {
        for (scope, destination, theirs) in other.all() {
            let is_newer =
                |own: &Route| theirs.revision > 0 && (theirs.revision, theirs.value()) > (own.revision, own.value());
            if self.get(scope, destination).is_none_or(is_newer) {
                // The secret's original file is on the other host.
                let target = theirs.target.clone().map(|it| Target { file: None, ..it });
                *self.entry(scope, destination) = Route { revision: theirs.revision, target };
            }
        }
        self
    }

    /// Saves a copy of each destination that only this host may have had, and that `after` replaces.
    pub(super) fn keep_replaced(&self, after: &Self, home: &Home) -> Result<(), Failure> {
        for (scope, destination, route) in self.all().filter(|(.., route)| route.revision == 0) {
            let is_replaced = after.get(scope, destination).and_then(Route::value) != route.value();
            if let Some(target) = route.target.as_ref().filter(|_| is_replaced) {
                let copy = format!("{}.replaced", stored_file(destination));
                home.write(&copy, &target.stored(destination)).attempt(|| "can't save the notification settings")?;
                tracing::warn!(copy, "the cluster's setting replaces this host's {}", destination.label());
            }
        }
        Ok(())
    }

    /// Changes this host's routes, under a lock that commands and the monitor share.
    pub(super) fn update(
        client: &Client,
        change: impl FnOnce(Self, &Home) -> Result<Self, Failure>,
    ) -> Result<Self, Failure> {
        let what = || "can't save the notification settings";
        let home = Home::create(&client.room_path()?).attempt(what)?;
        let directory = Home::create(&home.path().join(DIRECTORY)).attempt(what)?;
        let _lock = file_lock::wait_for(&directory.path().join("routes.lock"))?;
        let before = Self::of_host(client)?;
        let after = change(before.clone(), &home)?;
        after.targets(CLUSTER).save(client)?;
        for (scope, destination, route) in after.all() {
            if scope != CLUSTER && destination == Destination::Webhook && before.get(scope, destination) != Some(route)
            {
                home.write(&source_webhook_file(scope), route.value().map_or("", |(url, _)| url)).attempt(what)?;
            }
        }
        home.write(ROUTES, &serde_json::to_string(&after).attempt(what)?).attempt(what)?;
        Ok(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(routes: &Routes, destination: Destination, url: Option<&str>, now: i64) -> Routes {
        let change = RouteChange { scope: CLUSTER.into(), destination, target: url.map(Target::at) };
        routes.clone().changed(&[change], WallTime(now)).unwrap()
    }

    #[test]
    fn concurrent_changes_merge_and_a_removal_wins_despite_a_slow_clock() {
        let first = set(&Routes::default(), Destination::Webhook, Some("a"), 100);
        let (berlin, paris) =
            (set(&first, Destination::Webhook, None, 5), set(&first, Destination::Syslog, Some("b"), 200));
        let merged = berlin.clone().merged(&paris);
        assert!(merged == paris.merged(&berlin));
        let targets = merged.targets(CLUSTER);
        assert!(targets.get(Destination::Webhook).is_none() && targets.get(Destination::Syslog).is_some());
    }

    #[test]
    fn settings_of_an_older_release_fill_gaps_and_replace_nothing() {
        let [berlin, paris] = ["a", "b"].map(|url| {
            let mut routes = Routes::default();
            routes.entry(CLUSTER, Destination::Webhook).target = Some(Target::at(url));
            routes
        });
        assert!(berlin.clone().merged(&paris) == berlin && paris.clone().merged(&berlin) == paris);
        assert!(Routes::default().merged(&berlin) == berlin);
        let set_again = set(&berlin, Destination::Webhook, Some("a"), 1);
        assert!(paris.merged(&set_again) == set_again);
    }
}
