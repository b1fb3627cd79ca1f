//! Records from the binlog equal those of a scan.

use strongroom_testkit::mysql::{Server, installations};

use super::{Journal, changes};

#[test]
fn every_type_character_set_and_table_layout_equals_a_scan() {
    for installation in installations("every_type_character_set_and_table_layout_equals_a_scan") {
        let server = installation.start(&["--binlog-format=ROW"]);
        check_types(&server);
        check_character_sets(&server);
        check_layouts(&server);
        if installation.is_mariadb() {
            check_system_versioning(&server);
        }
    }
}

fn journal<'s>(server: &'s Server, database: &'static str, script: &str) -> Journal<'s> {
    server.create(database, script);
    let journal = Journal::new(server, database);
    assert_eq!(journal.reader.coverage().uncovered, [].into());
    journal
}

fn check_types(server: &Server) {
    let mut journal = journal(server, "typed", include_str!("values.sql"));
    let tables: Vec<String> = journal.rows.keys().cloned().collect();
    let for_each = |template: &str| tables.iter().map(|table| template.replace('#', table)).collect::<String>();
    journal.assert_follows(&for_each("INSERT IGNORE INTO # SELECT * FROM #;"));
    let zlib = "/*M! SET column_compression_zlib_wrap = 1 */; INSERT INTO strings (h) VALUES (REPEAT('z', 999));";
    journal.assert_follows(zlib);
    assert!(changes(&journal.assert_follows(&for_each("DELETE FROM #;"))).count() > 2000);
}

fn check_character_sets(server: &Server) {
    let names = server.query("mysql", "SELECT character_set_name FROM information_schema.character_sets");
    let for_each = |template: &str| names.lines().map(|name| template.replace('#', name)).collect::<String>();
    let table = "CREATE TABLE t_# (a char(20), b char(255), c varchar(300), d text, e enum('a', 'b'), f set('a', 'b')) \
                 CHARACTER SET #;";
    let rows = "INSERT INTO t_# SELECT v, v, v, v, n, n FROM \
                (SELECT ' aü€Жλאก表한🦀\\\\†  ' v, 1 n UNION ALL SELECT '', 0 UNION ALL SELECT 'a\\0', 3) s;";
    journal(server, "encoded", &for_each(table)).assert_follows(&for_each(rows));
}

fn check_layouts(server: &Server) {
    let columns: Vec<String> = (0..300).map(|at| format!("c{at} char(2) DEFAULT '{}'", at % 99)).collect();
    let script = format!(
        "CREATE TABLE wide (id int PRIMARY KEY, v int, {});
        CREATE TABLE `a.ü` (v int, id int, PRIMARY KEY (id, v)) PARTITION BY HASH (id) PARTITIONS 2;
        CREATE TABLE computed (id int, n int AS (id + 1) VIRTUAL, v int INVISIBLE,
            k int AS (id * 2) STORED /*!80000 PRIMARY KEY */);
        CREATE TABLE indexed (id int PRIMARY KEY, doc json, note text, FULLTEXT (note) /*M! , UNIQUE (note) */
            /*!80000 , KEY ((id + 1)), KEY ((CAST(doc AS CHAR(9) ARRAY))) */);
        ALTER TABLE indexed ADD v int;
        CREATE TABLE keyless (id int, v int);
        /*!80030 SET sql_generate_invisible_primary_key = 1 */; CREATE TABLE implicit (id int, v int)",
        columns.join(", ")
    );
    let writes = "INSERT IGNORE INTO `#` (id, v) VALUES (1, 1), (1, 1), (2, 2), (3, 3); UPDATE `#` SET v = 5 WHERE id = 1 LIMIT 1;
        UPDATE `#` SET id = 7 WHERE id = 2; REPLACE INTO `#` (id, v) VALUES (7, 9); DELETE FROM `#` WHERE id = 3;";
    let tables = ["wide", "a.ü", "computed", "indexed", "keyless", "implicit"];
    journal(server, "shaped", &script).assert_follows(&tables.map(|table| writes.replace('#', table)).concat());
}

fn check_system_versioning(server: &Server) {
    let script = "CREATE TABLE implicit (id int PRIMARY KEY, note text UNIQUE) WITH SYSTEM VERSIONING;
        SET system_versioning_alter_history = KEEP; ALTER TABLE implicit ADD v int;
        CREATE TABLE declared (s timestamp(6) AS ROW START, e timestamp(6) AS ROW END, id int, v int,
            PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME";
    let mut journal = journal(server, "versioned", script);
    for write in [
        "INSERT INTO # (id, v) VALUES (1, 1), (2, 2), (3, 3);",
        "UPDATE # SET v = 2; UPDATE # SET id = 4 WHERE id = 3;",
        "REPLACE INTO # (id, v) VALUES (1, 5);",
        "INSERT INTO # (id) VALUES (1) ON DUPLICATE KEY UPDATE v = 6;",
        "DELETE FROM # WHERE id = 2;",
        "DELETE HISTORY FROM #;",
    ] {
        journal.assert_follows(&["implicit", "declared"].map(|table| write.replace('#', table)).concat());
    }
}
