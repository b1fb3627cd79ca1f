//! Checks the imports between the top-level modules of a crate, and where code may test how it is hosted.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{Finding, SourceFile};

fn first_word(path: &str) -> &str {
    path.trim_start().split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// The first segment of each path that follows `prefix`, including those in a list.
fn imported<'a>(code: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(prefix).skip(1).flat_map(|path| match path.strip_prefix('{') {
        Some(list) => list.split(';').next().unwrap_or_default().split(',').map(first_word).collect(),
        None => vec![first_word(path)],
    })
}

/// The top-level modules in a source directory that import themselves through others.
pub(crate) fn cycles(files: &[SourceFile], directory: &str) -> Vec<Finding> {
    let root = files.iter().filter(|file| file.path == format!("{directory}lib.rs"));
    let exports: Vec<&str> =
        root.flat_map(|file| file.text.lines()).filter_map(|it| it.strip_prefix("pub use ")).collect();
    let owner = |name: &str| {
        let export = exports.iter().find(|line| name.starts_with(char::is_uppercase) && line.contains(name));
        export.map_or(name, |line| first_word(line)).to_owned()
    };
    let mut imports = BTreeMap::<String, BTreeSet<String>>::new();
    for file in files {
        let Some(path) = file.path.strip_prefix(directory) else { continue };
        let code: String =
            file.production_lines().map(|(_, line)| line).filter(|it| !it.trim_start().starts_with("//")).collect();
        let (module, to_root) = (first_word(path), "super::".repeat(path.split('/').count()));
        let others = imported(&code, "crate::").chain(imported(&code, &to_root)).map(owner).filter(|it| it != module);
        imports.entry(module.to_owned()).or_default().extend(others);
    }
    assert!(!imports.is_empty(), "{directory} has no modules");
    let mut findings = Vec::new();
    for (module, direct) in &imports {
        let (mut reached, mut pending) = (BTreeSet::new(), direct.iter().collect::<Vec<_>>());
        while let Some(next) = pending.pop() {
            pending.extend(imports.get(next).filter(|_| reached.insert(next)).into_iter().flatten());
        }
        let remedy = "is part of an import cycle: move the shared item to a lower module".to_owned();
        findings.extend(reached.contains(module).then(|| Finding { place: format!("{directory}{module}"), remedy }));
    }
    findings
}

/// Tests for the kind of host outside `node`, the facade and the code that connects.
pub(crate) fn mode_branches(files: &[SourceFile]) -> Vec<Finding> {
    // Raft has an unrelated method of one of these names.
    const ALLOWED: [&str; 5] =
        ["coordinator/src/raft/", "node/", "client/", "cli/src/app.rs", "crates/operations/src/coordinator.rs"];
    const TESTS: [&str; 6] = ["is_cluster()", "up_room()", "has_room()", "is_room()", "joined_host()", "HostLayout"];
    let checked = files.iter().filter(|file| !ALLOWED.iter().any(|it| file.path.starts_with(it)));
    let lines = checked.flat_map(|file| file.production_lines().map(move |line| (file, line)));
    let branches = lines.filter(|(_, (_, line))| TESTS.iter().any(|it| line.contains(it)));
    branches
        .map(|(file, (number, _))| file.finding(number, "make the difference data or a method of `Installation`"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::source::tests::{places, sample};

    #[test]
    fn a_cycle_through_a_list_a_child_and_a_re_export_is_found() {
        let files = [
            sample("x/lib.rs", "pub use a::Client;\n"),
            sample("x/a.rs", "use crate::{d, b};\n"),
            sample("x/b/child.rs", "super::super::c::run();\n"),
            sample("x/c.rs", "use crate::Client;\n"),
            sample("x/d.rs", "//! See crate::a.\n"),
        ];
        assert_eq!(places(&cycles(&files, "x/")), ["x/a", "x/b", "x/c"]);
    }

    #[test]
    fn a_branch_on_the_kind_of_host_is_found() {
        let files = [sample("node/src/a.rs", "it.is_room()\n"), sample("cli/src/a.rs", "it.is_room()\n")];
        assert_eq!(places(&mode_branches(&files)), ["cli/src/a.rs:1"]);
    }
}
