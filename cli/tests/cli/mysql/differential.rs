//! Differential tests: a restore must equal what `mysqldump | mysql` produces from the same database.

use strongroom_testkit::corpora;
use strongroom_testkit::mysql::{Server, servers};

use super::{Protected, assert_prints, assert_same};

pub(super) const VALUES: &str = include_str!("values.sql");
pub(super) const OBJECTS: &str = include_str!("objects.sql");

/// The definer of some objects in [`OBJECTS`].
pub(super) const DEVELOPER: &str = "CREATE USER developer@'%'; GRANT SELECT, EXECUTE ON cmdb.* TO developer@'%';";

/// The lines of a dump with all events disabled, as a restore leaves them.
pub(super) fn lines(server: &Server, database: &str) -> Vec<String> {
    let disabled = |line: String| line.replace("PRESERVE ENABLE", "PRESERVE DISABLE");
    let mut lines: Vec<_> = server.dump_lines(database).into_iter().map(disabled).collect();
    lines.sort();
    lines
}

/// Compares a restore into a new database, two over an existing database, and a loaded export with the reloaded dump.
/// `mysqldump` rounds `FLOAT` values, but a second dump hides that.
fn assert_as_mysqldump(protected: &Protected<'_>) {
    let target = protected.server.installation.start(&[]);
    let export = protected.place.run(&["export", "cmdb@latest", "--format", "sql", "--output", "export.sql"]);
    let restored = protected.restore(&target.url("restored"), &[]);
    target.query("mysql", "CREATE USER IF NOT EXISTS developer@'%'; GRANT SELECT, EXECUTE ON *.* TO developer@'%'");
    // MariaDB can't load its own dump of a table that uses a sequence while the table is locked.
    target.create("cmdb", protected.server.dump("cmdb", &["--skip-add-locks"]));
    let expected = lines(&target, "cmdb");
    restored.done();
    assert_same(&expected, &lines(&target, "restored"));
    protected.restore(&target.url("cmdb"), &["--replace"]).done();
    assert_same(&expected, &lines(&target, "cmdb"));
    // This login may set definers, but has no second database.
    target.query("cmdb", "CREATE USER owner@localhost; GRANT ALL ON cmdb.* TO owner@localhost; GRANT SELECT, SUPER ON *.* TO owner@localhost;
        /*M! GRANT SET USER ON *.* TO owner@localhost */; /*!80000 GRANT SYSTEM_USER ON *.* TO owner@localhost */");
    assert_prints(&protected.restore(&target.url_as("owner", "cmdb"), &["--replace"]).done(), &["temporary names"]);
    assert_same(&expected, &lines(&target, "cmdb"));
    export.done();
    target.create("exported", std::fs::read(protected.place.path("export.sql")).unwrap());
    assert_same(&expected, &lines(&target, "exported"));
}

#[test]
fn every_object_kind_restores_as_mysqldump_restores_it() {
    for server in servers("every_object_kind_restores_as_mysqldump_restores_it") {
        let protected = Protected::new(&server, &format!("{DEVELOPER}{OBJECTS}"));
        assert_prints(&protected.backup, &["legacy", "MyISAM"]);
        assert_as_mysqldump(&protected);
    }
}

#[test]
fn slow_values_restore_bit_for_bit() {
    const CHECKSUMS: &str = "CHECKSUM TABLE numbers, times, texts, computed, keyless EXTENDED";
    const DOCUMENTS: &str = "SELECT HEX(id), HEX(doc), HEX(place), HEX(shape) FROM documents ORDER BY id";
    for server in servers("values_restore_bit_for_bit") {
        let protected = Protected::new(&server, VALUES);
        server.query("mysql", "SET GLOBAL time_zone = '-08:00', GLOBAL sql_mode = 'TRADITIONAL,NO_BACKSLASH_ESCAPES'");
        protected.restore(&server.url("restored"), &[]).done();
        protected.place.run(&["export", "cmdb@latest", "--format", "sql", "--output", "export.sql"]).done();
        server.create("exported", std::fs::read(protected.place.path("export.sql")).unwrap());
        let stored =
            |database: &str| [CHECKSUMS, DOCUMENTS].map(|sql| server.query(database, sql).replace(database, ""));
        for copy in ["restored", "exported"] {
            assert_eq!(stored("cmdb"), stored(copy), "{copy}");
            assert_same(&server.dump_lines("cmdb"), &server.dump_lines(copy));
        }
    }
}

#[test]
fn slow_zabbix_restores_as_mysqldump_restores_it() {
    const TEST: &str = "zabbix_restores_as_mysqldump_restores_it";
    let Some(script) = corpora::zabbix_mysql(TEST) else { return };
    for server in servers(TEST) {
        assert_as_mysqldump(&Protected::new(&server, &format!("ALTER DATABASE cmdb COLLATE utf8mb4_bin; {script}")));
    }
}

#[test]
fn slow_ocs_inventory_restores_as_mysqldump_restores_it() {
    const TEST: &str = "ocs_inventory_restores_as_mysqldump_restores_it";
    let Some(script) = corpora::ocs_inventory(TEST) else { return };
    for server in servers(TEST) {
        assert_as_mysqldump(&Protected::new(&server, &script));
    }
}

#[test]
fn slow_nautobot_is_recognised_and_restores_as_mysqldump_restores_it() {
    const TEST: &str = "nautobot_is_recognised_and_restores_as_mysqldump_restores_it";
    let Some(script) = corpora::nautobot_mysql(TEST) else { return };
    for server in servers(TEST) {
        let collation = if server.installation.is_mariadb() { "unicode_520_ci" } else { "0900_ai_ci" };
        let adapt = |line: &[u8]| {
            std::str::from_utf8(line).map_or_else(|_| line.to_vec(), |it| it.replace("0900_ai_ci", collation).into())
        };
        let script: Vec<u8> = script.split_inclusive(|byte| *byte == b'\n').flat_map(adapt).collect();
        let mut protected = Protected::new(&server, &script);
        assert_prints(&protected.backup, &["profile nautobot"]);
        assert_prints(&protected.place.run(&["verify", "cmdb@latest"]).done(), &["No problems found"]);
        // The profile leaves out transient tables, which a dump has.
        let whole = protected.place.json(&["backup", "cmdb", "--profile", "none"]);
        whole["snapshot"].as_str().unwrap().clone_into(&mut protected.snapshot);
        assert_as_mysqldump(&protected);
        let url = server.url("from_delta");
        protected.place.run(&["restore", &protected.snapshot, "--to", &url]).done();
        server.query("from_delta", "DELETE FROM django_migrations; UPDATE dcim_interface SET description = 'moved'");
        let delta = protected.place.run(&["restore", &protected.snapshot, "--to", &url, "--delta", "--yes"]);
        assert_prints(&delta.done(), &["Undo it with", "Verified"]);
    }
}
