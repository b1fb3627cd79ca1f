//! Generates the command and configuration reference and the JSON Schemas, and checks that those in `docs` are current.
//!
//! `UPDATE_REFERENCE=1 cargo test -p strongroom --bin strongroom reference` rewrites the pages.

mod commands;
mod configuration;
mod schemas;

use std::path::{Path, PathBuf};

const UPDATE: &str = "UPDATE_REFERENCE=1 cargo test -p strongroom --bin strongroom reference";

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Formats a row of a Markdown table.
fn row(name: &str, description: &str) -> String {
    format!("| {} | {} |", name.replace('|', "\\|"), description.replace('|', "\\|").replace('\n', " "))
}

fn assert_current(page: &str, lines: &[String]) {
    let expected = format!("<!-- Generated. To update: {UPDATE} -->\n\n{}\n", lines.join("\n").trim_end());
    assert_file(&format!("docs/reference/{page}"), &expected);
}

fn assert_file(file: &str, expected: &str) {
    let path = workspace().join(file);
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(&path, expected).unwrap();
    }
    assert!(std::fs::read_to_string(&path).unwrap() == expected, "{file} is out of date; run: {UPDATE}");
}

#[test]
fn command_reference_is_current() {
    assert_current("commands.md", &commands::page());
}

#[test]
fn configuration_reference_is_current() {
    assert_current("configuration.md", &configuration::page());
}

#[test]
fn schemas_are_current() {
    let files: Vec<_> = schemas::files().collect();
    for (file, expected) in &files {
        assert_file(&format!("docs/schemas/{file}"), expected);
    }
    let stored = std::fs::read_dir(workspace().join("docs/schemas")).unwrap().count();
    assert_eq!(stored, files.len() + 1, "every file but the README is generated");
}
