//! Scripts for MariaDB and MySQL.

use std::os::unix::fs::PermissionsExt as _;

use strongroom_testkit::mysql::{installations, servers};
use strongroom_testkit::not_run::not_run;

use super::{compress, devices, edit, room, run, shell, write};
use crate::harness::Ran;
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
    END//
    CREATE VIEW calling AS SELECT unit() AS one//
    CREATE VIEW outer_call AS SELECT one FROM calling//";

#[test]
fn a_dump_is_loaded_without_rights_and_restores_its_rows_and_programs() {
    for server in servers("a_dump_is_loaded_without_rights") {
        let (place, import) = (room(), "import cmdb.sql --source old");
        server.create("my_cmdb", SCRIPT);
        let write = |bytes: &[u8]| write(&place, "cmdb.sql", bytes);
        write(&server.dump("my_cmdb", &["--databases", "mysql"]));
        assert_prints(&run(&place, import).ended_with(1), &["more than one database: my_cmdb, mysql", "--database"]);
        let select =
            |name: &str| run(&place, &format!("import cmdb.sql --source one --taken 2024-03-05 --database {name}"));
        assert_prints(&select("other").ended_with(1), &["no database other, only my_cmdb, mysql"]);
        assert_prints(&select("my_cmdb").done(), &["2 records"]);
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
        assert!(!place.path("ran").exists() && place.snapshots().len() == 1);

        let start = whole.windows(18).position(|it| it == b"-- Table structure").unwrap();
        let failed = [&whole[..start], b"mysqldump: Error 2013: Lost connection\n", &whole[start..]].concat();
        for (bytes, doubt) in [(&whole[start..], "beginning may be missing"), (&failed, "has reported an error")] {
            write(bytes);
            assert_prints(&run(&place, &format!("{import} --plan")).done(), &["not confirmed", doubt]);
        }

        write(&[&whole[..], b"backup finished\n"].concat());
        compress(&place, "cmdb.sql", "gzip");
        assert_prints(&run(&place, import).done(), &["owners: not captured", "Imported 1 dump"]);
        place.run(&["restore", "old@latest", "--to", &server.url("back"), "--yes"]).done();
        let sql = "INSERT INTO device (id, name) VALUES (3, 'new');
            SELECT id, HEX(name), HEX(data), seen, kind, one FROM outer_call, device JOIN named USING (id) ORDER BY id";
        assert_eq!(server.query("back", sql), server.query("my_cmdb", sql));
    }
}

const TABLE: &str = "CREATE TABLE IF NOT EXISTS `device` (`id` int NOT NULL, `name` text) DEFAULT CHARSET=utf8mb4;";
const ROWS: &str = "insert into `device` values\n(1, 'größe; --');";

