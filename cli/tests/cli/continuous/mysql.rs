//! The journal of MySQL and MariaDB: the foreign key actions that the binlog omits, replicas, switchovers and Galera.

use serde_json::Value;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_testkit::forwarder::Forwarder;
use strongroom_testkit::mysql::replication::Pair;
use strongroom_testkit::mysql::{installations, loopback_url};

use super::database::Database;
use super::fixture::{Continuous, distant_time};
use crate::harness::Place;
use crate::mysql::room_with_source;
use crate::up::{Running, wait_for};

const SCRIPT: &str = "CREATE TABLE site (id int AUTO_INCREMENT PRIMARY KEY, serial int UNIQUE);
    CREATE TABLE rack (site int, n int, PRIMARY KEY (site, n),
        FOREIGN KEY (site) REFERENCES site (id) ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE device (id int PRIMARY KEY, site int, rack int, host int,
        FOREIGN KEY (site, rack) REFERENCES rack (site, n) ON DELETE SET NULL ON UPDATE CASCADE,
        FOREIGN KEY (host) REFERENCES device (id) ON DELETE CASCADE);
    CREATE TABLE note (serial int, FOREIGN KEY (serial) REFERENCES site (serial) ON DELETE CASCADE ON UPDATE SET NULL);
    INSERT INTO site VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5); INSERT INTO rack SELECT id, 1 FROM site;
    INSERT INTO device SELECT id, id, 1, NULL FROM site; INSERT INTO note SELECT serial FROM site, rack;
    CREATE TABLE cmdb (id int) PARTITION BY LIST (id) (PARTITION p VALUES IN (1));
    CREATE VIEW listed AS SELECT id `table` FROM site; CREATE PROCEDURE purge_notes() DELETE FROM cmdb.note";

const WRITES: &str =
    "DELETE FROM site WHERE id = 1; REPLACE INTO site VALUES (2, 2); UPDATE site SET id = 30 WHERE id = 3;
    UPDATE site SET serial = 40 WHERE id = 4;
    INSERT INTO device VALUES (6, 4, 1, 4), (7, 4, 1, 6); DELETE FROM device WHERE id = 4;
    INSERT INTO site VALUES (99, 99); DELETE FROM site WHERE id = 99;
    SET foreign_key_checks = 0; DELETE FROM site WHERE id = 5; INSERT INTO site VALUES (5, 5)";

const ROWS: &str = "SELECT * FROM site ORDER BY 1; SELECT * FROM rack ORDER BY 1; SELECT * FROM device ORDER BY 1;
    SELECT * FROM note ORDER BY 1";

#[test]
fn slow_cascades_and_counters_are_restored_in_a_cluster() {
    for database in Database::mysql("cascades_and_counters_are_restored_in_a_cluster", SCRIPT) {
        let it = Continuous::cluster(database);
        it.database.query("cmdb", WRITES);
        let expected = it.database.query("cmdb", ROWS);
        let mistake = it.database.commit("DELETE FROM site");
        it.sync();
        it.run(&format!("restore cmdb --before {mistake} --to {}", it.database.url("back"))).done();
        assert_eq!(it.database.query("back", ROWS), expected);
        assert_eq!(it.database.query("back", "INSERT INTO site VALUES (); SELECT LAST_INSERT_ID()"), "100");

        // A restore beside the source leaves its journal intact.
        it.sync();
        let log = it.run("log cmdb").done().out;
        assert!(!log.contains("binlog has"), "{log}");

        // The agent's own connection is not a replica.
        let plan = it.run(&format!("restore cmdb@latest --replace --plan --to {}", it.database.url("back"))).done();
        assert!(format!("{}{}", plan.out, plan.err).contains("sees no replica"), "{}{}", plan.out, plan.err);
    }
}

const HOSTS: &str = "CREATE TABLE host (name varchar(20) PRIMARY KEY)";

/// A running room whose continuous source `cmdb` is one of several servers.
struct Room {
    _running: Running,
    place: Place,
}

