//! Plans the destinations of the cluster and the recipients of sources.

use std::collections::BTreeSet;
use std::path::PathBuf;

use strongroom_model::failure::Failure;
use strongroom_notify::Destination;
use strongroom_notify::configure::{Setting, require_source};
use strongroom_notify::routes::{CLUSTER, CONSOLE, RouteChange, Routes};
use strongroom_notify::settings::Target;
use strongroom_operations::Client;
use strongroom_operations::installation::secret::vault_url;
use strongroom_operations::installation::stored_policy::KeyChange;

use crate::changes::Plan;
use crate::execute::Action;
use crate::file::{File, Texts};

/// Plans the changes, if this host is one that sends notifications.
pub(super) fn plan(client: &Client, file: &File, prune: bool, plan: &mut Plan) -> Result<(), Failure> {
    let (entry, before) = (file.document.notifications.as_ref(), Routes::of_host(client)?);
    if !client.installation().defaults.has_coordinator() && !before.is_configured() {
        let next =
            "notifications: apply this file on a coordinator host too, or use `strongroom notify set` and `notify run`";
        plan.waiting.extend(entry.filter(|_| !plan.host_only).map(|_| next.to_owned()));
        return Ok(());
    }
    for name in entry.iter().flat_map(|it| it.sources.keys()) {
        if !file.document.sources.contains_key(name) && !before.sources().any(|it| it == name) {
            require_source(client, name).map_err(|failure| file.at(&["notifications", "sources", name], failure))?;
        }
    }
    let mut changes = Vec::new();
    for change in wanted(file, &before)? {
        let (targets, destination) = (before.targets(&change.scope), change.destination);
        let label = match change.scope.as_str() {
            CLUSTER => destination.label().to_owned(),
            CONSOLE => "console's address".to_owned(),
            source => format!("{} of source {source}", destination.key()),
        };
        let current = targets.get(destination);
        let action = match (current, &change.target) {
            (None, None) => continue,
            (Some(current), Some(wanted)) if current.is_same(wanted) => continue,
            (Some(_), None) if !prune => {
                plan.kept.push(format!("the {label}"));
                continue;
            }
            (Some(_), None) => "remove",
            (Some(_), Some(_)) => "change",
            (None, Some(_)) => "create",
        };
        plan.push(action, label, target_changes(destination, current, change.target.as_ref()));
        changes.push(change);
    }
    if !changes.is_empty() {
        before.changed(&changes, client.clock.wall()).map_err(|failure| file.at(&["notifications"], failure))?;
        plan.actions.push(Action::Notifications(changes));
    }
    Ok(())
}

/// The file's value for each destination that it or the host may have.
fn wanted(file: &File, before: &Routes) -> Result<Vec<RouteChange>, Failure> {
    let (mut entry, mut wanted) = (file.document.notifications.clone().unwrap_or_default(), Vec::new());
    let mut add = |scope: &str, destination: Destination, url: Option<String>, path: Option<PathBuf>| {
        let path = path.map(|it| if vault_url(&it).is_some() { it } else { file.resolve(&it) });
        let key = if url.is_some() { destination.key().to_owned() } else { destination.file_key() };
        let setting = Setting { destination, url: url.as_deref(), file: path.as_deref() };
        let target = if scope == CLUSTER {
            Target::updated(None, setting).map_err(|it| file.at(&["notifications", &key], it))
        } else {
            Target::updated_for_source(None, setting)
                .map_err(|it| file.at(&["notifications", "sources", scope, &key], it))
        };
        target.map(|target| wanted.push(RouteChange { scope: scope.to_owned(), destination, target }))
    };
    for destination in Destination::ALL {
        let (url, path) = entry.keys(destination);
        add(CLUSTER, destination, url.take(), path.and_then(Option::take))?;
    }
    for source in entry.sources.keys().map(String::as_str).chain(before.sources()).collect::<BTreeSet<_>>() {
        let own = entry.sources.get(source).cloned().unwrap_or_default();
        let addresses = own.email.map(|it| match it {
            Texts::One(text) => text,
            Texts::Many(texts) => texts.join(","),
        });
        add(source, Destination::Webhook, own.webhook, own.webhook_file)?;
        add(source, Destination::Email, addresses, None)?;
    }
    let console = strongroom_notify::console::change(entry.console_url.as_deref().unwrap_or("none"));
    wanted.push(console.map_err(|it| file.at(&["notifications", "console_url"], it))?);
    Ok(wanted)
}

/// What differs between two targets, without their secrets.
fn target_changes(destination: Destination, before: Option<&Target>, after: Option<&Target>) -> Vec<KeyChange> {
    let mut changes = Vec::new();
    if before.map(|it| &it.url) != after.map(|it| &it.url) {
        let [before, after] = [before, after].map(|it| it.map_or_else(|| "-".to_owned(), |it| it.shown(destination)));
        changes.push(KeyChange { key: "url".to_owned(), before, after });
    }
    let [before, after] = [before, after].map(|target| target.and_then(|it| it.secret.as_ref()));
    if before != after {
        let (before, after) = (before.map_or("-", |_| "(old)").to_owned(), after.map_or("-", |_| "(new)").to_owned());
        changes.push(KeyChange { key: destination.secret_name().to_owned(), before, after });
    }
    changes
}
