//! Every program names its release, commit and feature level.

use std::path::Path;
use std::process::Command;

use strongroom_core::features::FeatureLevel;

use crate::harness::{Place, Ran};
use crate::up::{Running, wait_for};

const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// The version that hosts of this build report.
pub(crate) fn reported() -> String {
    Place::empty().json(&["version"])["commit"]
        .as_str()
        .map_or_else(|| NUMBER.to_owned(), |commit| format!("{NUMBER}+{commit}"))
}

#[test]
fn all_programs_print_the_same_version_commit_and_feature_level() {
    let (place, level) = (Place::empty(), FeatureLevel::SUPPORTED.0);
    let document = place.json(&["version"]);
    assert_eq!((&document["version"], &document["feature_level"]), (&NUMBER.into(), &level.into()));

    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.git");
    if repository.exists() {
        // HEAD may have moved since the build.
        let mut git = Command::new("git");
        git.arg("--git-dir").arg(repository).args(["cat-file", "commit", document["commit"].as_str().unwrap()]);
        Ran::from(git.output().unwrap()).done();
    }
    let commit = document["commit"].as_str().map_or_default(|commit| format!("commit {commit}, "));
    let expected = format!("{NUMBER} ({commit}feature level {level})\n");
    assert_eq!(place.run(&["version"]).done().out, format!("strongroom {expected}"));
    for name in ["strongroom", "strongroom-agent", "strongroom-depot", "strongroom-coordinator"] {
        let printed = Command::new(crate::harness::program(name)).arg("--version").output().unwrap();
        assert_eq!(Ran::from(printed).done().out, format!("{name} {expected}"));
    }
}

#[test]
fn status_shows_the_build_of_members_and_agents() {
    let place = Place::with_sample();
    let (_running, expected) = (Running::up(&place), reported());
    wait_for(&place, "the versions", || {
        let status = place.run(&["status", "--json"]).documents().remove(0);
        status["members"][0]["version"] == expected && status["agents"][0]["version"] == expected
    });
}
