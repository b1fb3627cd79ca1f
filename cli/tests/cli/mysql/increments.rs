//! Increments by binlog, and their audit.

use strongroom_testkit::mysql::installations;
use strongroom_testkit::wait;

use super::{Protected, assert_prints, assert_same};
use crate::support::webhook::Webhook;

#[test]
fn table_times_reveal_unlogged_writes_at_the_next_backup() {
    const TABLES: [&str; 5] = ["reloaded", "updated", "truncated", "mixed", "logged"];
    for installation in installations("table_times_reveal_unlogged_writes_at_the_next_backup") {
        let server = installation.start(&["--binlog-format=ROW"]);
        let create =
            |name: &str| format!("CREATE TABLE {name} (id int PRIMARY KEY, v int); INSERT INTO {name} VALUES (1, 0);");
        let protected = Protected::new(&server, &TABLES.map(create).concat());
        protected.query(&format!(
            "UPDATE mixed SET v = 1; DO SLEEP(2.1); INSERT INTO logged VALUES (2, 0); SET sql_log_bin = 0;
            DROP TABLE reloaded; {} UPDATE reloaded SET v = 2; UPDATE updated SET v = 3;
            /*M! DELETE FROM */ /*!80000 TRUNCATE */ truncated; INSERT INTO mixed VALUES (2, 4)",
            create("reloaded")
        ));
        let backup = || protected.place.run(&["backup", "cmdb"]).done();
        assert_prints(&backup(), &["created again", "update time", "binlog, 5 records read"]);
        protected.place.run(&["restore", "cmdb@latest", "--to", &server.url("copy"), "--yes"]).done();
        assert_same(&server.dump_lines("cmdb"), &server.dump_lines("copy"));
        assert_prints(&backup(), &["binlog, 0 records read"]);
    }
}

#[test]
fn neither_a_long_statement_elsewhere_nor_an_rds_heartbeat_prevents_an_increment() {
    const HEARTBEAT: &str = "SET binlog_format = STATEMENT;
        INSERT INTO mysql.rds_heartbeat2(id, value) values (1,1700000000000) ON DUPLICATE KEY UPDATE value = 1700000000000";
    for installation in installations("neither_a_long_statement_elsewhere_nor_an_rds_heartbeat_prevents_an_increment") {
        let server = installation.start(&["--binlog-format=ROW"]);
        server.create(
            "other",
            "CREATE TABLE t SELECT 1 id; CREATE TABLE mysql.rds_heartbeat2 (id int PRIMARY KEY, value bigint)",
        );
        let protected =
            Protected::new(&server, "CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (0)");
        std::thread::scope(|scope| {
            let lock = server.hold("other", "DO GET_LOCK('report', 0)");
            scope.spawn(|| server.query("other", "SELECT GET_LOCK('report', 600 * id) FROM t"));
            let is_long = "SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'User lock' AND time > 1";
            wait::until("a long statement", || server.query("other", is_long) == "1");
            for id in 1..=2 {
                protected.query(&format!("INSERT INTO device VALUES ({id}); {HEARTBEAT}"));
                assert_prints(&protected.place.run(&["backup", "cmdb"]).done(), &["binlog, 1 record read"]);
            }
            drop(lock);
        });
    }
}

#[test]
fn slow_an_unlogged_write_is_found_by_the_daily_audit_and_reported() {
    for installation in installations("an_unlogged_write_is_found_by_the_daily_audit_and_reported") {
        let server = installation.start(&["--binlog-format=ROW"]);
        let devices = "CREATE TABLE device (id int PRIMARY KEY, rack int); INSERT INTO device VALUES (1, 1), (2, 1)";
        let Protected { place, .. } = Protected::new(&server, devices);
        let webhook = Webhook::start();
        place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
        let is_reported = || place.run(&["status", "--json"]).out.contains("changes_missed");

        // The logged write hides the unlogged one from the table's update time.
        server.query("cmdb", "SET sql_log_bin = 0; UPDATE device SET rack = 3 WHERE id = 2");
        server.query("cmdb", "UPDATE device SET rack = 2 WHERE id = 1");
        assert_prints(&place.run(&["backup", "cmdb"]).done(), &["binlog, 1 record read"]);
        assert!(!is_reported());

        place.set_clocks_ahead(1);
        assert_prints(&place.run(&["backup", "cmdb"]).done(), &["missed changes in device", "1 snapshot may lack"]);
        assert!(is_reported());
        assert_eq!(webhook.events("warning").iter().filter(|it| it["kind"] == "changes_missed").count(), 1);

        // The backups' own connections must not be taken for replicas.
        server.create("copy", devices);
        let restored = place.run(&["restore", "cmdb@latest", "--to", &server.url("copy"), "--replace", "--yes"]).done();
        assert_prints(&restored, &["sees no replica"]);
        assert_same(&server.dump_lines("cmdb"), &server.dump_lines("copy"));

        assert_prints(&place.run(&["backup", "cmdb", "--full-scan"]).done(), &["no missed changes"]);
        assert!(!is_reported());
        assert_prints(&place.run(&["backup", "cmdb"]).done(), &["binlog, 0 records read"]);
        assert_eq!(place.run(&["snapshots"]).done().out.matches("unconfirmed").count(), 1);
        assert_prints(&place.run(&["show", "cmdb@latest~3"]).done(), &["unconfirmed", "may lack changes"]);
        let plan = place.run(&["restore", "cmdb@latest~3", "--to", &server.url("other"), "--plan"]);
        assert_prints(&plan, &["may lack changes"]);
        let rescue = |options: &[&str]| {
            place.run(&[&["rescue", "--depot=room", "--key=room/keys/room.key"], options].concat()).done()
        };
        assert_prints(&rescue(&["--format=jsonl", "--snapshot=cmdb@latest~3"]), &["may lack changes"]);
        assert!(!rescue(&["--format=jsonl"]).err.contains("may lack"));
        assert_eq!(rescue(&["--ls"]).out.matches("may lack changes").count(), 1);

        assert_prints(&place.run(&["report", "compliance"]), &["may lack changes"]);
        std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
        assert_eq!(place.run(&["verify"]).done().out.matches("may lack changes").count(), 1);
        assert!(!is_reported());
    }
}
