//! Imports that start many sandboxes, or a cluster.

use std::sync::Arc;

use strongroom_testkit::corpora::netbox;
use strongroom_testkit::postgres::clusters;

use super::postgres::AWKWARD;
use super::{check_history, compress, json, pg_dump, room, run};
use crate::cluster::site::Site;
use crate::harness::{Place, files_below};
use crate::mysql::assert_prints;
use crate::support::daemons::Daemons;
use crate::up::Running;

#[test]
fn dumps_are_imported_into_a_room_that_is_up() {
    let Some(cluster) = clusters("dumps_are_imported_into_a_room").into_iter().next() else { return };
    let place = room();
    let _running = Running::up(&place);
    check_history(&cluster, &place, ["", ""], |words| place.run(words));
}

#[test]
fn dumps_are_imported_into_a_cluster() {
    let Some(cluster) = clusters("dumps_are_imported_into_a_cluster").into_iter().next() else { return };
    let place = Arc::new(Place::empty());
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    site.enrol_agent("a1");
    let options = ["--agent=a1 --keyring=keys/domain.keyring", "--key=keys/DE.key"];
    check_history(&cluster, &place, options, |words| site.daemons.ask(words));
    let plan = json(site.daemons.ask(&["failover", "plan", "--region", "here", "--json"]));
    assert_eq!(plan["sources"], serde_json::json!([]));
}

#[test]
fn every_format_restores_the_database_that_was_dumped() {
    let Some(cluster) = clusters("every_format_restores").into_iter().next() else { return };
    let (place, database) = (room(), cluster.database("cmdb", AWKWARD));
    if cluster.version() >= 14 {
        let body = "BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END";
        cluster.psql(&database, &format!("CREATE FUNCTION two() RETURNS int {body}"));
    }
    let contents = |database: &str| {
        pg_dump(&cluster, database, &place, "contents.sql", &["--encoding=UTF8"]);
        let text = std::fs::read_to_string(place.path("contents.sql")).unwrap();
        text.lines().filter(|line| !line.contains("restrict ")).collect::<Vec<_>>().join("\n")
    };
    let formats: [(&[&str], _); 6] = [
        (&["--clean", "--inserts"], Some("xz")),
        (&["--create", "--encoding=LATIN1"], Some("bzip2")),
        (&["--use-set-session-authorization", "--quote-all-identifiers"], Some("lz4")),
        (&["-Fc"], None),
        (&["-Ft"], Some("zstd")),
        (&["-Fd"], None),
    ];
    for ((options, program), day) in formats.into_iter().zip(1..) {
        let (file, target) = (format!("cmdb-2024-03-0{day}"), cluster.name(&format!("back{day}")));
        pg_dump(&cluster, &database, &place, &file, options);
        if let Some(program) = program {
            compress(&place, &file, program);
        }
        let report = json(run(&place, &format!("import {file} --source old --json")));
        assert_eq!(report["dumps"][0]["date_from"], if day > 3 { "dump" } else { "name" });
        place.run(&["restore", "old@latest", "--to", &cluster.url(&target), "--no-owner", "--yes"]).done();
        assert_eq!(contents(&target), contents(&database), "{options:?}");
    }
}

#[test]
fn thirty_netbox_dumps_take_a_quarter_of_their_space_and_return_a_deleted_device() {
    const TEST: &str = "thirty_netbox_dumps";
    let Some((corpus, cluster)) = netbox(TEST).zip(clusters(TEST).into_iter().next()) else { return };
    let (place, database) = (room(), corpus.load(&cluster));
    let query = |sql: &str| cluster.query(&database, sql).trim().to_owned();
    let id = query("SELECT id FROM dcim_device WHERE name = 'dmi01-akron-pdu01'");
    let parts = [
        ("dcim_poweroutlet", "device_id"),
        ("dcim_powerport", "device_id"),
        ("dcim_cabletermination", "_device_id"),
        ("dcim_device", "id"),
    ];
    let device = || query(&format!("SELECT d::text FROM dcim_device d WHERE id = {id}"));
    let (before, mut files, mut gzipped) = (device(), Vec::new(), 0);
    for day in 1..=30 {
        // Every day changes one in thirty rows of these tables.
        for table in ["dcim_interface", "ipam_ipaddress", "ipam_prefix", "virtualization_virtualmachine"] {
            query(&format!(
                "UPDATE {table} SET description = md5(id::text), last_updated = now() WHERE id % 30 = {day} - 1"
            ));
        }
        if day == 12 {
            query(&parts.map(|(table, column)| format!("DELETE FROM {table} WHERE {column} = {id};")).concat());
        }
        let file = format!("netbox-2024-03-{day:02}.sql.gz");
        pg_dump(&cluster, &database, &place, &file, &[]);
        gzipped += compress(&place, &file, "gzip");
        files.push(file);
    }
    run(&place, &format!("import {} --source old", files.join(" "))).done();
    let stored: u64 = files_below(&place.room().join("depot")).iter().map(|it| it.metadata().unwrap().len()).sum();
    println!("the depot has {stored} bytes, the gzipped dumps have {gzipped}");
    assert!(stored * 4 <= gzipped);

    let (snapshots, record) = (place.snapshots(), format!("dcim_device:{id}"));
    assert_eq!((snapshots.len(), device().as_str()), (30, ""));
    assert_prints(
        &run(&place, "search old@latest dmi01-akron-pdu01 --deleted").done(),
        &[&record, &snapshots[10][..8]],
    );
    place.run(&["restore", &snapshots[10], "--record", &record, "--to", &cluster.url(&database), "--yes"]).done();
    assert_eq!(device(), before);
}
