//! Checks the dependencies between packages, and that `strongroom-core` uses no I/O, clocks or system randomness.
//!
//! The packages form layers, which `RANKS` lists in full. A package may depend only on lower layers. This outline
//! starts with the lowest layer; *roles* are the agent, the depot and the coordinator:
//!
//! ```text
//! core ◄── platform, proto ◄── host, connector ◄── model ◄── api ◄── connectors, backup ◄── repository
//!      ◄── operations ◄── services ◄── roles ◄── node ◄── client, console ◄── cli
//! ```
//!
//! As an exception, any package may have `strongroom-testkit` as a dev-dependency.

use std::collections::BTreeSet;
use std::process::Command;
use std::{env, io};

use serde_json::Value;
use thiserror::Error;

use super::source::{Finding, SourceFile};

/// The workspace's packages grouped into layers (ranks), lowest first. Every package must be listed here, and may
/// depend only on packages of a lower rank.
const RANKS: &[&[&str]] = &[
    &["strongroom-core", "strongroom-commit"],
    &[
        "strongroom-platform",
        "strongroom-proto",
        "strongroom-failover",
        "strongroom-retention",
        "strongroom-residency",
        "strongroom-access",
        "strongroom-masking",
        "strongroom-journal",
    ],
    &["strongroom-host", "strongroom-connector", "strongroom-sample"],
    &["strongroom-model"],
    &["strongroom-api"],
    &[CONNECTORS, "strongroom-backup", "strongroom-keys", "strongroom-simulator"],
    &["strongroom-connectors", "strongroom-repository", "strongroom-agent-state"],
    &["strongroom-operations"],
    &["strongroom-notify", "strongroom-report"],
    &["strongroom-drill", "strongroom-apply"],
    &["strongroom-depot", "strongroom-agent", "strongroom-coordinator"],
    &["strongroom-node"],
    &["strongroom-client"],
    &["strongroom-console"],
    &["strongroom"],
    &[TESTKIT],
    &["strongroom-chaos-tests", "strongroom-fuzz"],
];

/// The prefix of each connector's package.
const CONNECTORS: &str = "strongroom-connector-";

const TESTKIT: &str = "strongroom-testkit";

/// Packages that access sockets, files, clocks or the system's randomness.
const IMPURE_PACKAGES: &[&str] =
    &["tokio", "async-std", "mio", "socket2", "hyper", "quinn", "rustls", "getrandom", "rand", "rustix"];

/// The parts of the standard library that access the operating system. `clippy.toml` also bans reading the system
/// clocks.
const IMPURE_STD_ITEMS: &[&str] = &["std::net", "std::fs", "std::env", "std::process", "SystemTime", "Instant"];

/// A dependency of any kind from package `from` on package `to`. The function `features` reuses this type, with `to`
/// naming an enabled feature of `from`.
#[derive(Debug)]
pub(crate) struct Edge {
    from: String,
    to: String,
}

