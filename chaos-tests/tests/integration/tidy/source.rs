//! Loads the files of the source tree, and defines the findings that the checks report.
//!
//! The directory walk skips build output, installed dependencies and most hidden directories. It reads all other text
//! files of known types, whether or not they belong to a package.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

/// Directories that contain no source files.
const SKIPPED_DIRS: &[&str] = &["target", "node_modules", "__pycache__"];

/// Extensions of the text files to check, besides Rust, Markdown and Cargo manifests.
const TEXT_SUFFIXES: &[&str] = &["toml", "sh", "py", "sql", "yml", "yaml", "json", "proto", "service"];

/// Names of the text files to check that have no extension.
const TEXT_NAMES: &[&str] = &["justfile", "run"];

/// The hidden directories that are checked.
const HIDDEN_DIRS: &[&str] = &[".ci", ".config"];

/// A file, with its path from the root of the tree.
#[derive(Debug, Clone)]
pub(crate) struct SourceFile {
    pub(crate) path: String,
    pub(crate) text: String,
}

impl SourceFile {
    /// The numbered lines before the file's inline test module. Empty for a file that contains only tests.
    pub(crate) fn production_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let is_test = self.is_test();
        let starts_tests =
            |(line, next): (&str, &str)| line == "#[cfg(test)]" && !(next.contains("mod ") && next.ends_with(';'));
        let end = self.text.lines().zip(self.text.lines().skip(1)).position(starts_tests);
        numbered(&self.text).take(if is_test { 0 } else { end.unwrap_or(usize::MAX) })
    }

    /// Whether the file contains only tests or benchmarks.
    pub(crate) fn is_test(&self) -> bool {
        self.path.split('/').any(|part| matches!(part, "tests" | "tests.rs" | "benches"))
    }

    /// Whether the file is called `name`.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.path.rsplit('/').next() == Some(name)
    }

    /// Creates a finding at a line of this file. Lines count from 1, and 0 means the whole file.
    pub(crate) fn finding(&self, line: usize, remedy: impl Into<String>) -> Finding {
        Finding { place: format!("{}:{line}", self.path), remedy: remedy.into() }
    }
}

/// The lines of a text with their numbers, counted from 1.
pub(crate) fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(at, line)| (at + 1, line))
}

/// The location of a violated convention, and how to fix the violation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) place: String,
    pub(crate) remedy: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.place, self.remedy)
    }
}

/// The text files of the source tree, by kind.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    pub(crate) root: PathBuf,
    pub(crate) rust: Vec<SourceFile>,
    pub(crate) documents: Vec<SourceFile>,
    pub(crate) manifests: Vec<SourceFile>,
    others: Vec<SourceFile>,
}

impl Tree {
    /// Reads the source tree that this test was built from.
    pub(crate) fn load() -> io::Result<Self> {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut tree = Self { root: package.parent().unwrap_or(package).to_path_buf(), ..Self::default() };
        let root = tree.root.clone();
        tree.walk(&root, "")?;
        Ok(tree)
    }

    /// All files, whatever their kind.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &SourceFile> {
        self.rust.iter().chain(&self.documents).chain(&self.manifests).chain(&self.others)
    }

    fn walk(&mut self, dir: &Path, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = if prefix.is_empty() { name.clone() } else { format!("{prefix}/{name}") };
            if entry.file_type()?.is_dir() {
                let is_hidden = name.starts_with('.') && !HIDDEN_DIRS.contains(&name.as_str());
                if !is_hidden && !SKIPPED_DIRS.contains(&name.as_str()) {
                    self.walk(&entry.path(), &path)?;
                }
            } else if let Some(kind) = self.kind_of(&name) {
                kind.push(SourceFile { path, text: fs::read_to_string(entry.path())? });
            }
        }
        Ok(())
    }

    fn kind_of(&mut self, name: &str) -> Option<&mut Vec<SourceFile>> {
        let suffix = name.rsplit_once('.').map_or("", |(_, suffix)| suffix);
        match suffix {
            "rs" => Some(&mut self.rust),
            "md" => Some(&mut self.documents),
            _ if name == "Cargo.toml" => Some(&mut self.manifests),
            _ if TEXT_SUFFIXES.contains(&suffix) || TEXT_NAMES.contains(&name) => Some(&mut self.others),
            _ => None,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Creates an in-memory file as test input for a check.
    pub(crate) fn sample(path: &str, text: &str) -> SourceFile {
        SourceFile { path: path.to_owned(), text: text.to_owned() }
    }

    /// The locations of the findings.
    pub(crate) fn places(findings: &[Finding]) -> Vec<&str> {
        findings.iter().map(|finding| finding.place.as_str()).collect()
    }

    #[test]
    fn the_walk_finds_this_file_and_no_build_output() {
        let tree = Tree::load().unwrap();
        assert!(tree.rust.iter().any(|file| file.path == "chaos-tests/tests/integration/tidy/source.rs"));
        assert!(tree.manifests.iter().any(|file| file.path == "Cargo.toml"));
        assert!(!tree.texts().any(|file| file.path.starts_with("target/")));
    }

    #[test]
    fn tests_at_the_end_of_a_file_are_not_production() {
        let file = sample("crates/core/src/a.rs", "one\n#[cfg(test)]\nmod tests {}\n");
        assert_eq!(file.production_lines().collect::<Vec<_>>(), [(1, "one")]);
        assert_eq!(sample("crates/core/src/a.rs", "#[cfg(test)]\nmod tests;\none\n").production_lines().count(), 3);
        assert_eq!(sample("crates/core/src/a/tests.rs", "one").production_lines().count(), 0);
    }
}
