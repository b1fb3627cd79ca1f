//! Finds the git commit at compile time.
//!
//! This is a macro for `main.rs`, because a build script would rebuild its package's library, and every crate above it,
//! after each commit.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Names the commit for a build without the repository, such as that of a container image.
const VARIABLE: &str = "STRONGROOM_BUILD_COMMIT";
const DIGITS: usize = 8;

/// Expands to an `Option<&'static str>`: the first eight digits of the commit, if it is known.
#[proc_macro]
pub fn commit(_input: TokenStream) -> TokenStream {
    expansion().parse().unwrap_or_default()
}

fn expansion() -> String {
    let given = std::env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let full = given.or_else(|| git(&["rev-parse", "--verify", "HEAD"]));
    let commit = full.as_deref().and_then(abbreviate);
    if full.is_some() && commit.is_none() {
        return format!("compile_error!(\"{VARIABLE} must be a commit id of at least {DIGITS} hexadecimal digits\")");
    }
    // The compiler reports what these macros read, so Cargo builds the program again when it changes.
    let track = |path: &PathBuf| Some(format!("const _: &[u8] = include_bytes!({:?});", path.to_str()?));
    let tracked: String = head_files().iter().filter_map(track).collect();
    format!("{{ const _: Option<&str> = option_env!({VARIABLE:?}); {tracked} {commit:?} }}")
}

fn abbreviate(commit: &str) -> Option<String> {
    commit.get(..DIGITS).filter(|_| commit.bytes().all(|byte| byte.is_ascii_hexdigit())).map(str::to_lowercase)
}

/// The files of which at least one changes when `HEAD` moves.
fn head_files() -> Vec<PathBuf> {
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    let names = ["HEAD", "logs/HEAD", "reftable/tables.list"].into_iter().chain(branch.as_deref());
    let paths = names.filter_map(|name| git(&["rev-parse", "--git-path", name]));
    paths.map(|path| workspace().join(path)).filter(|path| path.is_file()).collect()
}

/// Runs git on the workspace's own repository, never on another one in which a source archive was unpacked.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(workspace()).arg("--git-dir=.git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The parent directory of the program's package.
fn workspace() -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("..")
}
