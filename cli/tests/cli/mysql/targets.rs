//! What a full restore does to its target: accounts, events, foreign keys, and the database that it replaces.

use strongroom_testkit::mysql::servers;

use super::differential::{DEVELOPER, OBJECTS};
use super::{Protected, assert_prints};

pub(super) const DEVICES: &str = "CREATE TABLE site (id int PRIMARY KEY, name varchar(20));
    CREATE TABLE device (id int PRIMARY KEY, site int, CONSTRAINT at_site FOREIGN KEY (site) REFERENCES site (id));
    INSERT INTO site VALUES (1, 'north'); INSERT INTO device VALUES (1, 1);";

#[test]
fn slow_missing_accounts_are_created_locked_and_events_are_disabled() {
    for server in servers("missing_accounts_are_created_locked_and_events_are_disabled") {
        let grants =
            "CREATE USER app@localhost IDENTIFIED BY 'word'; GRANT SELECT (name), INSERT ON site TO app@localhost;";
        let protected = Protected::new(&server, &format!("{DEVELOPER}{OBJECTS}{grants}"));
        let target = server.installation.start(&[]);
        let restored = protected.restore(&target.url("cmdb"), &[]).done();
        assert_prints(&restored, &["developer", "locked", "ALTER EVENT `cmdb`.`nightly` ENABLE"]);
        let shown = |server: &strongroom_testkit::mysql::Server| -> Vec<String> {
            let grants = server.query("cmdb", "SHOW GRANTS FOR app@localhost; SHOW GRANTS FOR developer@'%'");
            grants.lines().filter(|line| line.contains("`cmdb`")).map(str::to_owned).collect()
        };
        assert_eq!((shown(&target), shown(&server).len()), (shown(&server), 2));
        let login = protected.place.run(&["source", "inspect", &target.url_as("app", "cmdb")]);
        assert_prints(&login, &["locked"]);
        assert_eq!(target.query("cmdb", "SELECT DISTINCT status FROM information_schema.events"), "DISABLED");
        assert_eq!(target.query("cmdb", "SELECT COUNT(*) FROM a_top"), "2");
        let fired = "INSERT INTO device (site, name) VALUES (1, 'new'); SELECT what FROM audit ORDER BY id";
        assert_eq!(target.query("cmdb", fired), "earliest\nnew\nlast");
    }
}

#[test]
fn slow_broken_foreign_keys_are_restored_and_reported() {
    for server in servers("broken_foreign_keys_are_restored_and_reported") {
        let orphan = "SET foreign_key_checks = 0; INSERT INTO device VALUES (2, 99), (3, NULL);";
        let protected = Protected::new(&server, &format!("{DEVICES}{orphan}"));
        let restored = protected.restore(&server.url("copy"), &[]);
        assert_prints(&restored, &["foreign key at_site refers to a missing row of site"]);
        assert_eq!(server.query("copy", "SELECT COUNT(*) FROM device"), "3");
    }
}

#[test]
fn replacing_keeps_the_old_tables_and_references_from_other_databases() {
    for server in servers("replacing_keeps_the_old_tables_and_references_from_other_databases") {
        let (protected, url) = (Protected::new(&server, DEVICES), server.url("cmdb"));
        protected.query("UPDATE site SET name = 'changed'; CREATE TABLE later (a int); CREATE VIEW v AS SELECT 1");
        server.create("other", "CREATE TABLE note (site int, FOREIGN KEY (site) REFERENCES cmdb.site (id))");
        assert_prints(&protected.restore(&url, &[]), &["--replace"]);
        assert_eq!(protected.query("SELECT name FROM site"), "changed");
        let replaced = protected.restore(&url, &["--replace"]).done();
        assert_eq!(protected.query("SHOW TABLES; SELECT name FROM site"), "device\nsite\nnorth");
        let old = protected.query("SHOW DATABASES LIKE 'strongroom%'");
        assert_prints(&replaced, &[&old]);
        assert_eq!(server.query(&old, "SELECT name FROM site; SELECT COUNT(*) FROM later"), "changed\n0");
        let sql = "SELECT constraint_schema, unique_constraint_schema FROM information_schema.referential_constraints
            WHERE constraint_schema IN ('cmdb', 'other') ORDER BY 1";
        assert_eq!(protected.query(sql), "cmdb\tcmdb\nother\tcmdb");
    }
}

