//! Backups of asynchronous replicas, and restores into them.

use strongroom_testkit::mysql::installations;
use strongroom_testkit::mysql::replication::Pair;
use strongroom_testkit::wait;

use super::{assert_prints, room_with_source};

const HOSTS: &str = "CREATE TABLE host (id int PRIMARY KEY); INSERT INTO host VALUES (1)";

#[test]
fn only_a_replica_that_has_caught_up_gives_a_confirmed_snapshot() {
    for installation in installations("only_a_replica_that_has_caught_up_gives_a_confirmed_snapshot") {
        let pair = Pair::start(&installation);
        let (primary, replica) = (&pair.primary.server, &pair.replica.server);
        primary.create("cmdb", HOSTS);
        pair.catch_up();
        let place = room_with_source(&replica.url("cmdb"));
        let backup = || place.run(&["backup", "cmdb"]).done();
        backup();

        let lock = replica.hold("cmdb", "LOCK TABLES host READ");
        primary.query("cmdb", "INSERT INTO host VALUES (2)");
        let waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%lock'";
        wait::until("the applier to wait", || replica.query("mysql", waiting) == "1");
        assert_prints(&backup(), &["not confirmed", "replica"]);
        drop(lock);

        // MySQL lists the idle appliers as queries of this age.
        pair.catch_up();
        replica.query("cmdb", "DO SLEEP(2.1)");
        let current = backup();
        assert_prints(&current, &["binlog, 1 record read"]);
        assert!(!format!("{}{}", current.out, current.err).contains("not confirmed"), "{current:#?}");

        let plan = place.run(&["restore", "cmdb@latest", "--to", &replica.url("copy"), "--plan"]).done();
        assert_prints(&plan, &["is on a replica"]);

        let second = if installation.is_mariadb() {
            "CHANGE MASTER 'second' TO master_host = '127.0.0.1', master_port = 1"
        } else {
            "CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1', source_port = 1 FOR CHANNEL 'second'"
        };
        replica.query("mysql", second);
        assert_prints(&backup(), &["not confirmed", "replication is stopped"]);
    }
}
