//! Checks the source tree against the project's conventions, which `docs/design/style.md` explains.
//!
//! Each check is a function from files to findings, with a unit test that runs it on a sample violation. This file runs
//! all checks on the real tree. A finding gives the location of a violation and how to fix it.

mod dependencies;
mod errors;
mod metrics;
mod promises;
mod prose;
mod shape;
mod source;
mod modules;

use source::{Finding, Tree};

/// Fails if there are findings, and lists all of them so that they can be fixed together.
fn assert_none(findings: &[Finding]) {
    let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
}

#[test]
fn every_module_has_a_doc_comment() {
    assert_none(&shape::without_module_doc(&Tree::load().unwrap().rust));
}

#[test]
fn main_rs_is_short_and_lib_rs_has_no_functions() {
    let rust = Tree::load().unwrap().rust;
    assert_none(&shape::long_mains(&rust));
    assert_none(&shape::libs_with_functions(&rust));
}

#[test]
fn no_file_is_named_mod_rs() {
    assert_none(&shape::mod_files(&Tree::load().unwrap().rust));
}

#[test]
fn no_module_exceeds_the_line_limit() {
    assert_none(&shape::long_modules(&Tree::load().unwrap().rust));
}

#[test]
fn lints_are_configured_only_in_the_workspace() {
    let tree = Tree::load().unwrap();
    assert_none(&shape::silenced_lints(&tree.rust));
    assert_none(&shape::packages_without_workspace_lints(&tree.manifests));
}

#[test]
fn tests_wait_for_conditions_and_are_never_ignored() {
    assert_none(&shape::sleeping_or_ignored_tests(&Tree::load().unwrap().rust));
}

#[test]
fn each_readme_guarantee_has_a_fast_test() {
    let tree = Tree::load().unwrap();
    let table = tree.documents.iter().find(|file| file.path == promises::TABLE).unwrap();
    assert_none(&promises::outside_the_gate(table, &tree.rust));
}

#[test]
fn errors_have_no_catch_all_variants() {
    assert_none(&errors::catch_alls(&Tree::load().unwrap().rust));
}

#[test]
fn error_messages_do_not_repeat_their_source() {
    assert_none(&errors::displayed_sources(&Tree::load().unwrap().rust));
}

#[test]
fn each_rejection_code_has_a_remedy() {
    assert_none(&errors::without_remedy(&Tree::load().unwrap().rust));
}

#[test]
fn only_the_wrapper_imports_the_raft_crate() {
    assert_none(&dependencies::raft_outside_the_wrapper(&Tree::load().unwrap().rust));
}

#[test]
fn metric_names_match_in_code_docs_and_alerts() {
    let tree = Tree::load().unwrap();
    let texts: Vec<_> = tree.texts().collect();
    assert_none(&metrics::unknown(&tree.rust, &texts));
    assert_none(&metrics::alerts_without_help(&texts));
}

#[test]
fn no_file_has_a_marker_of_unfinished_work() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::unfinished(tree.texts()));
}

#[test]
fn no_file_has_a_machine_specific_path() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::machine_paths(tree.texts()));
}

#[test]
fn documents_have_no_broken_links() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::broken_links(&tree.documents, &tree.root));
}

#[test]
fn dependencies_point_one_way() {
    assert_none(&dependencies::rank_violations(&dependencies::of_workspace().unwrap()));
}

#[test]
fn libraries_and_roles_are_independent_of_each_other() {
    assert_none(&dependencies::role_violations(
        &dependencies::of_workspace().unwrap(),
        &Tree::load().unwrap().manifests,
    ));
}

#[test]
fn no_crate_has_a_large_import_cycle() {
    // Small import cycles are allowed, so that closely related modules, such as a connection and its login code, can
    // refer to each other.
    const MEMBERS_MAX: usize = 3;
    let files = Tree::load().unwrap().rust;
    let roots = files.iter().filter(|file| file.path.ends_with("/src/lib.rs") || file.path.ends_with("/src/main.rs"));
    for (directory, _) in roots.filter_map(|file| file.path.rsplit_once('/')) {
        assert_none(&modules::cycles(&files, directory, MEMBERS_MAX));
    }
    for directory in ["node/src", "coordinator/src", "crates/notify/src"] {
        assert_none(&modules::cycles(&files, directory, 0));
    }
}

#[test]
fn modules_of_the_largest_crates_import_only_earlier_modules() {
    let files = Tree::load().unwrap().rust;
    let backup = ["", "/snapshot", "/repair", "/capture"].map(|it| format!("crates/backup/src{it}"));
    let operations = ["", "/read", "/govern", "/protect"].map(|it| format!("crates/operations/src{it}"));
    let directories = backup.iter().chain(&operations).map(String::as_str).chain(["coordinator/src/state"]);
    assert_none(&directories.flat_map(|it| modules::upward_imports(&files, it)).collect::<Vec<_>>());
}

#[test]
fn branches_on_the_kind_of_host_do_not_multiply() {
    // The number of lines that branch on `has_scheduler()`. Lower it whenever such a branch is removed.
    const SCHEDULER_BRANCHES: usize = 38;
    let files = Tree::load().unwrap().rust;
    let layout = ["is_cluster()", "up_room()", "has_room()", "is_room()", "joined_host()", "HostLayout"];
    assert_none(&modules::host_branches(&files, &layout));
    let branches: Vec<String> =
        modules::host_branches(&files, &["has_scheduler()"]).iter().map(ToString::to_string).collect();
    assert_eq!(branches.len(), SCHEDULER_BRANCHES, "\n{}", branches.join("\n"));
}

#[test]
fn tests_and_the_binary_use_the_same_dependency_features() {
    assert_none(&dependencies::rebuilt_for_tests().unwrap());
}

#[test]
fn the_core_uses_no_io_clocks_or_system_randomness() {
    assert_none(&dependencies::impure(&dependencies::below("strongroom-core").unwrap()));
    assert_none(&dependencies::impure_imports(&Tree::load().unwrap().rust));
}

#[test]
fn nothing_that_is_shipped_has_mutants() {
    for package in ["strongroom", "strongroom-agent", "strongroom-depot", "strongroom-coordinator"] {
        assert_none(&dependencies::mutated(&dependencies::features(package).unwrap()));
    }
}
