//! Backups of Galera nodes, and restores into them.

use strongroom_testkit::mysql::galera::clusters;
use strongroom_testkit::wait;

use super::{assert_prints, assert_same, room_with_source};

const HOSTS: &str = "CREATE TABLE host (id int PRIMARY KEY, v int); INSERT INTO host SELECT seq, 0 FROM seq_1_to_200";

#[test]
fn slow_increments_have_the_writes_of_all_nodes_and_a_paused_node_is_unconfirmed() {
    for mut cluster in clusters("increments_have_the_writes_of_all_nodes_and_a_paused_node_is_unconfirmed") {
        let [first, second, _] = &cluster.nodes;
        first.server.create("cmdb", HOSTS);
        second.query("cmdb", "DO 1");
        let place = room_with_source(&second.server.url("cmdb"));
        let backup = || place.run(&["backup", "cmdb"]).done();
        backup();
        for (id, node) in (1..).zip(&cluster.nodes) {
            node.query("cmdb", &format!("UPDATE host SET v = 1 WHERE id = {id}"));
        }
        assert_prints(&backup(), &["binlog, 3 records read"]);

        let pause = second.pause();
        first.query("cmdb", "INSERT INTO host SELECT seq, 0 FROM seq_201_to_250");
        assert_prints(&backup(), &["not confirmed", "Galera node is paused"]);
        drop(pause);
        let current = backup();
        assert!(!format!("{}{}", current.out, current.err).contains("not confirmed"), "{current:#?}");
        place.run(&["restore", "cmdb@latest", "--to", &first.server.url("copy"), "--yes"]).done();
        second.query("copy", "DO 1");
        assert_same(&first.server.dump_lines("cmdb"), &second.server.dump_lines("copy"));

        cluster.nodes[1].server.stop();
        wait::until("a write on two nodes", || {
            cluster.nodes[0].server.try_query("cmdb", "DELETE FROM host WHERE id <= 5").is_ok()
        });
        cluster.rejoin(1);
        assert_prints(&backup(), &["full scan", "removed 5"]);
    }
}

#[test]
fn slow_tables_that_are_not_replicated_are_named() {
    for cluster in clusters("tables_that_are_not_replicated_are_named") {
        let [first, second, _] = &cluster.nodes;
        first.server.create(
            "cmdb",
            format!("{HOSTS}; CREATE TABLE memo (id int) ENGINE = MyISAM; INSERT INTO memo VALUES (1)"),
        );
        let place = room_with_source(&first.server.url("cmdb"));
        assert_prints(&place.run(&["backup", "cmdb"]).done(), &["memo", "Galera does not replicate MyISAM"]);
        for option in ["--plan", "--yes"] {
            let restore = place.run(&["restore", "cmdb@latest", "--to", &first.server.url("copy"), option]).done();
            assert_prints(&restore, &["table memo", "its rows reach one node only"]);
        }
        let counts = "SELECT COUNT(*) FROM host; SELECT COUNT(*) FROM memo";
        assert_eq!([first, second].map(|node| node.query("copy", counts)), ["200\n1", "200\n0"]);
    }
}
