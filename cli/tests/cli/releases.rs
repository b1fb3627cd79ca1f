//! Compatibility with earlier releases: their installations still work, and their names still exist.
//!
//! Each directory of `cli/tests/releases` was recorded from one release by `scripts/freeze_release`.

mod console;
mod controls;
mod fixture;
pub(crate) mod golden;
mod history;
mod installations;
mod interface;
mod protobuf;
mod rolling_upgrade;
mod room_upgrade;
mod sources;
pub(crate) mod version;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The directory of each recorded release.
fn releases() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(repository("cli/tests/releases")).unwrap();
    let releases: Vec<_> = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty());
    releases
}

/// The releases that have an installation which the first one lacks.
fn releases_with(installation: &str) -> Vec<PathBuf> {
    let mut releases = releases();
    releases.retain(|release| release.join(format!("{installation}.json")).exists());
    assert!(!releases.is_empty(), "no release has the installation {installation}");
    releases
}

/// Whether a release is one of the first two, which had neither guards nor key epochs.
fn predates_governance(release: &Path) -> bool {
    ["ad29df1", "6ac7e277"].iter().any(|commit| release.ends_with(commit))
}

/// One part of the interface, from each release that has it.
fn recorded(part: &str) -> Vec<Value> {
    let parts = releases().into_iter().map(|release| read_json(&release.join("interface.json"))[part].take());
    let parts: Vec<_> = parts.filter(|part| !part.is_null()).collect();
    assert!(!parts.is_empty(), "no release has recorded its {part}");
    parts
}

/// A path from the root of the repository.
fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn read_json(path: &Path) -> Value {
    let content = std::fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_slice(&content).unwrap()
}

/// The items of a JSON array of strings.
fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().unwrap().iter().map(|item| item.as_str().unwrap())
}

/// Fails with every recorded name that no longer exists.
#[track_caller]
fn assert_kept<'a>(what: &str, recorded: impl IntoIterator<Item = &'a str>, current: &BTreeSet<String>) {
    let recorded: Vec<&str> = recorded.into_iter().collect();
    assert!(!recorded.is_empty(), "{what}: nothing was recorded");
    let missing: Vec<_> = recorded.into_iter().filter(|name| !current.contains(*name)).collect();
    assert!(missing.is_empty(), "{what}: released names are missing; keep them beside their successors: {missing:#?}");
}
