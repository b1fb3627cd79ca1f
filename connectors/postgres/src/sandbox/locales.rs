//! Gives a sandbox the source's locale, which decides how text sorts and which letters have a case.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::{Command, Stdio};

use strongroom_connector::sandbox::Scratch;
use strongroom_connector::source::SourceMetadata;

/// The locale that stands in for one that the host lacks. Unlike `C`, it knows the case of all letters.
pub(super) const UNICODE: &str = "C.UTF-8";

/// The settings of a snapshot, and of a dump, that name a locale of the C library.
const SETTINGS: [&str; 5] = ["collate", "ctype", "LOCALE", "LC_COLLATE", "LC_CTYPE"];

/// The host's locales.
pub(super) struct Installed(BTreeSet<String>);

fn normalised(name: &str) -> String {
    name.to_lowercase().replace('-', "")
}

impl Installed {
    pub(super) fn list() -> Self {
        let output = Command::new("locale").arg("-a").stdin(Stdio::null()).output().map(|it| it.stdout);
        Self(String::from_utf8_lossy(&output.unwrap_or_default()).lines().map(normalised).collect())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains(&normalised(name))
    }

    /// Compiles the source's locales into the sandbox, if one is not installed and the host has their definitions. Returns
    /// the variable with which the server finds them. Otherwise, the restore reports that the locale differs.
    pub(super) fn compile_missing(&self, source: &SourceMetadata, scratch: &Scratch) -> Option<OsString> {
        let is_plain = |name: &&String| name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it));
        let names: BTreeSet<&String> =
            SETTINGS.iter().filter_map(|it| source.settings.get(*it)).filter(is_plain).collect();
        if names.iter().all(|it| self.has(it)) {
            return None;
        }
        // With the variable, the library no longer reads the host's archive of locales.
        for name in names.into_iter().filter(|it| it.contains('_')) {
            let (definition, charset) = name.split_once('.')?;
            let charset = if normalised(charset) == "utf8" { "UTF-8" } else { charset };
            let mut compile = Command::new("localedef");
            compile.arg(format!("--inputfile={definition}")).arg(format!("--charmap={charset}"));
            scratch.run(compile.arg(scratch.path().join(name))).ok()?;
        }
        let mut variable = OsString::from("LOCPATH=");
        variable.push(scratch.path());
        Some(variable)
    }
}