impl Room {
    fn up(url: &str) -> Self {
        let place = room_with_source(url);
        place.run(&["source", "set", "cmdb", "--continuous", "--at", &distant_time()]).done();
        let room = Self { _running: Running::up(&place), place };
        room.sync();
        room
    }

    fn status(&self) -> Value {
        serde_json::from_str(self.place.run(&["status", "--json"]).out.lines().next().unwrap_or("{}")).unwrap()
    }

    fn recoverable_until(&self) -> Option<WallTime> {
        WallTime::parse(self.status()["sources"][0]["journal"]["recoverable_until"].as_str()?)
    }

    fn wait_until_recoverable(&self, time: WallTime) {
        wait_for(&self.place, "the recovery point to advance", || self.recoverable_until() >= Some(time));
    }

    /// Waits until the present is recoverable, and returns it as a selector's suffix.
    fn sync(&self) -> String {
        let now = SystemClock.wall();
        self.wait_until_recoverable(now);
        now.to_rfc3339()
    }

    /// A recoverable time that is after every commit so far, by more than the error of their times.
    fn settled_time(&self) -> String {
        self.sync();
        self.sync()
    }

    /// Waits until the agent has logged this cause, and `status` shows the journal as stalled.
    fn wait_until_stalled(&self, cause: &str) {
        let is_logged = || std::fs::read_to_string(self.place.path("up.log")).unwrap().contains(cause);
        wait_for(&self.place, cause, || is_logged() && self.status()["sources"][0]["journal"]["state"] == "stalled");
    }

    #[track_caller]
    fn hosts_at(&self, point: &str) -> Vec<String> {
        let export = self.place.run(&["export", &format!("cmdb@at:{point}"), "--format=csv", "--class=host"]).done();
        let mut names: Vec<String> = export.out.lines().skip(1).map(str::to_owned).collect();
        names.sort();
        names
    }
}

#[test]
fn slow_a_switchover_is_a_gap_and_the_points_before_it_remain() {
    for installation in installations("a_switchover_is_a_gap_and_the_points_before_it_remain") {
        let mut pair = Pair::start(&installation);
        pair.primary.server.create("cmdb", HOSTS);
        let address = Forwarder::to(pair.primary.port);
        let room = Room::up(&loopback_url(address.port(), "cmdb"));
        pair.primary.server.query("cmdb", "INSERT INTO host VALUES ('a')");
        let before = room.settled_time();

        // The former primary is read-only and gets no more commits, so no mark after the switchover is true.
        pair.primary.server.query("cmdb", "SET GLOBAL read_only = 1");
        pair.catch_up();
        pair.promote();
        address.point_at(pair.primary.port);
        pair.primary.server.query("cmdb", "INSERT INTO host VALUES ('b')");
        room.sync();
        assert_eq!(room.hosts_at("latest"), ["a", "b"]);
        assert_eq!(room.hosts_at(&before), ["a"]);
        assert!(room.place.run(&["log", "cmdb"]).done().out.contains("another server"));

        // Nothing announces this move.
        pair.reseed("cmdb");
        pair.promote();
        address.point_at(pair.primary.port);
        pair.primary.server.query("cmdb", "INSERT INTO host VALUES ('c')");
        let export = ["export", "cmdb@at:latest", "--format=csv", "--class=host"];
        wait_for(&room.place, "the new primary's row", || room.place.run(&export).out.lines().any(|name| name == "c"));
    }
}

#[test]
fn slow_a_stopped_or_lagging_replica_holds_the_recovery_point_back() {
    for installation in installations("a_stopped_or_lagging_replica_holds_the_recovery_point_back") {
        let pair = Pair::start(&installation);
        let (primary, replica) = (&pair.primary.server, &pair.replica.server);
        primary.create("cmdb", HOSTS);
        pair.catch_up();
        let room = Room::up(&replica.url("cmdb"));

        pair.pause();
        primary.query("cmdb", "INSERT INTO host VALUES ('a'); DO SLEEP(1.1)");
        let committed = SystemClock.wall();
        room.wait_until_stalled("replication is stopped");
        assert!(room.recoverable_until() < Some(committed));
        pair.resume();
        room.sync();
        // The replica applied the row later, and it still has the primary's time.
        assert_eq!(room.hosts_at(&committed.to_rfc3339()), ["a"]);

        let delay =
            "STOP REPLICA; CHANGE /*M! MASTER TO master_delay */ /*!80000 REPLICATION SOURCE TO source_delay */ = 10";
        replica.query("mysql", delay);
        pair.resume();
        primary.query("cmdb", "INSERT INTO host VALUES ('b')");
        room.sync();
        assert_eq!(room.hosts_at("latest"), ["a", "b"]);
    }
}

