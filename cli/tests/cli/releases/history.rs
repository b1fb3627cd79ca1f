//! Released journals, delta manifests, key epochs, erasures, suspect snapshots and imports still have their effect.

use strongroom_testkit::not_run::not_run;
use strongroom_testkit::postgres::clusters;

use super::fixture::Installation;
use super::installations::{POSTGRESQL_VERSION_MIN, SQLITE_CHANGE};
use super::releases_with;

#[test]
fn released_postgres_snapshots_imports_and_journal_points_restore() {
    let test = "released_postgres_snapshots_imports_and_journal_points_restore";
    let Some(server) = clusters(test).pop() else { return };
    if server.version() < POSTGRESQL_VERSION_MIN {
        return not_run(test, &format!("PostgreSQL {POSTGRESQL_VERSION_MIN} or later"));
    }
    for release in releases_with("history") {
        let mut room = Installation::unpack(&release, "history");
        room.assert_query_fields_kept();
        // The objects of an imported dump belong to the login that loaded it.
        let imported = server.name("imported");
        room.run(&format!("restore dumps@latest --to {} --no-owner", server.url(&imported))).done();
        server.assert_same_dump(&imported, &room.load(&server, "expected/1-dumps.sql"));
        room.record["snapshots"].as_array_mut().unwrap().retain(|it| it["source"] != "dumps");
        room.assert_snapshots_restore(Some(&server));
        let transactions = room.record["transactions"].as_array().unwrap();
        assert_eq!(transactions.len(), 3);
        for transaction in transactions {
            let [id, expected] = ["id", "expected"].map(|field| transaction[field].as_str().unwrap());
            // One transaction inserts an explicit id, and the sequences of a recovery point are past its rows.
            let advance = "SELECT setval('public.contract_id_seq', greatest(max(id), 100)) FROM public.contract;";
            let dump = room.place.path(expected);
            std::fs::write(&dump, std::fs::read_to_string(&dump).unwrap() + advance).unwrap();
            room.assert_restores(&format!("crm@before:{id}"), expected, Some(&server));
        }
        assert!(room.run("snapshots dumps").done().out.contains("2024-03-05"));

        // The stored catalog has the server's column stamps, and a new one does not.
        let copy = server.url(&room.load(&server, "expected/1-crm.sql"));
        room.run(&format!("source add copy {copy}")).done();
        room.run("backup copy").done();
        let definitions = room.json("diff crm@latest copy@latest")["definitions"].to_string();
        // Later major versions add privileges, and print views differently.
        assert!(!definitions.contains("pg_attver") && (server.version() > 15 || definitions == "[]"), "{definitions}");
    }
}

#[test]
fn a_released_room_keeps_its_key_epoch_erasure_and_suspect_snapshot() {
    for release in releases_with("history") {
        let room = Installation::unpack(&release, "history");
        room.assert_refusals_kept();
        room.run("verify --read-data").done();

        let contacts = room.run("export people@latest --format jsonl").done().out;
        assert!(contacts.contains("kept@example.org") && !contacts.contains("erased@example.org"), "{contacts}");

        let suspect = room.record["suspect"].as_str().unwrap();
        assert_eq!(room.json("show cmdb@last-good")["snapshot"], room.record["last_good"]);
        assert!(room.run("status").out.contains(&format!("snapshot {} is suspect", &suspect[..10])));
        room.run(&format!("revert {suspect} --to cmdb --yes")).done();

        room.place.change("cmdb.db", SQLITE_CHANGE);
        room.run("backup cmdb").done();
        room.run("find cmdb@latest device:100").done();
        room.assert_restores("cmdb@latest", "cmdb.db", None);
    }
}