#[test]
fn slow_the_owner_of_a_database_can_restore_into_it() {
    for server in servers("the_owner_of_a_database_can_restore_into_it") {
        let protected = Protected::new(&server, &format!("{DEVICES} CREATE VIEW names AS SELECT name FROM site;"));
        server.create("own", "CREATE USER app@localhost; GRANT ALL ON own.* TO app@localhost");
        let refused = protected.restore(&server.url_as("app", "elsewhere"), &[]);
        assert!(refused.code != Some(0), "{refused:#?}");
        assert_prints(&protected.restore(&server.url_as("app", "own"), &[]).done(), &["root"]);
        assert_eq!(server.query("own", "SELECT name FROM names"), "north");
        let (url, intact) = (server.url_as("app", "own"), server.dump_lines("own"));
        server.query("own", "UPDATE site SET name = 'changed'");
        let summary = protected.restore(&url, &["--replace", "--json"]).done().documents().pop().unwrap();
        super::assert_same(&intact, &server.dump_lines("own"));
        protected.place.run(&["restore", "--undo", summary["restore"].as_str().unwrap(), "--to", &url, "--yes"]).done();
        assert_eq!(server.query("own", "SELECT name FROM names"), "changed");
    }
}

#[test]
fn slow_the_plan_warns_of_triggers_that_the_binlog_forbids() {
    for server in servers("the_plan_warns_of_triggers_that_the_binlog_forbids") {
        let trigger = "CREATE TRIGGER shout BEFORE INSERT ON site FOR EACH ROW SET NEW.name = UPPER(NEW.name);";
        let protected = Protected::new(&server, &format!("{DEVICES}{trigger}"));
        server.create("own", "CREATE USER app@localhost; GRANT ALL ON own.* TO app@localhost");
        let restore = |options: &[&str]| protected.restore(&server.url_as("app", "own"), options);
        assert_prints(&restore(&["--plan"]), &["log_bin_trust_function_creators"]);
        protected.query("SET GLOBAL log_bin_trust_function_creators = 1");
        assert!(!format!("{:?}", restore(&[]).done()).contains("log_bin"));
    }
}

#[test]
fn slow_a_failed_restore_leaves_its_target_as_it_was() {
    for server in servers("a_failed_restore_leaves_its_target_as_it_was") {
        let large =
            "CREATE TABLE file (id int PRIMARY KEY, body longblob); INSERT INTO file VALUES (1, REPEAT('x', 3000000));";
        let protected = Protected::new(&server, &format!("{DEVICES}{large}"));
        let before = (server.dump_lines("cmdb"), protected.query("SHOW DATABASES"));
        protected.query("SET GLOBAL max_allowed_packet = 2097152");
        for (database, options) in [("copy", &["--strict"][..]), ("cmdb", &["--replace", "--strict"])] {
            assert_prints(&protected.restore(&server.url(database), options).ended_with(26), &["max_allowed_packet"]);
        }
        assert_eq!(before.1, protected.query("SHOW DATABASES"));
        let aside = protected.restore(&server.url("cmdb"), &["--replace"]).ended_with(3);
        assert_prints(&aside, &["--socket=", "--user='root'"]);
        assert_prints(
            &protected.restore(&server.url("copy"), &[]).ended_with(3),
            &["table file", "max_allowed_packet"],
        );
        assert_eq!(server.query("copy", "SELECT name FROM site"), "north");
        protected.query("SET GLOBAL max_allowed_packet = 16777216");
        assert_eq!(before.0, server.dump_lines("cmdb"));
        assert_prints(&protected.restore(&server.url("mysql"), &["--replace"]).ended_with(2), &["system database"]);
        assert_prints(&protected.restore("sqlite:copy.db", &[]), &["mysql"]);
    }
}
