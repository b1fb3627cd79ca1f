//! Generates the command and configuration reference, and checks that the pages in `docs/reference` are current.
//!
//! `UPDATE_REFERENCE=1 cargo test -p strongroom --bin strongroom reference` rewrites the pages.

mod commands;
mod configuration;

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
    let path = workspace().join("docs/reference").join(page);
    let expected = format!("<!-- Generated. To update: {UPDATE} -->\n\n{}\n", lines.join("\n").trim_end());
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    assert!(std::fs::read_to_string(&path).unwrap() == expected, "{page} is out of date; run: {UPDATE}");
}

#[test]
fn command_reference_is_current() {
    assert_current("commands.md", &commands::page());
}

#[test]
fn configuration_reference_is_current() {
    assert_current("configuration.md", &configuration::page());
}
