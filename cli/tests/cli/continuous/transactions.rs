//! `log` and `revert --transaction`.

use serde_json::Value;

use super::database::Database;
use super::fixture::Continuous;

const SCRIPT: &str = "CREATE TABLE rack (id int PRIMARY KEY, name varchar(20), status varchar(20));
    CREATE TABLE device (id int PRIMARY KEY, name varchar(20), rack_id int,
        FOREIGN KEY (rack_id) REFERENCES rack (id) ON DELETE CASCADE);
    INSERT INTO rack VALUES (1, 'a', 'active'), (2, 'b', 'active');
    INSERT INTO device VALUES (1, 'core', 1);";

fn ids(log: &Value) -> Vec<&str> {
    log["transactions"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap()).collect()
}

fn find_and_revert(it: &Continuous) {
    let commits = [
        "INSERT INTO device VALUES (2, 'edge', 2)",
        "DELETE FROM rack WHERE id = 2; UPDATE rack SET status = 'gone'; INSERT INTO rack VALUES (3, 'c', 'new')",
        "UPDATE rack SET name = 'renamed' WHERE id = 1",
    ];
    let commits = commits.map(|statements| it.database.commit(statements));
    let [created, bad, later] = commits.each_ref().map(String::as_str);
    it.sync();
    let log = it.json("log cmdb");
    assert_eq!(ids(&log), [created, bad, later]);
    // In the cluster, a scheduled snapshot may have checked it already.
    assert!(it.site.is_some() || log["transactions"][1]["checked"] == false, "{log}");
    let classes = log["transactions"][1]["classes"].as_object().unwrap().values();
    assert_eq!(classes.map(|it| it["deleted"].as_u64().unwrap()).sum::<u64>(), 2, "with the cascade: {log}");
    for filter in ["--record device:2", "--record device:edge", "--record device:rack_id=2", "--class device"] {
        assert_eq!(ids(&it.json(&format!("log cmdb {filter}"))), [created, bad], "{filter}");
    }
    assert_eq!(ids(&it.json("log cmdb --record rack:a")), [bad, later]);
    assert!(it.run("log cmdb --class devices").ended_with(1).err.contains("ls cmdb@latest"));

    it.run("backup cmdb").done();
    let log = it.json("log cmdb --limit 2");
    assert_eq!(ids(&log), [bad, later]);
    assert!(log["has_more"] == true && log["transactions"][0]["checked"] == true, "{log}");
    assert!(log["gaps"][0].is_null(), "{log}");

    let revert = |what: &str| it.run(&format!("revert {what} --yes --to {}", it.database.url("cmdb")));
    let racks = || it.database.query("cmdb", "SELECT id, name, status FROM rack ORDER BY id").trim().replace('\n', " ");
    revert(&format!("cmdb@latest --transaction {bad}")).ended_with(2);
    assert!(revert("cmdb --transaction 99999999").ended_with(1).err.contains("is not in the journal"));
    revert(&format!("cmdb --transaction {bad}")).done();
    assert_eq!(racks(), "1|renamed|active 2|b|active");
    assert_eq!(it.database.query("cmdb", "SELECT name FROM device WHERE rack_id = 2").trim(), "edge");
    revert(&format!("cmdb --transaction {bad} --reapply")).done();
    assert_eq!(racks(), "1|renamed|gone 3|c|new");

    it.database.commit("UPDATE rack SET name = 'again' WHERE id = 1");
    revert(&format!("cmdb --transaction {later}")).ended_with(3);
    assert_eq!(racks(), "1|again|gone 3|c|new");

    it.database.commit("DELETE FROM rack WHERE id = 1");
    let ran = revert(&format!("cmdb --transaction {later}"));
    assert!(ran.out.contains(&format!("restore cmdb@before:{later} --record")), "{ran:?}");

    let moved = it.database.commit("UPDATE rack SET id = 103 WHERE id = 3");
    it.database.commit("UPDATE rack SET status = 'edited'");
    it.sync();
    revert(&format!("cmdb --transaction {moved}")).ended_with(3);
    assert_eq!(racks(), "103|c|edited", "half of a key change would be a duplicate");

    if matches!(it.database, Database::Postgres(_)) {
        it.database.query("cmdb", "CREATE ROLE reader; GRANT SELECT ON rack, device TO reader");
        let ran = revert(&format!("cmdb --transaction {bad} --role reader")).ended_with(3);
        assert!(!ran.out.contains("nothing to change") && ran.err.contains("a login that may write"), "{ran:?}");
    }
}

/// The deletion cascades into a table without a key, which has equal rows.
fn revert_keyless_cascade(it: &Continuous) {
    let bad = it.database.commit("DELETE FROM rack WHERE id = 1");
    it.sync();
    it.run(&format!("revert cmdb --transaction {bad} --yes --to {}", it.database.url("cmdb"))).done();
    let notes = it.database.query("cmdb", "SELECT rack_id, note FROM remark ORDER BY 1");
    assert_eq!(notes.lines().collect::<Vec<_>>(), ["1|x", "1|x", "2|y"]);
}

#[test]
fn slow_a_cascade_into_a_table_without_a_key_is_reverted_on_postgres_and_mysql() {
    const TEST: &str = "a_cascade_into_a_table_without_a_key_is_reverted_on_postgres_and_mysql";
    let script = format!(
        "{SCRIPT} CREATE TABLE remark (rack_id int, note varchar(9), FOREIGN KEY (rack_id) REFERENCES rack (id) ON DELETE CASCADE);
        INSERT INTO remark VALUES (1, 'x'), (1, 'x'), (2, 'y');"
    );
    let with_identity = format!("{script} ALTER TABLE remark REPLICA IDENTITY FULL");
    for database in Database::postgres(TEST, &with_identity).chain(Database::mysql(TEST, &script)) {
        revert_keyless_cascade(&Continuous::up(database));
    }
}

#[test]
fn a_postgres_transaction_is_found_and_reverted_in_a_cluster() {
    for database in Database::postgres("a_postgres_transaction_is_found_and_reverted_in_a_cluster", SCRIPT) {
        find_and_revert(&Continuous::cluster(database));
    }
}

#[test]
fn a_mysql_transaction_is_found_and_reverted_with_its_cascade() {
    for database in Database::mysql("a_mysql_transaction_is_found_and_reverted_with_its_cascade", SCRIPT) {
        // A later edit changes this column too, which is no conflict.
        database.query("cmdb", "ALTER TABLE rack ADD seen timestamp(6) NULL ON UPDATE now(6) INVISIBLE");
        find_and_revert(&Continuous::up(database));
    }
}
