//! Turning continuous protection on and off, and what `status` and reports say about it.

use serde_json::{Value, json};

use super::database::Database;
use super::fixture::Continuous;
use crate::harness::Place;
use crate::up::wait_for;

const TABLE: &str = "CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (1)";

#[test]
fn slow_the_server_is_checked_before_a_mysql_policy_becomes_continuous() {
    for database in Database::mysql("the_server_is_checked_before_a_mysql_policy_becomes_continuous", TABLE) {
        let (place, url) = (Place::empty(), database.url("cmdb"));
        let run = |line: &str| place.run(&line.split(' ').collect::<Vec<_>>());
        let policy = || place.json(&["schedule", "show", "cmdb"])["contract"].clone();
        run("init").done();
        run(&format!("source add cmdb {url} --continuous")).done();
        let (continuous, exported) = (policy(), run("config show").done().out);
        assert_eq!(continuous["cadence"], json!({"continuous": {"every": {"minutes": 60}}}));
        assert_eq!([&continuous["rpo_s"], &continuous["retention"]["days_min"]], [60, 7]);
        std::fs::write(place.path("all.toml"), exported).unwrap();
        assert_eq!(place.json(&["apply", "all.toml", "--plan"])["changes"], json!([]));
        run("source set cmdb --rpo 5s").ended_with(2);
        run("source set cmdb --mask-at-capture").ended_with(2);
        run("backup cmdb").done();
        assert!(run("status").out.contains("its journal is not kept while this host is stopped"));

        run("source set cmdb --no-continuous").done();
        assert_eq!(policy()["rpo_s"], 7_200);
        run("status").done();
        database.query("cmdb", "SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = MINIMAL");
        for line in [
            "source set cmdb --continuous --plan",
            "apply all.toml --plan",
            &format!("source add other {url} --continuous"),
        ] {
            let refusal = run(line).ended_with(1).err;
            assert!(["SR0126", "binlog_format", "binlog_row_image"].iter().all(|it| refusal.contains(it)), "{refusal}");
        }
        database.query("cmdb", "SET GLOBAL binlog_format = ROW, GLOBAL binlog_row_image = FULL");
        run("apply all.toml --yes").done();
        assert_eq!(policy(), continuous);
    }
}

#[test]
fn slow_a_stopped_reader_breaches_the_rpo_in_a_cluster() {
    for database in Database::postgres("a_stopped_reader_breaches_the_rpo_in_a_cluster", TABLE) {
        let mut it = Continuous::cluster(database);
        let status = |it: &Continuous| -> Value { it.run("status --json").documents().remove(0) };
        let report = |it: &Continuous| it.run("report compliance --format csv --section rpo").out;
        it.run("source set cmdb --rpo 20s").done();
        assert_eq!(status(&it)["findings"], json!([]));
        assert!(report(&it).contains(",met"), "{}", report(&it));

        it.site.as_mut().unwrap().kill("a1");
        wait_for(&it.place, "a breach", || status(&it)["findings"][0]["kind"] == "rpo_breached");
        assert!(report(&it).contains(",missed"), "{}", report(&it));

        it.site.as_mut().unwrap().start("a1");
        it.sync();
        assert_eq!(status(&it)["sources"][0]["journal"]["gaps"], json!([]));
        assert!(report(&it).contains(",missed"), "{}", report(&it));
    }
}

mod slow {
    use super::*;

    #[test]
    fn the_advice_after_a_dropped_table_restores_its_last_changes() {
        let script = "CREATE TABLE rack (id int PRIMARY KEY); CREATE TABLE device (id int PRIMARY KEY);
                      INSERT INTO device SELECT generate_series(1, 200)";
        for database in Database::postgres("the_advice_after_a_dropped_table_restores_its_last_changes", script) {
            let mut it = Continuous::up(database);
            it.database.commit("INSERT INTO device VALUES (201)");
            it.sync();
            it.database.query("cmdb", "DROP TABLE device");
            wait_for(&it.place, "a suspect snapshot", || it.run("status").out.contains("is suspect"));
            let status = it.run("status").out;
            let command = status.split("strongroom restore ").nth(1).unwrap().split(" --to ").next().unwrap();
            it.run(&format!("restore {command} --to {}", it.database.url("cmdb"))).done();
            assert_eq!(it.database.query("cmdb", "SELECT count(*) FROM device").trim(), "201");
            assert!(status.contains("1, the last from"), "{status}");

            // The agent saves its recovery point four times per RPO.
            let (time, saved) = (it.sync(), it.place.find("", "journal/recovery"));
            let before = std::fs::read(&saved).unwrap();
            wait_for(&it.place, "a saved recovery point", || std::fs::read(&saved).unwrap() != before);
            it.running = None;
            let journal = &it.run("status --json").documents()[0]["sources"][0]["journal"];
            assert!(journal["recoverable_until"].as_str() >= Some(&time), "{journal}");
        }
    }
}
