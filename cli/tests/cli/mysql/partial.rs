//! Records and classes, restored into the live database and undone; and the commands that read snapshots.

use strongroom_testkit::mysql::servers;

use super::differential::VALUES;
use super::{Protected, assert_prints};

const CMDB: &str = "CREATE TABLE site (id int AUTO_INCREMENT PRIMARY KEY, name varchar(20) UNIQUE, main int);
    CREATE TABLE device (id int PRIMARY KEY, site int NOT NULL, name varchar(20), loud varchar(20) AS (UPPER(name)) STORED,
        changed timestamp NOT NULL DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP,
        FOREIGN KEY (site) REFERENCES site (id) ON DELETE CASCADE);
    ALTER TABLE site ADD FOREIGN KEY (main) REFERENCES device (id) ON DELETE SET NULL;
    CREATE TABLE legacy (id int PRIMARY KEY) ENGINE = MyISAM;
    INSERT INTO site VALUES (1, 'north', NULL), (2, 'south', NULL); INSERT INTO legacy VALUES (1);
    INSERT INTO device (id, site, name) VALUES (1, 1, 'core-1'), (2, 1, 'edge-1'), (3, 2, 'edge-2');
    UPDATE site SET main = 1 WHERE id = 1;";

#[test]
fn records_are_restored_and_undone() {
    for server in servers("records_are_restored_and_undone") {
        let protected = Protected::new(&server, CMDB);
        protected.assert_repairs("UPDATE device SET name = 'wrong' WHERE id = 2", &["--record", "device:2"]);
        protected.assert_repairs("DELETE FROM site WHERE id = 1", &["--record", "site:1", "--with-owned"]);
        protected.assert_repairs("DELETE FROM device WHERE id > 1", &["--class", "device"]);
        protected.query("CREATE TRIGGER stamp BEFORE INSERT ON device FOR EACH ROW SET NEW.changed = NOW(), NEW.name = UPPER(NEW.name)");
        protected.assert_repairs("DELETE FROM device WHERE id = 3", &["--record", "device:3"]);
    }
}

#[test]
fn records_are_restored_on_a_server_that_folds_table_names() {
    const HIVE: &str =
        "CREATE TABLE DBS (id int PRIMARY KEY); CREATE TABLE TBLS (id int PRIMARY KEY, db int, name text,
            FOREIGN KEY (db) REFERENCES DBS (id) ON DELETE CASCADE);
        INSERT INTO DBS VALUES (1); INSERT INTO TBLS VALUES (1, 1, 'a'), (2, 1, 'b')";
    const ROWS: &str = "SELECT * FROM DBS; SELECT * FROM TBLS";
    for server in servers("records_are_restored_on_a_server_that_folds_table_names") {
        let (protected, folding) = (Protected::new(&server, HIVE), server.installation.start_with_lower_case_names());
        let (url, intact) = (folding.url("cmdb"), protected.query(ROWS));
        protected.restore(&url, &[]).done();
        for (damage, arguments) in [
            ("DELETE FROM DBS", ["--record", "DBS:1", "--with-owned"].as_slice()),
            ("UPDATE TBLS SET name = ''", &["--class", "TBLS"]),
        ] {
            folding.query("cmdb", damage);
            protected.restore(&url, arguments).done();
            assert_eq!(folding.query("cmdb", ROWS), intact, "{damage}");
        }

        // The deletion of the parent must recognise the child that the same plan deletes.
        let mistake = "INSERT INTO DBS VALUES (2); INSERT INTO TBLS VALUES (3, 2, 'c')";
        protected.query(mistake);
        folding.query("cmdb", mistake);
        protected.place.run(&["backup", "cmdb"]).done();
        protected.place.run(&["revert", "cmdb@latest", "--to", &url, "--yes"]).done();
        assert_eq!(folding.query("cmdb", ROWS), intact);
    }
}

#[test]
fn slow_odd_values_are_restored_and_undone() {
    for server in servers("odd_values_are_restored_and_undone") {
        let protected = Protected::new(&server, VALUES);
        for table in ["numbers", "times", "texts", "documents"] {
            protected.assert_repairs(&format!("DELETE FROM {table}"), &["--class", table]);
        }
    }
}

#[test]
fn conflicts_and_non_transactional_tables_are_refused() {
    for server in servers("conflicts_and_non_transactional_tables_are_refused") {
        let (protected, url) = (Protected::new(&server, CMDB), server.url("cmdb"));
        protected.query("DELETE FROM site WHERE id = 2; INSERT INTO site (name) VALUES ('SOUTH'); DELETE FROM legacy");
        let before = server.dump_lines("cmdb");
        for (record, reason) in [("site:2", "name"), ("legacy:1", "MyISAM")] {
            let refused = protected.restore(&url, &["--record", record]);
            assert!(refused.code != Some(0), "{refused:#?}");
            assert_prints(&refused, &[reason]);
        }
        protected.query("CREATE USER reader@localhost; GRANT SELECT ON *.* TO reader@localhost");
        let plan = protected.restore(&server.url_as("reader", "cmdb"), &["--record", "device:3", "--plan"]);
        assert_prints(&plan, &["the login may not insert"]);
        assert_eq!(before, server.dump_lines("cmdb"));
    }
}

#[test]
fn snapshots_are_searched_compared_and_exported() {
    for server in servers("snapshots_are_searched_compared_and_exported") {
        let protected = Protected::new(&server, CMDB);
        let run = |line: &str| protected.place.run(&line.split(' ').collect::<Vec<_>>()).done();
        protected.query("UPDATE device SET name = 'renamed' WHERE id = 3; DELETE FROM device WHERE id = 2");
        let totals = &protected.place.json(&["drift", "cmdb"])["totals"];
        assert_eq!((&totals["changed"], &totals["removed"]), (&1.into(), &1.into()));
        run("backup cmdb");
        assert_prints(&run("diff cmdb@latest~1 cmdb@latest --records"), &["device:3", "device:2"]);
        assert_prints(&run("search cmdb@latest renamed"), &["device:3"]);
        assert_prints(&run("find cmdb@latest~1 device:2"), &["edge-1"]);
        assert_prints(&run("export cmdb@latest --format jsonl"), &["\"renamed\""]);
        assert_prints(&run("show cmdb@latest"), &["binlog"]);
        assert_prints(&run("verify --live cmdb"), &["references of cmdb"]);
        run("doctor");
    }
}
