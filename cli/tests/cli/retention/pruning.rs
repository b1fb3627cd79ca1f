//! Pruned manifests in a cluster: a depot that was away, a recovery across the gap, and a depot that joins later.

use crate::cluster::installed;
use crate::cluster::site::Site;
use crate::harness::files_below;

fn manifests(site: &Site, depot: &str) -> Vec<u64> {
    let files = files_below(&site.place.path(depot));
    let mut sequences: Vec<u64> =
        files.iter().filter_map(|it| it.file_name()?.to_str()?.strip_suffix(".manifest")?.parse().ok()).collect();
    sequences.sort_unstable();
    sequences
}

#[test]
fn slow_all_depots_prune_the_same_manifests_and_a_recovered_cluster_continues_after_the_gap() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    // The policy would forget it as soon as the trash period is zero.
    let first = site.snapshots("cmdb").remove(0);
    site.daemons.ask(&["hold", "add", first["snapshot"].as_str().unwrap(), "--reason", "case 4711"]).done();
    let state = site.place.path("group.state").display().to_string();
    site.daemons.ask(&["coordinator", "backup", "--out", &state]).done();
    for options in [&[][..], &[], &[], &["--full"]] {
        site.daemons.wait_for("a backup", |it| it.ask(&[&["backup", "cmdb"], options].concat()).code == Some(0));
    }
    let all = site.snapshots("cmdb");
    let kept = [1, 2, all.len() as u64];
    site.kill("v2");
    for snapshot in &all[1..all.len() - 1] {
        site.daemons.ask(&["forget", snapshot["snapshot"].as_str().unwrap(), "--yes"]).done();
    }
    site.daemons.ask(&["gc", "--trash-period", "0s", "--yes"]).done();
    site.daemons.wait_for("pruning", |_| manifests(&site, "v1") == kept);
    site.start("v2");
    site.daemons.wait_for("pruning in the depot that was away", |_| manifests(&site, "v2") == kept);

    site.daemons.kill("m0");
    std::fs::remove_dir_all(site.daemons.folder("m0")).unwrap();
    site.recover("m0", "recovered", &state);
    site.daemons.wait_for("the snapshot after the gap", |_| {
        site.snapshots("cmdb").iter().any(|it| it["snapshot"] == all[all.len() - 1]["snapshot"])
    });
    site.daemons.ask(&["schedule", "set", "cmdb", "--copies", "3"]).done();
    site.enrol_depot("v3");
    site.daemons.wait_for("a new copy", |_| manifests(&site, "v3").starts_with(&kept));
    site.run_until_protected("cmdb");
}
