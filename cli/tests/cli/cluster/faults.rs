//! What befalls an installation in its years: disks rot, depots move, everything is off for days, an agent is stolen.

use std::path::PathBuf;

use serde_json::Value;

use super::site::Site;
use super::{installed, metrics};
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
fn slow_what_a_depot_has_lost_is_in_the_audit_log_and_its_scrub_mends_it() {
    let mut site = delivered();
    site.kill("a1");
    let (packs, manifests) = (files(&site, "v1", "packs"), files(&site, "v1", "manifests"));
    let keyring = files(&site, "v1", "keys").remove(0);
    let sound: Vec<_> =
        packs.iter().chain(&manifests).chain([&keyring]).map(|file| (file, std::fs::read(file).unwrap())).collect();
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

/// What `depot scrub --status` says of the first depot, once it has no request left and so many damaged files.
fn scrubbed(site: &Site, damaged: u64) -> Value {
    let status = || site.place.run(&["--json", "depot", "scrub", "v1", "--status"]);
    site.daemons.wait_for("the end of a scrub", |_| {
        let said = status().documents().remove(0);
        said["state"] == "paced" && said["damaged_files"] == damaged
    });
    let ran = status();
    assert_eq!(ran.code == Some(0), damaged == 0);
    ran.documents().remove(0)
}

#[test]
fn slow_a_scrub_on_request_tells_of_damage_until_it_is_mended_though_the_depot_restarts() {
    let mut site = delivered();
    let health = site.place.address_of("v1");
    site.configure("v1", &[&format!("health = '{health}'")]);
    site.kill("a1");
    site.kill("v2");
    let pack = files(&site, "v1", "packs").remove(0);
    let sound = std::fs::read(&pack).unwrap();
    std::fs::remove_file(&pack).unwrap();
    assert_eq!(site.place.json(&["depot", "scrub", "v1"])["state"], "asked");
    assert!(scrubbed(&site, 1)["ended"].is_string());
    assert!(metrics(&health).unwrap().contains("\nstrongroom_scrub_damaged_files 1\n"));

    site.kill("v1");
    site.start("v2");
    site.start("v1");
    assert_eq!(scrubbed(&site, 0)["mended_files"], 1);
    assert_eq!(std::fs::read(&pack).unwrap(), sound);

    let format = site.depot_of("v1", "cmdb").join("format");
    std::fs::remove_file(&format).unwrap();
    std::fs::write(&format, "rot").unwrap();
    std::fs::remove_file(&pack).unwrap();
    site.place.run(&["depot", "scrub", "v1"]).done();
    site.daemons.wait_for("the repaired pack", |_| std::fs::read(&pack).is_ok_and(|it| it == sound));
    assert_ne!(std::fs::read(&format).unwrap(), b"rot");
    scrubbed(&site, 0);
    for no_depot in ["a1", "nowhere"] {
        assert_ne!(site.place.run(&["depot", "scrub", no_depot]).code, Some(0));
        assert!(!site.place.path(no_depot).join("scrub-request").exists());
    }
}

#[test]
fn slow_a_depot_is_found_at_its_new_address_by_an_upload_that_waits_for_it() {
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
fn slow_agents_and_depots_whose_certificates_have_ended_renew_them_and_go_on() {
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
fn slow_a_thief_who_poses_as_an_operator_is_in_the_audit_log_whichever_member_he_asks() {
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
