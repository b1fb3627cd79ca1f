//! `cli/tests/README.md` lists the tests for each guarantee in the project's README. This module checks that those
//! tests exist and are part of the gate, the default test run that omits slow tests.

use super::source::{Finding, SourceFile, numbered};

pub(crate) const TABLE: &str = "cli/tests/README.md";

/// Finds tests that `table` names but the default test run omits, because they are marked slow or don't exist in
/// `cli/tests/cli`.
pub(crate) fn outside_the_gate(table: &SourceFile, rust: &[SourceFile]) -> Vec<Finding> {
    let is_in_gate = |modules: &str, name: &str| {
        let path = format!("cli/tests/cli/{}.rs", modules.replace("::", "/"));
        // A test in an inline `mod slow` is indented, so this pattern skips it and the test counts as missing from the
        // default run.
        let exists = |file: &SourceFile| file.path == path && file.text.contains(&format!("#[test]\nfn {name}()"));
        !name.starts_with("slow_") && !modules.ends_with("slow") && rust.iter().any(exists)
    };
    let quoted =
        numbered(&table.text).flat_map(|(number, line)| line.split('`').skip(1).step_by(2).map(move |it| (number, it)));
    let missing =
        quoted.filter(|(_, it)| it.rsplit_once("::").is_some_and(|(modules, name)| !is_in_gate(modules, name)));
    missing
        .map(|(number, it)| table.finding(number, format!("keep `{it}` in the gate, or name another test")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::source::tests::{places, sample};

    #[test]
    fn a_missing_or_slow_test_is_found() {
        let rust = [sample("cli/tests/cli/a/b.rs", "#[test]\nfn one() {}\n#[test]\nfn slow_two() {}\n")];
        let table = sample("t.md", "`a::b::one`, `tidy`\n`a::b::two`\n`a::b::slow_two`\n");
        assert_eq!(places(&outside_the_gate(&table, &rust)), ["t.md:2", "t.md:3"]);
    }
}
