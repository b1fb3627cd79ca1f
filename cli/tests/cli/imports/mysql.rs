//! The files of `mariadb-dump` and `mysqldump`.

use strongroom_testkit::mysql::servers;

use super::{compress, edit, room, run};
use crate::mysql::assert_prints;

const SCRIPT: &str = r"
    CREATE TABLE device (id int PRIMARY KEY, name text, data blob, seen timestamp NULL, kind enum('a')) CHARSET utf8mb4;
    INSERT IGNORE INTO device VALUES (1, 'x'';\n-- y\\', x'00ff27', '2020-01-02 03:04:05', 'a'), (2, x'f09f9880', '', NULL, 'b');
    CREATE VIEW named AS SELECT id FROM device;
DELIMITER //
    CREATE TRIGGER shout BEFORE INSERT ON device FOR EACH ROW BEGIN
        SET NEW.name = UPPER(NEW.name);
    END//
    CREATE FUNCTION unit() RETURNS int DETERMINISTIC BEGIN
        RETURN 1;
    END//";

#[test]
fn a_dump_is_loaded_without_rights_and_restores_its_rows_and_programs() {
    for server in servers("a_dump_is_loaded_without_rights") {
        let (place, import) = (room(), "import cmdb.sql --source old");
        server.create("my_cmdb", SCRIPT);
        let write = |bytes: &[u8]| std::fs::write(place.path("cmdb.sql"), bytes).unwrap();
        write(&server.dump("my_cmdb", &["--databases", "mysql"]));
        assert_prints(&run(&place, import).ended_with(1), &["more than one database"]);
        let whole = server.dump("my_cmdb", &["--comments", "--skip-hex-blob", "--databases"]);
        for length in [whole.len() / 2, whole.len() - 5] {
            write(&whole[..length]);
            assert_prints(&run(&place, import).ended_with(1), &["truncated"]);
        }
        write(&server.dump("my_cmdb", &[]));
        assert_prints(&run(&place, import).ended_with(2), &["the date of cmdb.sql is unknown"]);
        let added = format!("system touch {}\nSELECT 1 INTO OUTFILE 'out';\nUNLOCK", place.path("ran").display());
        edit(&place, "cmdb.sql", "UNLOCK", &added);
        let ran = run(&place, &format!("{import} --date-from mtime --plan")).done();
        assert_prints(
            &ran,
            &["client commands: not captured: system", "INTO OUTFILE (Access denied", "Would import 1"],
        );
        assert!(!place.path("ran").exists() && place.snapshots().is_empty());

        write(&whole);
        compress(&place, "cmdb.sql", "gzip");
        assert_prints(&run(&place, import).done(), &["owners: not captured", "Imported 1 dump"]);
        place.run(&["restore", "old@latest", "--to", &server.url("back"), "--yes"]).done();
        let sql = "INSERT INTO device (id, name) VALUES (3, 'new');
            SELECT id, HEX(name), HEX(data), seen, kind, unit() FROM device JOIN named USING (id) ORDER BY id";
        assert_eq!(server.query("back", sql), server.query("my_cmdb", sql));
    }
}
