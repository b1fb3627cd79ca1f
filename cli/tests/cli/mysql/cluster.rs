//! Increments by binlog on an agent of a cluster.

use std::sync::Arc;

use strongroom_testkit::mysql::installations;

use crate::cluster::site::Site;
use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::support::daemons::Daemons;

#[test]
fn slow_a_mysql_agent_reads_the_binlog_and_its_audit_reaches_status() {
    for installation in installations("a_mysql_agent_reads_the_binlog_and_its_audit_reaches_status") {
        let server = installation.start(&["--binlog-format=ROW"]);
        server.create("cmdb", "CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (1)");
        let place = Arc::new(Place::empty());
        let mut site = Site::new(Arc::clone(&place), Daemons::found(place, "m0"));
        site.enrol_depot("d1");
        site.enrol_agent("a1");
        site.protect("cmdb", &server.url("cmdb"), "a1", 1);
        site.wait_for("cmdb", 1);
        let run = |line: &str| site.daemons.ask(&line.split(' ').collect::<Vec<_>>());

        server.query("cmdb", "SET sql_log_bin = 0; INSERT INTO device VALUES (3)");
        server.query("cmdb", "INSERT INTO device VALUES (2)");
        assert_prints(&run("backup cmdb --key=keys/DE.key").done(), &["binlog, 1 record read"]);
        run("backup cmdb --full-scan").done();
        assert_prints(&run("status --json"), &["changes_missed"]);
    }
}
