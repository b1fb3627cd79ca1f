//! Logins with few privileges, and the access that a restore gives or can't give.

use strongroom_testkit::mysql::servers;

use super::targets::DEVICES;
use super::{Protected, assert_prints};

#[test]
fn hidden_tables_and_changes_of_access_are_named() {
    const ACCOUNTS: &str = "CREATE USER narrow@localhost, contractor, webapp, reporter; CREATE ROLE editor;
        GRANT SELECT ON site TO narrow@localhost; GRANT DELETE ON cmdb.* TO contractor;
        GRANT SELECT ON cmdb.* TO editor; GRANT editor TO webapp; GRANT SELECT ON `cm%`.* TO reporter;
        SET DEFAULT ROLE editor /*M! FOR */ /*!80000 TO */ webapp;";
    for server in servers("hidden_tables_and_changes_of_access_are_named") {
        let protected = Protected::new(&server, &format!("{DEVICES}{ACCOUNTS}"));
        let (place, url) = (&protected.place, server.url("cmdb"));
        let grant = "GRANT SELECT ON `cmdb`.* TO `narrow`@`localhost`;";
        assert_prints(&place.run(&["source", "add", "part", &server.url_as("narrow", "cmdb")]), &[grant, "PROCESS"]);
        assert_prints(&place.run(&["backup", "part"]).ended_with(3), &[grant]);
        assert_prints(
            &place.run(&["restore", "part@latest", "--to", &url, "--replace", "--plan"]),
            &[grant, "table device"],
        );

        let plan = || protected.restore(&url, &["--replace", "--plan"]).done();
        assert!(!format!("{:?}", plan()).contains("access"));
        protected
            .query("REVOKE DELETE ON cmdb.* FROM contractor; DROP USER webapp, reporter; CREATE USER webapp, reporter");
        let lost = ["GRANT `editor`", "SET DEFAULT ROLE `editor`", "GRANT SELECT ON `cm%`.* TO `reporter`@`%`"];
        assert_prints(&plan(), &[&["contractor", "reopens access: in cmdb it gets DELETE"], &lost[..]].concat());
    }
}

#[test]
fn views_and_triggers_work_or_their_definer_is_reported() {
    const SCRIPT: &str = "SET GLOBAL log_bin_trust_function_creators = 1;
        CREATE USER author, admin@localhost; GRANT SELECT, TRIGGER ON *.* TO author;
        CREATE DEFINER = author VIEW sites AS SELECT id FROM site;
        CREATE DEFINER = author TRIGGER noted AFTER INSERT ON site FOR EACH ROW SET @seen = NEW.id;
        CREATE ROLE dba; GRANT ALL ON managed.* TO dba; GRANT dba TO admin@localhost;
        SET DEFAULT ROLE dba /*M! FOR */ /*!80000 TO */ admin@localhost;";
    for server in servers("views_and_triggers_work_or_their_definer_is_reported") {
        let protected = Protected::new(&server, &format!("{DEVICES}{SCRIPT}"));
        protected.restore(&server.url_as("admin", "managed"), &[]).done();
        assert_eq!(
            server.query("managed", "INSERT INTO site VALUES (2, ''); SELECT COUNT(*), @seen FROM sites"),
            "2\t2"
        );
        protected.query("REVOKE SELECT, TRIGGER ON *.* FROM author");
        let restored = protected.restore(&server.url("copy"), &[]).ended_with(3);
        assert_prints(&restored, &["definer `author`@`%`", "view sites, trigger noted"]);
    }
}
