//! The version of the running program: its release number, commit and feature level.

use std::sync::OnceLock;

use strongroom_core::features::FeatureLevel;

/// The release number.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<Option<&'static str>> = OnceLock::new();

/// Records the program's commit. Each `main` calls this first; later calls have no effect.
pub fn set_commit(commit: Option<&'static str>) {
    COMMIT.get_or_init(|| commit);
}

/// The abbreviated git commit hash, if it was known at build time.
pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied().flatten()
}

/// The version that a host reports to its cluster, such as `0.3.0+1a2b3c4d`.
pub fn with_commit() -> String {
    commit().map_or_else(|| NUMBER.to_owned(), |commit| format!("{NUMBER}+{commit}"))
}

/// The text of `--version`, such as `0.3.0 (commit 1a2b3c4d, feature level 8)`.
pub fn description() -> &'static str {
    static DESCRIPTION: OnceLock<String> = OnceLock::new();
    DESCRIPTION.get_or_init(|| {
        let commit = commit().map_or_default(|commit| format!("commit {commit}, "));
        format!("{NUMBER} ({commit}feature level {})", FeatureLevel::SUPPORTED)
    })
}
