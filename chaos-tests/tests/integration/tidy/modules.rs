//! Checks the imports between the modules of a directory, and limits where code branches on the kind of host.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{Finding, SourceFile};

fn first_word(path: &str) -> &str {
    path.trim_start().split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns the path segment that follows `prefix` in each Rust path in `code`, including the paths in a `{…}` import
/// list.
fn imported<'a>(code: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let starts = code.match_indices(prefix).filter(|(at, _)| !code[..*at].ends_with(':'));
    starts.map(|(at, _)| &code[at + prefix.len()..]).flat_map(|path| match path.strip_prefix('{') {
        Some(list) => list.split(';').next().unwrap_or_default().split(',').map(first_word).collect(),
        None => vec![first_word(path)],
    })
}

/// The modules of a directory below `src/` in declaration order, and the sibling modules that each module imports.
struct Modules<'a> {
    order: Vec<&'a str>,
    imports: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> Modules<'a> {
    fn of(files: &'a [SourceFile], directory: &str) -> Self {
        let parents = [format!("{directory}.rs"), format!("{directory}/lib.rs"), format!("{directory}/main.rs")];
        let parent: Vec<&str> =
            files.iter().filter(|file| parents.contains(&file.path)).flat_map(|file| file.text.lines()).collect();
        let declared = |line: &'a str| line.strip_suffix(';')?.rsplit_once("mod ").map(|(_, name)| name);
        let order: Vec<&str> = parent.iter().copied().filter_map(declared).collect();
        let exports: Vec<&str> = parent.iter().filter_map(|line| Some(line.split_once("use ")?.1)).collect();
        let owner = |name: &str| {
            let is_exported = |line: &&&str| name.starts_with(char::is_uppercase) && line.contains(name);
            let name = exports.iter().find(is_exported).map_or(name, |line| first_word(line));
            order.iter().copied().find(|module| *module == name)
        };
        let from_crate = format!("crate{}::", directory.rsplit_once("/src").unwrap_or_default().1.replace('/', "::"));
        let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
        for file in files {
            let Some(path) = file.path.strip_prefix(&format!("{directory}/")) else { continue };
            let Some(module) = owner(first_word(path)) else { continue };
            let lines = file.production_lines().map(|(_, line)| line);
            let code: String = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
            let from_file = "super::".repeat(path.split('/').count());
            let others = imported(&code, &from_crate).chain(imported(&code, &from_file)).filter_map(owner);
            imports.entry(module).or_default().extend(others.filter(|other| *other != module));
        }
        Self { order, imports }
    }

    /// The modules that a module imports, directly or through others.
    fn reached_from(&self, module: &'a str) -> BTreeSet<&'a str> {
        let (mut reached, mut pending) = (BTreeSet::new(), vec![module]);
        while let Some(next) = pending.pop() {
            pending.extend(self.imports.get(next).into_iter().flatten().filter(|it| reached.insert(**it)));
        }
        reached
    }
}

/// The modules in a directory that are in an import cycle of more than `members_max` modules.
pub(crate) fn cycles(files: &[SourceFile], directory: &str, members_max: usize) -> Vec<Finding> {
    let modules = Modules::of(files, directory);
    let members = |module| {
        modules.reached_from(module).into_iter().filter(|it| modules.reached_from(it).contains(module)).count()
    };
    let remedy = "is part of an import cycle: move the shared item to a lower module";
    let found = modules.imports.keys().filter(|module| members(module) > members_max);
    found.map(|module| Finding { place: format!("{directory}/{module}"), remedy: remedy.to_owned() }).collect()
}

/// Finds modules in `directory` that import a sibling module declared later than the importing module.
pub(crate) fn upward_imports(files: &[SourceFile], directory: &str) -> Vec<Finding> {
    let Modules { order, imports } = Modules::of(files, directory);
    assert!(!imports.is_empty(), "{directory} has no modules");
    let position = |module: &str| order.iter().position(|it| *it == module);
    let edges = imports.iter().flat_map(|(module, others)| others.iter().map(move |other| (module, other)));
    edges
        .filter(|(module, other)| position(other) > position(module))
        .map(|(module, other)| Finding {
            place: format!("{directory}/{module}"),
            remedy: format!("imports `{other}`, which is declared after it: move the shared item to an earlier module"),
        })
        .collect()
}

/// Finds lines that branch on the kind of host, by searching for the conditions in `tests`, such as `is_cluster()`. The
/// `node` and `client` packages and the code that connects to an installation are exempt.
pub(crate) fn host_branches(files: &[SourceFile], tests: &[&str]) -> Vec<Finding> {
    // The Raft module is exempt because its `is_cluster()` has nothing to do with the kind of host.
    const ALLOWED: [&str; 5] = [
        "coordinator/src/raft/",
        "node/",
        "client/",
        "cli/src/app.rs",
        "crates/operations/src/installation/coordinator.rs",
    ];
    let checked = files.iter().filter(|file| !ALLOWED.iter().any(|it| file.path.starts_with(it)));
    let lines = checked.flat_map(|file| file.production_lines().map(move |line| (file, line)));
    let branches = lines.filter(|(_, (_, line))| tests.iter().any(|it| line.contains(it)));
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
            sample("x/src/lib.rs", "mod a;\nmod b;\nmod c;\nmod d;\npub use a::Client;\n"),
            sample("x/src/a.rs", "use crate::{d, b};\n"),
            sample("x/src/b/child.rs", "super::super::c::run();\n"),
            sample("x/src/c.rs", "use crate::Client;\n"),
            sample("x/src/d.rs", "//! See crate::a.\n"),
        ];
        assert_eq!(places(&cycles(&files, "x/src", 2)), ["x/src/a", "x/src/b", "x/src/c"]);
        assert!(cycles(&files, "x/src", 3).is_empty());
    }

    #[test]
    fn an_upward_import_is_found() {
        let files = [
            sample("x/src/state.rs", "pub mod base;\npub mod catalog;\n"),
            sample("x/src/state/base/rows.rs", "use crate::state::catalog::packs::Packs;\n"),
            sample("x/src/state/catalog/packs.rs", "use crate::state::base::rows::Rows;\n"),
        ];
        assert_eq!(places(&upward_imports(&files, "x/src/state")), ["x/src/state/base"]);
    }

    #[test]
    fn a_branch_on_the_kind_of_host_is_found() {
        let files = [sample("node/src/a.rs", "it.is_room()\n"), sample("cli/src/a.rs", "it.is_room()\n")];
        assert_eq!(places(&host_branches(&files, &["is_room()"])), ["cli/src/a.rs:1"]);
    }
}