#[test]
fn the_exports_of_admin_tools_are_imported_also_from_archives_and_utf16() {
    if installations("the_exports_of_admin_tools").is_empty() {
        return;
    }
    let (place, key) = (room(), "ALTER TABLE `device` ADD PRIMARY KEY (`id`);");
    let web = format!(
        "-- Generation Time: Mar 01, 2024 at 02:00 PM\nSTART TRANSACTION;\n/*!40101 SET @OLD_A=@@sql_mode */;\n\
         CREATE DATABASE `my-cmdb` CHARACTER SET latin1; USE `my-cmdb`;\n{TABLE}\n{ROWS}\n{key}\nCOMMIT;\n\
         /*!40101 SET sql_mode=@OLD_A */;\n"
    );
    write(&place, "web.sql", &web);
    write(&place, "dump.sql", format!("/*\n it's a header; \n*/ DROP TABLE `device`; {TABLE} /* rows */ {ROWS} {key}"));
    let desktop = format!("\u{feff}SET NAMES latin1;\r\n{TABLE}\r\n{ROWS}\r\n{key}\r\n");
    write(&place, "04Mar2024/db.sql", desktop.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    shell(
        &place,
        "echo '<?php' >config.php; tar -czf 2024-03-02.tar.gz config.php dump.sql; gzip dump.sql
        python3 -m zipfile -c 1709424000.zip config.php dump.sql.gz",
    );
    let ran = run(&place, "import web.sql 2024-03-02.tar.gz 1709424000.zip 04Mar2024/db.sql --source old").done();
    assert_prints(&ran, &["the files beside dump.sql: not captured: config.php", "from UTF-16", "Imported 4 dumps"]);
    let listed = place.json(&["snapshots", "old"]);
    for (at, snapshot) in listed.as_array().unwrap().iter().enumerate() {
        assert!(snapshot["started"].as_str().unwrap().starts_with(&format!("2024-03-0{}", at + 1)), "{listed}");
        assert_eq!(snapshot["unconfirmed"] == true, at > 0, "{listed}");
        assert_eq!(devices(&place, snapshot["snapshot"].as_str().unwrap()), "1,\"größe; --\"");
    }
    assert_prints(&run(&place, "show old@latest").done(), &["no closing lines that prove it complete"]);
    assert!(!run(&place, "status").out.contains("unconfirmed"));

    write(&place, "web.sql", &web[..web.find("COMMIT").unwrap()]);
    shell(&place, "truncate -s -9 2024-03-02.tar.gz 1709424000.zip; truncate -s -1 04Mar2024/db.sql");
    let ran = run(&place, "import web.sql 2024-03-02.tar.gz 1709424000.zip 04Mar2024/db.sql --source cut");
    let causes = ["4 of 4 files", "COMMIT is missing", "gzip can't read it", "zip archive", "inside a character"];
    assert_prints(&ran.ended_with(1), &causes);
}

#[test]
fn a_dump_of_mysql_gets_its_own_server_or_a_warning() {
    const TEST: &str = "a_dump_of_mysql_gets_its_own_server";
    let place = room();
    write(
        &place,
        "2024-03-05.sql",
        "-- Server version\t8.4.2
        CREATE TABLE `device` (`id` int NOT NULL, `name` varchar(9), `facts` json, PRIMARY KEY (`id`),
            UNIQUE KEY `folded` ((lower(`name`)))) DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
        INSERT INTO `device` VALUES (1, 'a', '{\"ram\": 8}'), (2, 'b', '{\"ram\": 128}');",
    );
    let sql = "SELECT max(json_extract(facts, '$.ram')) FROM device";
    if installations(TEST).iter().any(strongroom_testkit::mysql::Installation::is_mariadb) {
        assert_prints(
            &run(&place, "import 2024-03-05.sql --source other").done(),
            &["index device.folded", "2 records"],
        );
        assert_prints(
            &place.run(&["query", "other@latest", sql]).done(),
            &["JSON values and text may sort and compare"],
        );
    }
    let Some(installed) = std::env::var_os("STRONGROOM_MYSQL_SANDBOX") else {
        return not_run(TEST, "a MySQL server in STRONGROOM_MYSQL_SANDBOX; scripts/check.sh installs it");
    };
    // Under root, the server runs as nobody, who can't enter a home directory.
    let copy = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(copy.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    shell(&place, &format!("cp -al '{0}' '{1}/m' || cp -aT '{0}' '{1}/m'", installed.display(), copy.path().display()));
    let path = format!("{}:{}/m/bin", std::env::var("PATH").unwrap(), copy.path().display());
    let with_mysql = |words: &[&str]| Ran::from(place.command(words).env("PATH", &path).output().unwrap()).done();
    assert!(!with_mysql(&["import", "2024-03-05.sql", "--source", "own"]).err.contains("folded"));
    let ran = with_mysql(&["query", "own@latest", sql, "--format", "csv"]);
    assert!(ran.out.ends_with("\r\n128\r\n") && !ran.err.contains("JSON"), "{ran:?}");
    assert_prints(&place.run(&["query", "own@latest", sql]).done(), &["the snapshot is of MySQL 8.4"]);
}

#[test]
fn an_old_script_is_adapted_and_a_wrong_value_is_refused() {
    if installations("an_old_script_is_adapted").is_empty() {
        return;
    }
    let (place, table) =
        (room(), "CREATE TABLE device (id int auto_increment KEY, name text, n decimal(3)) TYPE=MyISAM;");
    let import = |rows: &[u8]| {
        write(&place, "2004-03-05.sql", [table.as_bytes(), b"\nmysqldump: Error: 'no tablespaces\n", rows].concat());
        run(&place, "import 2004-03-05.sql --source old")
    };
    assert_prints(&import(b"insert into device values (1, '', 'x');").ended_with(1), &["Incorrect decimal value"]);
    assert_prints(&import(b"LOAD DATA INFILE 'rows' INTO TABLE device;").ended_with(1), &["denied"]);
    let ran = import(b"INSERT INTO device VALUES (1, '\xe9t\xe9', 8.5);").done();
    assert_prints(&ran, &["read as latin1", "no tablespaces", "the exact values"]);
    assert_eq!(devices(&place, "old@latest"), "1,été,9");
}