#[test]
fn slow_a_snapshot_of_a_stopped_or_delayed_replica_is_no_recovery_point() {
    for installation in installations("a_snapshot_of_a_stopped_or_delayed_replica_is_no_recovery_point") {
        let pair = Pair::start(&installation);
        let (primary, replica) = (&pair.primary.server, &pair.replica.server);
        primary.create("cmdb", HOSTS);
        pair.catch_up();
        let room = Room::up(&replica.url("cmdb"));
        let insert = |name: &str| {
            primary.query("cmdb", format!("DO SLEEP(1.1); INSERT INTO host VALUES ('{name}'); DO SLEEP(1.1)"));
            SystemClock.wall()
        };

        // The first snapshot alone can satisfy `Room::up`, before the journal has a mark.
        room.sync();
        pair.pause();
        let committed = insert("a");
        room.wait_until_stalled("replication is stopped");
        room.place.run(&["backup", "cmdb"]).done();
        room.wait_until_stalled("replication is stopped");
        let held = room.recoverable_until().unwrap();
        assert!(held < committed && room.hosts_at(&held.to_rfc3339()).is_empty());
        let taken = room.status()["sources"][0]["journal"]["gaps"][0]["until"].as_str().unwrap().to_owned();
        let refused = room.place.run(&["ls", &format!("cmdb@at:{taken}")]);
        assert!(refused.err.contains("lacked commits of the primary"), "{refused:#?}");
        pair.resume();
        room.sync();
        assert_eq!(room.hosts_at(&taken), ["a"]);

        let delay =
            "STOP REPLICA; CHANGE /*M! MASTER TO master_delay */ /*!80000 REPLICATION SOURCE TO source_delay */ = 3600";
        replica.query("mysql", delay);
        pair.resume();
        let committed = insert("b");
        room.place.run(&["backup", "cmdb"]).done();
        wait_for(&room.place, "the recovery point to stay back", || room.recoverable_until() < Some(committed));
        assert_ne!(room.place.run(&["ls", &format!("cmdb@at:{}", committed.to_rfc3339())]).code, Some(0));
        replica.query("mysql", delay.replace("3600", "0"));
        pair.resume();
        room.sync();
        assert_eq!(room.hosts_at(&committed.to_rfc3339()), ["a", "b"]);
    }
}

mod galera {
    use strongroom_testkit::mysql::galera::clusters;

    use super::*;

    #[test]
    fn slow_the_journal_has_the_writes_of_all_nodes_and_waits_for_a_paused_one() {
        for cluster in clusters("the_journal_has_the_writes_of_all_nodes_and_waits_for_a_paused_one") {
            let [first, followed, _] = &cluster.nodes;
            first.server.create("cmdb", HOSTS);
            followed.query("cmdb", "DO 1");
            let room = Room::up(&followed.server.url("cmdb"));
            for (node, name) in cluster.nodes.iter().zip(["a", "b", "c"]) {
                node.query("cmdb", &format!("INSERT INTO host VALUES ('{name}')"));
            }
            let before = room.settled_time();

            let pause = followed.pause();
            first.query("cmdb", "INSERT INTO host VALUES ('d')");
            let committed = SystemClock.wall();
            room.wait_until_stalled("Galera node is paused");
            assert!(room.recoverable_until() < Some(committed));
            drop(pause);
            room.sync();
            assert_eq!(room.hosts_at("latest"), ["a", "b", "c", "d"]);
            assert_eq!(room.hosts_at(&before), ["a", "b", "c"]);
            assert_eq!(room.place.snapshots().len(), 1);
        }
    }
}
