//! Increments by binlog, and their audit.

use strongroom_testkit::mysql::installations;

use super::{Protected, assert_prints, assert_same};
use crate::support::webhook::Webhook;

#[test]
fn slow_an_unlogged_write_is_found_by_the_daily_audit_and_reported() {
    for installation in installations("an_unlogged_write_is_found_by_the_daily_audit_and_reported") {
        let server = installation.start(&["--binlog-format=ROW"]);
        let devices = "CREATE TABLE device (id int PRIMARY KEY, rack int); INSERT INTO device VALUES (1, 1), (2, 1)";
        let Protected { place, .. } = Protected::new(&server, devices);
        let webhook = Webhook::start();
        place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
        let is_reported = || place.run(&["status", "--json"]).out.contains("changes_missed");

        server.query("cmdb", "UPDATE device SET rack = 2 WHERE id = 1");
        server.query("cmdb", "SET sql_log_bin = 0; UPDATE device SET rack = 3 WHERE id = 2");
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
