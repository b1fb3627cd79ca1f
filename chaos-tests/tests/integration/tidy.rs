//! Holds the source tree to the project's habits: `docs/design/style.md` says why each of them exists.
//!
//! A habit is a function from files to findings, with a sample beside it that shows that it finds what it looks for.
//! This file runs all of them over the tree; a finding says where it is and what to do.

mod dependencies;
mod errors;
mod metrics;
mod promises;
mod prose;
mod shape;
mod source;
mod modules;

use source::{Finding, Tree};

/// Fails with every finding of one habit, so that all of them can be put right at once.
fn assert_none(findings: &[Finding]) {
    let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
}

#[test]
fn every_module_says_what_it_owns() {
    assert_none(&shape::without_module_doc(&Tree::load().unwrap().rust));
}

#[test]
fn main_only_starts_and_lib_only_maps() {
    let rust = Tree::load().unwrap().rust;
    assert_none(&shape::long_mains(&rust));
    assert_none(&shape::libs_with_functions(&rust));
}

#[test]
fn modules_lie_beside_their_folders() {
    assert_none(&shape::mod_files(&Tree::load().unwrap().rust));
}

#[test]
fn a_module_has_one_idea() {
    assert_none(&shape::long_modules(&Tree::load().unwrap().rust));
}

#[test]
fn lints_live_in_the_workspace_alone() {
    let tree = Tree::load().unwrap();
    assert_none(&shape::silenced_lints(&tree.rust));
    assert_none(&shape::packages_without_workspace_lints(&tree.manifests));
}

#[test]
fn tests_wait_for_conditions_and_are_never_ignored() {
    assert_none(&shape::sleeping_or_ignored_tests(&Tree::load().unwrap().rust));
}

#[test]
fn the_gate_tests_each_promise_of_the_readme() {
    let tree = Tree::load().unwrap();
    let table = tree.documents.iter().find(|file| file.path == promises::TABLE).unwrap();
    assert_none(&promises::outside_the_gate(table, &tree.rust));
}

#[test]
fn errors_are_facts() {
    assert_none(&errors::catch_alls(&Tree::load().unwrap().rust));
}

#[test]
fn errors_leave_their_source_to_the_chain_printer() {
    assert_none(&errors::displayed_sources(&Tree::load().unwrap().rust));
}

#[test]
fn each_rejection_says_what_to_do() {
    assert_none(&errors::without_remedy(&Tree::load().unwrap().rust));
}

#[test]
fn only_the_wrapper_knows_raft() {
    assert_none(&dependencies::raft_beside_the_wrapper(&Tree::load().unwrap().rust));
}

#[test]
fn numbers_have_one_name_in_programs_manual_and_alerts() {
    let tree = Tree::load().unwrap();
    let texts: Vec<_> = tree.texts().collect();
    assert_none(&metrics::unknown(&tree.rust, &texts));
    assert_none(&metrics::alerts_without_help(&texts));
}

#[test]
fn prose_is_finished() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::unfinished(tree.texts()));
}

#[test]
fn no_file_knows_the_machine_it_was_written_on() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::machine_paths(tree.texts()));
}

#[test]
fn links_between_documents_lead_somewhere() {
    let tree = Tree::load().unwrap();
    assert_none(&prose::broken_links(&tree.documents, &tree.root));
}

#[test]
fn dependencies_point_one_way() {
    assert_none(&dependencies::against_the_arrows(&dependencies::of_workspace().unwrap()));
}

#[test]
fn libraries_and_roles_are_independent_of_each_other() {
    assert_none(&dependencies::across_the_roles(
        &dependencies::of_workspace().unwrap(),
        &Tree::load().unwrap().manifests,
    ));
}

#[test]
fn no_crate_has_a_large_import_cycle() {
    // A type and its parts may refer to each other, such as a connection and its login.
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
fn the_largest_crates_read_from_their_first_module_to_their_last() {
    let files = Tree::load().unwrap().rust;
    let backup = ["", "/snapshot", "/repair", "/capture"].map(|it| format!("crates/backup/src{it}"));
    let operations = ["", "/read", "/govern", "/protect"].map(|it| format!("crates/operations/src{it}"));
    let directories = backup.iter().chain(&operations).map(String::as_str).chain(["coordinator/src/state"]);
    assert_none(&directories.flat_map(|it| modules::upward_imports(&files, it)).collect::<Vec<_>>());
}

#[test]
fn branches_on_the_kind_of_host_do_not_multiply() {
    // Lower this whenever a branch is removed.
    const SCHEDULER_BRANCHES: usize = 38;
    let files = Tree::load().unwrap().rust;
    let layout = ["is_cluster()", "up_room()", "has_room()", "is_room()", "joined_host()", "HostLayout"];
    assert_none(&modules::host_branches(&files, &layout));
    let branches: Vec<String> =
        modules::host_branches(&files, &["has_scheduler()"]).iter().map(ToString::to_string).collect();
    assert_eq!(branches.len(), SCHEDULER_BRANCHES, "\n{}", branches.join("\n"));
}

#[test]
fn the_tests_reuse_the_dependencies_of_the_first_command() {
    assert_none(&dependencies::rebuilt_for_tests().unwrap());
}

#[test]
fn the_core_is_built_without_the_world() {
    assert_none(&dependencies::worldly(&dependencies::below("strongroom-core").unwrap()));
    assert_none(&dependencies::worldly_imports(&Tree::load().unwrap().rust));
}

#[test]
fn nothing_that_is_shipped_has_mutants() {
    for package in ["strongroom", "strongroom-agent", "strongroom-depot", "strongroom-coordinator"] {
        assert_none(&dependencies::mutated(&dependencies::features(package).unwrap()));
    }
}
