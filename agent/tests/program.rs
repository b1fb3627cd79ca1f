//! Tests the `strongroom-agent` program.
//!
//! This file also makes `cargo test` build the program: Cargo does that only for a package with an integration test.
//! The compatibility tests of the `strongroom` package rely on that, because they run the program too.

use std::process::Command;

#[test]
fn a_missing_directory_is_reported_by_name() {
    let parent = tempfile::tempdir().unwrap();
    let missing = parent.path().join("no-agent");
    let ran = Command::new(env!("CARGO_BIN_EXE_strongroom-agent")).arg("run").arg(&missing).output().unwrap();
    let message = String::from_utf8_lossy(&ran.stderr);
    assert!(!ran.status.success() && message.contains("no-agent"), "{message}");
}
