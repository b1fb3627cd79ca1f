//! Tests how `scripts/check.sh` installs tools, resumes an incomplete run, and rotates through the shards of the slow
//! tests. A copy of the script runs with stubs, so nothing is built or installed.
#![expect(clippy::unwrap_used, reason = "a helper fails its test by panicking")]

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The programs that `scripts/check.sh` can run unstubbed in these tests.
const TOOLS: &str =
    "bash cat chmod cmp dirname env find git grep ln mkdir mktemp nproc readlink rm sed sort timeout tr wc";

/// Stub programs that mimic a Debian host on which installing packages succeeds, but downloading the package with the
/// SQL scripts fails.
const DEBIAN: [(&str, &str); 6] = [
    ("bin/cargo", "true"),
    ("bin/cc", "true"),
    ("bin/python3", "[[ $* == *version_info* ]]"),
    ("bin/apt-get", "[ $1 = update ]"),
    ("bin/sudo", "shift; \"$@\""),
    ("scripts/install-packages.sh", "true"),
];

/// A temporary copy of the project's check scripts, with stubs for the programs that the scripts start.
struct Checkout {
    root: PathBuf,
    _directory: tempfile::TempDir,
}

impl Checkout {
    /// Creates the checkout. Each element of `stubs` gives the path of a stub program and the shell command that the
    /// stub runs.
    fn new(stubs: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (root, repository) = (directory.path().join("clone"), Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
        for name in ["bin", "scripts"] {
            std::fs::create_dir_all(root.join(name)).unwrap();
        }
        for script in ["check", "ledger", "prerequisites", "servers"].map(|name| format!("scripts/{name}.sh")) {
            std::fs::copy(repository.join(&script), root.join(&script)).unwrap();
        }
        std::fs::copy(repository.join(".python-version"), root.join(".python-version")).unwrap();
        let search_path = std::env::var_os("PATH").unwrap();
        for tool in TOOLS.split(' ') {
            let found = std::env::split_paths(&search_path).map(|path| path.join(tool)).find(|path| path.is_file());
            symlink(found.unwrap(), root.join("bin").join(tool)).unwrap();
        }
        for (path, command) in stubs {
            drop(std::fs::remove_file(root.join(path)));
            std::fs::write(root.join(path), format!("#!/usr/bin/env bash\n{command}\n")).unwrap();
            std::fs::set_permissions(root.join(path), std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        assert!(Command::new("git").args(["init", "--quiet"]).current_dir(&root).status().unwrap().success());
        Self { root, _directory: directory }
    }

    /// Runs the script, and returns its exit code and its output. The home directory is the checkout's parent.
    fn run(&self, arguments: &str) -> (Option<i32>, String) {
        let mut script = Command::new(self.root.join("bin/bash"));
        script.arg(self.root.join("scripts/check.sh")).args(arguments.split(' ')).env_clear();
        let output = script.env("HOME", self.root.join("..")).env("PATH", self.root.join("bin")).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    /// Runs `scripts/check.sh`, and returns its exit code and the numbers of the slow-test shards that it started.
    fn shards(&self, arguments: &str) -> (Option<i32>, Vec<u32>) {
        let (code, output) = self.run(arguments);
        let started = output.lines().filter_map(|line| line.strip_prefix("started ")?.split('/').next()?.parse().ok());
        (code, started.collect())
    }
}

fn run(stubs: &[(&str, &str)], arguments: &str) -> (Option<i32>, String) {
    Checkout::new(stubs).run(arguments)
}

const NPM: (&str, &str) = ("bin/npm", "true");

/// A stub for `cargo` that fails test shard 3 while the home directory contains a file named `broken`.
const SHARDS: (&str, &str) = (
    "bin/cargo",
    r#"[[ $* =~ hash:([0-9/]+) ]] && echo "started ${BASH_REMATCH[1]}"; [[ $* != *hash:3/* || ! -e ~/broken ]]"#,
);

#[test]
fn a_full_run_repeats_only_what_has_not_passed_for_this_tree() {
    let checkout = Checkout::new(&[&DEBIAN[..], &[SHARDS, NPM]].concat());
    std::fs::write(checkout.root.join("../broken"), "").unwrap();
    assert_eq!(checkout.shards("--full slow"), (Some(1), (1..=16).collect()));
    assert!(checkout.run("--full kills").1.contains("slow          never"));
    std::fs::remove_file(checkout.root.join("../broken")).unwrap();
    assert_eq!(checkout.shards("--full slow"), (Some(0), vec![3]));

    let (_, output) = checkout.run("--full slow");
    assert!(output.lines().any(|line| line.starts_with("  slow ") && line.ends_with("UTC, this tree")), "{output}");
    assert!(!output.contains("started"), "{output}");
    assert_eq!(checkout.shards("--full --again slow").1.len(), 16);
    std::fs::write(checkout.root.join("edited"), "").unwrap();
    assert_eq!(checkout.shards("--full slow").1.len(), 16);
}

#[test]
fn the_rotation_starts_with_unpassed_shards_and_respects_its_time_limit() {
    let checkout = Checkout::new(&[&DEBIAN[..], &[SHARDS, NPM]].concat());
    assert_eq!(checkout.shards("--rotate=0"), (Some(0), Vec::new()));
    std::fs::write(checkout.root.join("../broken"), "").unwrap();
    assert_eq!(checkout.shards("--rotate=3600").0, Some(1));
    assert_eq!(checkout.shards("--rotate=3600").1[0], 3);

    for (before, code) in [("PASS [ 1s] one", 0), ("FAIL [ 1s] one", 1)] {
        let cut_short = format!("echo '{before}'; echo 'Cancelling due to signal'; echo 'SIGTERM [ 9s] two'; exit 124");
        let (found, output) = run(&[&DEBIAN[..], &[NPM, ("bin/timeout", &cut_short)]].concat(), "--rotate=3600");
        assert_eq!((found, output.contains("NO TIME")), (Some(code), code == 0), "{output}");
    }
}

#[test]
fn a_failed_installation_fails_the_run() {
    for (stub, name) in [("bin/micromamba", "Vault"), ("bin/npm", "azurite"), ("bin/apt-get", "zabbix")] {
        let (code, output) = run(&[&DEBIAN[..], &[(stub, "false")]].concat(), "--full kills");
        assert_eq!(code, Some(1), "{output}");
        assert!(output.lines().any(|line| line.contains(name) && line.contains("installation FAILED")), "{output}");
    }
    let (code, output) = run(&[&DEBIAN[..], &[("scripts/install-packages.sh", "false")]].concat(), "--full kills");
    assert!(code == Some(2) && output.contains("required; its installation FAILED"), "{output}");
}

#[test]
fn missing_tools_are_listed_with_installation_instructions() {
    let (code, output) = run(&DEBIAN, "--full kills");
    assert_eq!(code, Some(0), "{output}");
    for text in ["Vault (optional; needs micromamba", "--channel conda-forge vault=", "chinook.sqlite.zst"] {
        assert!(output.contains(text), "{text}: {output}");
    }
}

#[test]
fn no_install_lists_everything_in_one_run() {
    let (code, output) = run(&[("bin/micromamba", "true")], "--no-install --full");
    assert!(code == Some(2) && !output.contains("installing"), "{output}");
    let names = "rustup python.org build-essential chromium cargo-nextest cargo-deny playwright-core linters.txt opensearch=2 \
                 opensearch=3 mysql-server=8.4 mysql-server=9 kubernetes-helm zabbix-server-pgsql atlas.tar.gz";
    for name in names.split(' ') {
        assert!(output.contains(name), "{name}: {output}");
    }
}
