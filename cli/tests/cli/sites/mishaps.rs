//! What befalls an installation in its years: disks rot, depots move, everything is off for days, an agent is stolen.

use std::path::PathBuf;

use super::installed;
use super::site::Site;
use crate::harness::files_below;

/// The files of a kind that a depot has of the source, ascending.
fn files(site: &Site, depot: &str, kind: &str) -> Vec<PathBuf> {
    let mut files = files_below(&site.depot_of(depot, "cmdb").join(kind));
    files.sort_unstable();
    files
}

/// Waits until a snapshot is with both depots, manifest and all.
fn delivered() -> Site {
    let site = installed();
    site.wait_for("cmdb", 1);
    let has_it = |depot| {
        site.depot_of(depot, "cmdb").join("manifests").exists()
            && files(&site, depot, "manifests").iter().any(|file| file.extension().is_some_and(|it| it == "manifest"))
    };
    site.daemons.wait_for("a manifest in each depot", |_| has_it("v1") && has_it("v2"));
    site
}

fn wait_for_event(site: &Site, text: &str) {
    site.daemons.wait_for(text, |daemons| {
        drop(std::fs::remove_file(site.place.path("export")));
        daemons.ask(&["audit", "export", "--output", "export"]);
        std::fs::read_to_string(site.place.path("export")).is_ok_and(|log| log.contains(text))
    });
}

#[test]
fn what_a_depot_has_lost_is_in_the_audit_log_and_its_scrub_mends_it() {
    let mut site = delivered();
    site.kill("a1");
    let (packs, manifests) = (files(&site, "v1", "packs"), files(&site, "v1", "manifests"));
    let sound: Vec<_> = packs.iter().chain(&manifests).map(|file| (file, std::fs::read(file).unwrap())).collect();
    for pack in &packs {
        std::fs::remove_file(pack).unwrap();
    }
    site.hit("v2");
    wait_for_event(&site, "missing-copy by depot");

    site.kill("v1");
    for (file, bytes) in &sound {
        let mut rotten = bytes.clone();
        rotten[bytes.len() - 50] ^= 1;
        drop(std::fs::remove_file(file));
        std::fs::write(file, rotten).unwrap();
    }
    // Its round is long overdue.
    std::fs::write(site.place.path("v1/scrub.json"), r#"{"begun":0,"slice":0}"#).unwrap();
    site.start("v1");
    site.daemons.wait_for("files that are mended", |_| {
        sound.iter().all(|(file, bytes)| std::fs::read(file).is_ok_and(|now| now == *bytes))
    });
}

#[test]
fn a_depot_is_found_at_its_new_address_by_an_upload_that_waits_for_it() {
    let mut site = delivered();
    site.kill("v1");
    site.place.day(1);
    site.run_until_committed("cmdb", 2);
    let address = site.place.address_of("v1");
    site.configure("v1", &[&format!("listen = '{address}'"), &format!("advertise = '{address}'")]);
    let is_pack = |file: &PathBuf| file.extension().is_some_and(|it| it == "pack");
    site.daemons.wait_for("a spool without packs", |_| !files_below(&site.place.path("a1/spool")).iter().any(is_pack));
    site.wait_for("cmdb", 2);
}

#[test]
fn agents_and_depots_whose_certificates_have_ended_renew_them_and_go_on() {
    let mut site = delivered();
    let identities =
        |site: &Site| ["a1", "v1", "v2"].map(|name| std::fs::read(site.place.path(name).join("identity.pem")).unwrap());
    let before = identities(&site);
    site.stop_all();
    site.place.set_clocks_ahead(3);
    site.hit("m0");
    site.daemons.wait_for("a leader", |it| it.ask(&["coordinator", "members"]).code == Some(0));
    for name in ["v1", "v2", "a1"] {
        site.start(name);
    }
    site.place.day(1);
    site.run_until_protected("cmdb");
    assert!(identities(&site).iter().zip(&before).all(|(now, before)| now != before));
}

#[test]
fn a_thief_who_poses_as_an_operator_is_in_the_audit_log_whichever_member_he_asks() {
    let mut site = delivered();
    site.daemons.join("m1");
    site.kill("a1");
    site.daemons.use_identity(&site.place.path("a1"));
    site.daemons.wait_for("a member that has seen it", |it| {
        assert_ne!(it.ask_at("m1", &["source", "ls"]).code, Some(0));
        site.log("m1").contains("an incident")
    });
    site.daemons.use_identity(&site.place.path("ann"));
    wait_for_event(&site, "refused-call by agent");
}