/// Why a Cargo query failed.
#[derive(Debug, Error)]
pub(crate) enum CargoError {
    #[error("cargo could not be started")]
    Start(#[source] io::Error),
    #[error("cargo failed: {0}")]
    Failed(String),
    #[error("cargo printed no JSON")]
    Json(#[source] serde_json::Error),
}

/// The dependencies between the packages of the workspace.
pub(crate) fn of_workspace() -> Result<Vec<Edge>, CargoError> {
    let printed = cargo(&["metadata", "--no-deps", "--format-version", "1", "--locked"])?;
    let metadata: Value = serde_json::from_str(&printed).map_err(CargoError::Json)?;
    Ok(edges(&metadata))
}

/// The direct and transitive dependencies of `package`, without dev and build dependencies.
pub(crate) fn below(package: &str) -> Result<Vec<Edge>, CargoError> {
    let format = ["--prefix", "none", "--format", "{p}"];
    let printed = cargo(&[&["tree", "--locked", "--edges", "normal", "--package", package], &format[..]].concat())?;
    let names = printed.lines().filter_map(|line| line.split_whitespace().next()).filter(|name| *name != package);
    Ok(names.map(|name| Edge { from: package.to_owned(), to: name.to_owned() }).collect())
}

/// The features that are enabled in each package when only `package` is built.
pub(crate) fn features(package: &str) -> Result<Vec<Edge>, CargoError> {
    let format = ["--prefix", "none", "--format", "{p}\t{f}"];
    let printed = cargo(&[&["tree", "--locked", "--edges", "normal", "--package", package], &format[..]].concat())?;
    let lines = printed.lines().filter_map(|line| line.split_once('\t'));
    let named = lines.filter_map(|(name, features)| Some((name.split_whitespace().next()?, features)));
    let edges = named.flat_map(|(name, features)| features.split(',').map(move |feature| (name, feature.trim())));
    Ok(edges.map(|(name, feature)| Edge { from: name.to_owned(), to: feature.to_owned() }).collect())
}

/// Finds third-party packages that are compiled twice, because their features differ between the test build and a build
/// of `strongroom` alone.
pub(crate) fn rebuilt_for_tests() -> Result<Vec<Finding>, CargoError> {
    let list = |scope: &[&str]| -> Result<BTreeSet<String>, CargoError> {
        let printed = cargo(&[&["tree", "--locked", "--prefix", "none", "--format", "{p} {f}"], scope].concat())?;
        let lines = printed.lines().filter(|line| !line.starts_with("strongroom"));
        Ok(lines.map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect())
    };
    let (program, tests) = (
        list(&["--package", "strongroom", "--edges", "normal,no-proc-macro"])?,
        list(&["--workspace", "--edges", "normal,dev,no-proc-macro"])?,
    );
    let remedy = "has different features in the tests: enable them in `[workspace.dependencies]`";
    Ok(program.difference(&tests).map(|it| Finding { place: it.clone(), remedy: remedy.to_owned() }).collect())
}

/// Finds packages that are built with the feature `mutants`, which adds deliberate defects for tests.
pub(crate) fn mutated(features: &[Edge]) -> Vec<Finding> {
    let found = features.iter().filter(|edge| edge.to.split(' ').any(|feature| feature == "mutants"));
    let remedy = "has the feature `mutants`: enable it only in test packages";
    found.map(|edge| Finding { place: edge.from.clone(), remedy: remedy.to_owned() }).collect()
}

/// Finds dependencies on a package in the same or a higher layer of `RANKS`, and dependencies that involve a package
/// missing from `RANKS`.
pub(crate) fn rank_violations(edges: &[Edge]) -> Vec<Finding> {
    let is_wrong = |edge: &&Edge| match (rank(&edge.from), rank(&edge.to)) {
        (Some(from), Some(to)) => to >= from,
        _ => true,
    };
    let remedy = |edge: &Edge| format!("must not depend on {}: move the shared code down, or use a trait", edge.to);
    edges.iter().filter(is_wrong).map(|edge| Finding { place: edge.from.clone(), remedy: remedy(edge) }).collect()
}

/// Finds libraries under `crates/` that depend on `node` or on a daemon package (agent, depot or coordinator). Also
/// finds daemon packages that depend on `strongroom-operations` or on a package higher in `RANKS`.
pub(crate) fn role_violations(edges: &[Edge], manifests: &[SourceFile]) -> Vec<Finding> {
    let is_role = |name: &str| rank(name) == rank("strongroom-agent");
    let is_library = |name: &str| {
        let manifest = format!("crates/{}/Cargo.toml", name.trim_start_matches("strongroom-"));
        name != TESTKIT && manifests.iter().any(|file| file.path == manifest)
    };
    let is_wrong = |edge: &&Edge| {
        (is_library(&edge.from) && (is_role(&edge.to) || edge.to == "strongroom-node"))
            || (is_role(&edge.from) && rank(&edge.to) >= rank("strongroom-operations"))
    };
    let finding = |edge: &Edge| Finding { place: edge.from.clone(), remedy: format!("must not depend on {}", edge.to) };
    edges.iter().filter(is_wrong).map(finding).collect()
}

/// Finds dependencies on packages that access the operating system.
pub(crate) fn impure(edges: &[Edge]) -> Vec<Finding> {
    let found = edges.iter().filter(|edge| IMPURE_PACKAGES.contains(&edge.to.as_str()));
    let remedy =
        |edge: &Edge| format!("is built with {}: put the call behind a trait that platform implements", edge.to);
    found.map(|edge| Finding { place: edge.from.clone(), remedy: remedy(edge) }).collect()
}

/// Finds lines in `strongroom-core` that access the operating system through the standard library.
pub(crate) fn impure_imports(files: &[SourceFile]) -> Vec<Finding> {
    let is_import =
        |line: &str| !line.trim_start().starts_with("//") && IMPURE_STD_ITEMS.iter().any(|it| line.contains(it));
    let core = files.iter().filter(|file| file.path.starts_with("crates/core/src/"));
    let lines = core.flat_map(|file| file.production_lines().map(move |line| (file, line)));
    let remedy = "the core must stay pure: have the caller supply this through a trait";
    lines.filter(|(_, (_, line))| is_import(line)).map(|(file, (number, _))| file.finding(number, remedy)).collect()
}

fn rank(package: &str) -> Option<usize> {
    let package = if package.starts_with(CONNECTORS) { CONNECTORS } else { package };
    RANKS.iter().position(|names| names.contains(&package))
}

fn edges(metadata: &Value) -> Vec<Edge> {
    let list = |value: &Value, field: &str| value.get(field).and_then(Value::as_array).cloned().unwrap_or_default();
    let name = |value: &Value| value.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
    let mut edges = Vec::new();
    for package in list(metadata, "packages") {
        // In `cargo metadata` output, only dependencies on workspace packages have a `path` and no `source`.
        for dependency in list(&package, "dependencies").iter().filter(|value| value.get("path").is_some()) {
            let is_dev = dependency.get("kind").is_some_and(|kind| kind == "dev");
            if !(is_dev && name(dependency) == TESTKIT) {
                edges.push(Edge { from: name(&package), to: name(dependency) });
            }
        }
    }
    edges
}

fn cargo(arguments: &[&str]) -> Result<String, CargoError> {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let ran = Command::new(program).args(arguments).current_dir(env!("CARGO_MANIFEST_DIR")).output();
    let output = ran.map_err(CargoError::Start)?;
    if !output.status.success() {
        return Err(CargoError::Failed(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Finds imports of the `raft` crate outside the coordinator's wrapper module. All code must go through the wrapper,
/// because its types enforce the order of calls that `raft` requires.
pub(crate) fn raft_outside_the_wrapper(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !file.path.starts_with("coordinator/src/raft")) {
        for (number, line) in file.production_lines() {
            if ["use raft::", "pub use raft::", "extern crate raft"].iter().any(|it| line.trim_start().starts_with(it))
            {
                findings.push(file.finding(number, "use the wrapper `crate::raft`, not the `raft` crate"));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::source::tests::{places, sample};

    fn edge(from: &str, to: &str) -> Edge {
        Edge { from: from.to_owned(), to: to.to_owned() }
    }

    #[test]
    fn a_dependency_upwards_or_sideways_is_found() {
        let edges = [
            edge("strongroom-core", "strongroom-platform"),
            edge("strongroom-depot", "strongroom-agent"),
            edge("strongroom-newcomer", "strongroom-core"),
            edge("strongroom", "strongroom-depot"),
        ];
        let found = rank_violations(&edges);
        assert_eq!(places(&found), ["strongroom-core", "strongroom-depot", "strongroom-newcomer"]);
    }

    #[test]
    fn the_testkit_is_allowed_as_a_dev_dependency_only() {
        let package = |name: &str, kind: Value| serde_json::json!({ "name": name, "dependencies": [{ "name": TESTKIT, "path": "testkit", "kind": kind }] });
        let packages = [package("strongroom-agent", "dev".into()), package("strongroom-depot", Value::Null)];
        let found = rank_violations(&edges(&serde_json::json!({ "packages": packages })));
        assert_eq!(places(&found), ["strongroom-depot"]);
    }

    #[test]
    fn forbidden_dependencies_of_libraries_and_roles_are_found() {
        let edges = [
            edge("strongroom-drill", "strongroom-node"),
            edge("strongroom-agent", "strongroom-notify"),
            edge("strongroom-node", "strongroom-agent"),
        ];
        let found = role_violations(&edges, &[sample("crates/drill/Cargo.toml", "")]);
        assert_eq!(places(&found), ["strongroom-drill", "strongroom-agent"]);
    }

    #[test]
    fn a_networking_dependency_of_the_core_is_found() {
        let edges = [edge("strongroom-core", "mio"), edge("strongroom-core", "blake3")];
        assert_eq!(places(&impure(&edges)), ["strongroom-core"]);
    }

    #[test]
    fn a_build_with_mutants_is_found() {
        let features = [edge("strongroom-platform", "mutants (*)"), edge("blake3", "std")];
        assert_eq!(places(&mutated(&features)), ["strongroom-platform"]);
        assert!(!mutated(&super::features("strongroom-chaos-tests").unwrap()).is_empty());
    }

    #[test]
    fn file_access_in_the_core_is_found() {
        let text = "//! No std::fs here.\nuse std::fs::File;\n#[cfg(test)]\nuse std::env;\n";
        let files = [sample("crates/core/src/a.rs", text), sample("crates/platform/src/a.rs", text)];
        assert_eq!(places(&impure_imports(&files)), ["crates/core/src/a.rs:2"]);
    }

    #[test]
    fn cargo_reports_the_dependencies_of_the_workspace() {
        let edges = of_workspace().unwrap();
        assert!(edges.iter().any(|edge| edge.from == "strongroom" && edge.to == "strongroom-core"));
        let below = below("strongroom-core").unwrap();
        assert!(below.iter().any(|edge| edge.to == "blake3"));
    }

    #[test]
    fn a_raft_import_outside_the_wrapper_is_found() {
        let files = [
            sample("coordinator/src/raft/group.rs", "use raft::RawNode;\n"),
            sample("coordinator/src/member.rs", "use crate::raft::Group;\nuse raft::RawNode;\n"),
        ];
        assert_eq!(places(&raft_outside_the_wrapper(&files)), ["coordinator/src/member.rs:2"]);
    }
}
