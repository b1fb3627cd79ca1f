//! How `scripts/check.sh` reports missing prerequisites. A copy of it runs with stubs, so nothing is built or installed.
#![expect(clippy::unwrap_used, reason = "a helper fails its test by panicking")]

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

/// The real programs that the script may use.
const TOOLS: [&str; 13] =
    ["bash", "cat", "chmod", "cmp", "dirname", "env", "grep", "mktemp", "nproc", "rm", "sed", "sort", "timeout"];

/// A host whose Debian packages install, but whose archive lacks the SQL scripts.
const DEBIAN: [(&str, &str); 5] = [
    ("bin/cargo", "true"),
    ("bin/cc", "true"),
    ("bin/apt-get", "[ $1 = update ]"),
    ("bin/sudo", "shift; \"$@\""),
    ("scripts/install-packages.sh", "true"),
];

/// Runs the script with some stubs, each a path and a shell command. Returns its exit code and its output.
fn run(stubs: &[(&str, &str)], arguments: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let (root, repository) = (directory.path().join("clone"), Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    for name in ["bin", "scripts"] {
        std::fs::create_dir_all(root.join(name)).unwrap();
    }
    for script in ["scripts/check.sh", "scripts/prerequisites.sh"] {
        std::fs::copy(repository.join(script), root.join(script)).unwrap();
    }
    let search_path = std::env::var_os("PATH").unwrap();
    for tool in TOOLS {
        let found = std::env::split_paths(&search_path).map(|path| path.join(tool)).find(|path| path.is_file());
        symlink(found.unwrap(), root.join("bin").join(tool)).unwrap();
    }
    for (path, command) in stubs {
        std::fs::write(root.join(path), format!("#!/usr/bin/env bash\n{command}\n")).unwrap();
        std::fs::set_permissions(root.join(path), std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut script = Command::new(root.join("bin/bash"));
    script.arg(root.join("scripts/check.sh")).args(arguments.split(' '));
    let output = script.env_clear().env("HOME", &root).env("PATH", root.join("bin")).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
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
fn what_the_host_cannot_install_is_listed_with_the_way_to_get_it() {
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
    let names = "rustup build-essential chromium cargo-nextest cargo-deny playwright-core linters.txt opensearch=2 \
                 opensearch=3 mysql-server=8.4 kubernetes-helm zabbix-server-pgsql atlas.tar.gz";
    for name in names.split(' ') {
        assert!(output.contains(name), "{name}: {output}");
    }
}
