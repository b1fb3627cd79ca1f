//! Decides whether backups cover an access rule. Pure.

use strongroom_core::profile::names_class;

use super::AccessRule;
use super::settings::{file_in, file_name, has_name, reads_environment, setting_in};

/// What the sources of a recovery set capture.
#[derive(Default)]
pub struct Inventory {
    /// The names of their classes.
    pub classes: Vec<String>,
    /// Their files.
    pub files: Vec<CapturedFile>,
}

/// A file in a snapshot.
pub struct CapturedFile {
    /// The name of its source.
    pub source: String,
    /// Its path within the source.
    pub path: String,
    /// Whether it is a symbolic link, whose target a backup does not follow.
    pub is_symlink: bool,
    /// Its content without comments, if that was read.
    pub text: Option<String>,
}

/// Whether the settings of a rule are backed up. Each variant has a sentence with the evidence.
#[derive(Debug, PartialEq, Eq)]
pub enum Coverage {
    /// They are, with the files that they refer to.
    Covered(String),
    /// The configuration file is backed up, and has none of them.
    Unused(String),
    /// Something is not backed up, or could not be checked.
    Missing(String),
}

impl CapturedFile {
    fn label(&self) -> String {
        format!("{} of {}", self.path, self.source)
    }

    fn lines(&self) -> std::str::Lines<'_> {
        self.text.as_deref().unwrap_or_default().lines()
    }
}

impl Inventory {
    /// Compares the inventory with a rule.
    pub fn coverage(&self, rule: &AccessRule) -> Coverage {
        if let Some(class) = self.classes.iter().find(|class| rule.classes.iter().any(|it| names_class(it, class))) {
            return Coverage::Covered(format!("in the class {class}, which is captured"));
        }
        let (symlinks, files): (Vec<_>, Vec<_>) =
            self.files.iter().filter(|file| rule.reads(&file.path)).partition(|file| file.is_symlink);
        if let Some(link) = symlinks.iter().find(|link| !self.has_file(file_name(&link.path))) {
            return Coverage::Missing(format!("{} is a symbolic link, which backups do not follow", link.label()));
        }
        let Some(main) = files.iter().find(|file| has_name(&rule.files, &file.path)) else {
            let classes = rule.classes.iter().map(|class| format!("the class {class}"));
            let wanted: Vec<String> = classes.chain(rule.files.iter().cloned()).collect();
            return Coverage::Missing(format!("no source in the recovery set covers {}", wanted.join(" or ")));
        };
        let lines = || files.iter().flat_map(|file| file.lines().map(move |line| (file, line)));
        let absent = lines().filter_map(|(_, line)| {
            let (setting, value) = setting_in(&rule.paths, line)?;
            file_in(value).filter(|name| !self.has_file(name)).map(|name| format!("{name} ({setting})"))
        });
        let absent: Vec<String> = absent.collect();
        if !absent.is_empty() {
            return Coverage::Missing(format!("no source in the recovery set covers {}", absent.join(", ")));
        }
        let naming = || lines().filter(|(_, line)| setting_in(&rule.settings, line).is_some());
        let literal = naming().find(|(_, line)| !reads_environment(line)).map(|(file, _)| file);
        if let Some(file) = literal.or(rule.settings.is_empty().then_some(main)) {
            let is_mixed = naming().any(|(_, line)| reads_environment(line));
            let caveat = if is_mixed { "; values from environment variables were not checked" } else { "" };
            Coverage::Covered(format!("backed up in {}{caveat}", file.label()))
        } else if let Some((file, _)) = naming().next() {
            let label = file.label();
            Coverage::Missing(format!("{label} takes them from environment variables that no backed-up file sets"))
        } else if let Some(file) = files.iter().find(|file| file.text.is_none()) {
            Coverage::Missing(format!("{} was not searched, because it is a hard link or too large", file.label()))
        } else {
            Coverage::Unused(format!("{} is backed up, and does not set {}", main.label(), rule.settings.join(" or ")))
        }
    }

    fn has_file(&self, name: &str) -> bool {
        self.files.iter().any(|file| !file.is_symlink && file_name(&file.path) == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes paths and contents. The content `->` stands for a symbolic link.
    fn coverage(files: &[(&str, &str)]) -> Coverage {
        let rule = "name = 'a'\nfiles = ['app.ini']\nincludes = ['*.env']\nsettings = ['SAML_*']\npaths = ['SAML_KEY']";
        let file = |(path, text): &(&str, &str)| CapturedFile {
            source: "etc".into(),
            path: (*path).into(),
            is_symlink: *text == "->",
            text: Some((*text).into()),
        };
        let inventory = Inventory { classes: Vec::new(), files: files.iter().map(file).collect() };
        inventory.coverage(&toml::from_str(rule).unwrap())
    }

    #[test]
    fn a_rule_is_covered_only_with_everything_that_its_file_refers_to() {
        for (first, second) in [
            (("app.ini.example", "SAML_ID = a"), ("conf/app.ini", "SAML_ID = a")),
            (("app.ini", "SAML_KEY = /etc/ssl/sp.key"), ("ssl/sp.key", "")),
            (("app.ini", "id = ${SAML_ID}"), (".env", "SAML_ID=a")),
            (("app.ini", "->"), ("..2026_01/app.ini", "SAML_ID = a")),
        ] {
            assert!(matches!(coverage(&[first]), Coverage::Missing(_)), "{first:?}");
            assert!(matches!(coverage(&[first, second]), Coverage::Covered(_)), "{first:?}");
        }
        assert!(matches!(coverage(&[("app.ini", "debug = false")]), Coverage::Unused(_)));
    }
}
