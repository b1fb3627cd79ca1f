//! Writes the `rescue` command for a restore that failed because the cluster has no quorum.

use std::path::{Path, PathBuf};

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text::quoted;

use super::Destination;
use crate::Client;

/// Where the package's stand-alone depot keeps its data.
const PACKAGED_DEPOT: &str = "/var/lib/strongroom-depot";

/// The restore that was tried.
pub struct Attempted<'a> {
    /// The snapshot's selector.
    pub snapshot: &'a str,
    /// The target of a full restore; `None` for records, which `rescue` can't write into a live database.
    pub to: Option<Destination<'a>>,
    /// Further words of the command line that `rescue` takes too.
    pub options: Vec<String>,
}

/// Adds the command to the advice of a failure, if that is the lack of a quorum.
pub fn advise(client: &Client, failure: Failure, restore: &Attempted<'_>) -> Failure {
    if !matches!(failure.code(), Code::NoLeader | Code::GroupUnknown) {
        return failure;
    }
    let defaults = client.installation().defaults.clone();
    let key = client.key_path().or(defaults.rescue_key);
    let packaged = || Some(PathBuf::from(PACKAGED_DEPOT)).filter(|it| it.is_dir());
    let depot = defaults.rescue_depot.or_else(packaged);
    let path = |path: Option<&Path>, placeholder: &str| {
        path.map_or_else(|| placeholder.to_owned(), |it| quoted(&it.to_string_lossy()))
    };
    let target = restore.to.map_or_else(
        || "NEW_DATABASE_URL".to_owned(),
        |to| quoted(&to.shown(client).unwrap_or_else(|_| client.redact(to.url))),
    );
    let mut words = vec![format!(
        "strongroom rescue --depot {} --key {} --snapshot {} --to {target}",
        path(depot.as_deref(), "DEPOT_DIR"),
        path(key.as_deref(), "KEY_FILE"),
        quoted(restore.snapshot)
    )];
    let mut note = "";
    if let Some(to) = restore.to {
        words.extend(to.password_file.map(|file| format!("--password-file {}", path(Some(file), ""))));
        words.extend(restore.options.iter().map(|word| quoted(word)));
        if to.password_file.is_none()
            && to.login(client).is_ok_and(|it| it.password.is_some() || client.redact(&it.url) != *it.url)
        {
            note = " (add the target's password)";
        }
    }
    let place = if depot.is_some() { "from this host's depot" } else { "on a depot's host" };
    let next =
        format!("{} To restore the snapshot without the cluster, {place}{note}: {}", failure.next(), words.join(" "));
    failure.advise(next)
}
